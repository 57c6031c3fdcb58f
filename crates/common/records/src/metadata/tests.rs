use milepost_model::{ProducerId, SecretBytes, TopicId};

use super::{
    Acl, BrokerConfigs, ClientEntity, ClientQuotas, Config, EntityName, GroupConfigs, Record,
    ScramCredential, ScramUser, Topic,
};
use crate::DecodeError;

const ID: TopicId = TopicId([0xab; 16]);

fn encoded(record: &Record<'_>) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut key = Vec::new();
    record.encode_key(&mut key).unwrap();
    (key, record.encode_value().unwrap())
}

#[track_caller]
fn is_golden(record: &Record<'_>, key: &[u8], value: Option<&[u8]>) {
    let (our_key, our_value) = encoded(record);
    assert_eq!(our_key, key);
    assert_eq!(our_value.as_deref(), value);
    assert_eq!(Record::decode(Some(key), value).as_ref(), Ok(record));
    if let Some(value) = value {
        for length in 0..value.len() {
            assert!(Record::decode(Some(key), Some(&value[..length])).is_err(), "{length} bytes");
        }
    }
    for length in 0..key.len() {
        assert!(!matches!(Record::decode(Some(&key[..length]), value), Ok(ref other) if other == record));
    }
}

fn topic() -> Record<'static> {
    Record::Topic(Topic {
        id: ID,
        name: "orders",
        partition_count: 3,
        replication_factor: -1,
        is_factor_requested: false,
        is_internal: false,
        configs: vec![
            Config { key: "cleanup.policy", value: "compact" },
            Config { key: "retention.ms", value: "-1" },
        ],
    })
}

#[test]
fn golden_bytes() {
    let topic_key = [&[0, 1][..], &[0xab; 16]].concat();
    is_golden(
        &topic(),
        &topic_key,
        Some(b"\0\0\x07orders\0\0\0\x03\xff\xff\0\x03\x0fcleanup.policy\x08compact\0\x0dretention.ms\x03-1\0\0"),
    );
    let Record::Topic(plain) = topic() else { unreachable!() };
    let with_factor =
        Topic { replication_factor: 2, is_factor_requested: true, configs: Vec::new(), ..plain };
    is_golden(&Record::Topic(with_factor), &topic_key, Some(b"\0\0\x07orders\0\0\0\x03\0\x02\0\x01\x01\0\0"));
    is_golden(&Record::TopicDeletion(ID), &topic_key, None);
    is_golden(&Record::ClusterId("milepost"), &[0, 2], Some(b"\0\0\x09milepost\0"));
    is_golden(
        &Record::ProducerIdBlock { next_producer_id: ProducerId(1000) },
        &[0, 3],
        Some(b"\0\0\0\0\0\0\0\0\x03\xe8\0"),
    );
    let configs = vec![Config { key: "consumer.session.timeout.ms", value: "45000" }];
    is_golden(
        &Record::GroupConfigs(GroupConfigs { group: "g1", configs }),
        b"\0\x04\x03g1",
        Some(b"\0\0\x02\x1cconsumer.session.timeout.ms\x0645000\0\0"),
    );
    is_golden(&Record::GroupConfigsDeletion("g1"), b"\0\x04\x03g1", None);
    let configs = vec![Config { key: "log.retention.ms", value: "-1" }];
    is_golden(
        &Record::BrokerConfigs(BrokerConfigs { broker: "1", configs }),
        b"\0\x09\x021",
        Some(b"\0\0\x02\x11log.retention.ms\x03-1\0\0"),
    );
    is_golden(&Record::BrokerConfigsDeletion(""), b"\0\x09\x01", None);
    let entity = ClientEntity {
        user: Some(EntityName::Named("al")),
        client_id: Some(EntityName::Default),
        ..ClientEntity::default()
    };
    let limits = vec![Config { key: "request_percentage", value: "12.5" }];
    is_golden(
        &Record::ClientQuotas(ClientQuotas { entity, limits }),
        b"\0\x08\x02\x03al\x01\0",
        Some(b"\0\0\x02\x13request_percentage\x0512.5\0\0"),
    );
    is_golden(&Record::ClientQuotasDeletion(entity), b"\0\x08\x02\x03al\x01\0", None);
    let acl = Acl {
        resource_type: 2,
        pattern_type: 4,
        operation: 8,
        permission: 3,
        resource_name: "ord",
        principal: "User:al",
        host: "*",
    };
    let acl_key = b"\0\x05\x02\x04\x08\x03\x04ord\x08User:al\x02*";
    is_golden(&Record::Acl(acl), acl_key, Some(b"\0\0\0"));
    is_golden(&Record::AclDeletion(acl), acl_key, None);
    let of = ScramUser { user: "alice", mechanism: 2 };
    let credential =
        ScramCredential { of, iterations: 4096, salt: b"salt", stored_key: b"key", server_key: b"k" };
    is_golden(
        &Record::ScramCredential(credential),
        b"\0\x06\x06alice\x02",
        Some(b"\0\0\0\0\x10\0\x05salt\x04key\x02k\0"),
    );
    is_golden(&Record::ScramCredentialDeletion(of), b"\0\x06\x06alice\x02", None);
    is_golden(&Record::DeletedUser("bob"), b"\0\x0c\x04bob", Some(b"\0\0\0"));
    is_golden(&Record::LoginSecret(SecretBytes(b"random")), &[0, 7], Some(b"\0\0\x07random\0"));
}

#[test]
fn fields_of_a_newer_program_are_skipped_and_newer_versions_refused() {
    assert_eq!(Record::decode(Some(&[0, 2]), Some(b"\0\0\x02m\x01\x05\x02hi")), Ok(Record::ClusterId("m")));
    assert_eq!(
        Record::decode(Some(&[0, 2]), Some(b"\0\x01\x02m\0")),
        Err(DecodeError::UnsupportedVersion { record: "ClusterId", version: 1 })
    );
    assert_eq!(Record::decode(Some(&[0, 77, 1]), Some(b"?")), Ok(Record::Unknown { record_type: 77 }));
}

#[test]
fn impossible_values_are_errors() {
    assert_eq!(Record::decode(None, Some(b"")), Err(DecodeError::MissingKey));
    assert!(Record::decode(Some(&[0, 2]), None).is_err());
    assert!(Record::decode(Some(&[0, 7, 0, 0, 3]), None).is_err());
    assert!(Record::decode(Some(&[0, 3]), None).is_err());
    assert_eq!(Record::decode(Some(b"\0\x06\x02a\x03"), None), Err(DecodeError::InvalidValue("mechanism")));
    assert!(Record::decode(Some(&[0, 3]), Some(b"\0\0\xff\xff\xff\xff\xff\xff\xff\xff\0")).is_err());
    assert_eq!(Record::decode(Some(&[0, 2]), Some(b"\0\0\x02m\0!")), Err(DecodeError::TrailingBytes(1)));
    let (key, value) = encoded(&topic());
    let mut value = value.unwrap();
    value[9..13].fill(0);
    assert_eq!(Record::decode(Some(&key), Some(&value)), Err(DecodeError::InvalidValue("partition count")));
}

#[test]
fn the_records_of_a_cluster_keep_their_bytes() {
    use milepost_model::{LeaderEpoch, Timestamp};
    is_golden(&Record::FormatLevel(2), &[0, 10], Some(&[0, 0, 0, 2, 0]));
    let takeover = super::Takeover {
        epoch: LeaderEpoch(3),
        time: Timestamp(4),
        server: "a".into(),
        cause: "start".into(),
    };
    let value = b"\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\x02a\x06start\0\0";
    is_golden(&Record::Takeovers(vec![takeover]), &[0, 11], Some(value));
}
