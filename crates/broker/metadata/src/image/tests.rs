use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_access::{Acl, AclOperation, Operation, PatternType, Permission, ResourceType};
use milepost_model::{ProducerId, Secret, TopicId};

use super::{
    ClientEntity, ClientQuotas, Credentials, EntityName, GroupConfigs, InvalidRecord, MetadataChange,
    MetadataImage, MetadataRecord, ScramCredential, Topic,
};

fn topic(id: u8, name: &str, partition_count: i32) -> Arc<Topic> {
    Arc::new(Topic {
        id: TopicId([id; 16]),
        name: name.to_owned(),
        partition_count,
        replication_factor: None,
        is_internal: false,
        configs: BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]),
    })
}

fn created(topic: &Arc<Topic>) -> MetadataRecord {
    MetadataRecord::Topic(Arc::clone(topic))
}

#[test]
fn topics_are_created_changed_and_deleted() {
    let mut image = MetadataImage::default();
    let first = topic(1, "orders", 1);
    assert_eq!(image.replay(&created(&first)), Ok(Some(MetadataChange::TopicCreated(Arc::clone(&first)))));
    let grown = topic(1, "orders", 3);
    let change = MetadataChange::TopicChanged { before: Arc::clone(&first), after: Arc::clone(&grown) };
    assert_eq!(image.replay(&created(&grown)), Ok(Some(change)));
    assert_eq!(image.topic("orders"), Some(&grown));
    assert_eq!(image.topic_by_id(TopicId([1; 16])), Some(&grown));

    let deletion = MetadataRecord::TopicDeletion(TopicId([1; 16]));
    assert_eq!(image.replay(&deletion), Ok(Some(MetadataChange::TopicDeleted(grown))));
    assert_eq!(image.replay(&deletion), Ok(None));
    assert_eq!(image, MetadataImage::default());

    let again = topic(2, "orders", 1);
    assert!(image.replay(&created(&again)).is_ok());
    assert_eq!(image.topic("orders").map(|topic| topic.id), Some(TopicId([2; 16])));
}

#[test]
fn names_that_differ_only_in_dots_and_underscores_collide() {
    let mut image = MetadataImage::default();
    for (id, name) in [(1, "a.b_c"), (2, "a_b.c"), (3, "abc"), (4, "a-b-c")] {
        image.replay(&created(&topic(id, name, 1))).unwrap();
    }
    assert_eq!(image.topic_colliding_with("a.b.c"), Some("a.b_c"));
    assert_eq!(image.topic_colliding_with("abc"), None);
    assert_eq!(image.topic_colliding_with("a.bc"), None);
    image.replay(&MetadataRecord::TopicDeletion(TopicId([1; 16]))).unwrap();
    assert_eq!(image.topic_colliding_with("a.b.c"), Some("a_b.c"));
    image.replay(&MetadataRecord::TopicDeletion(TopicId([2; 16]))).unwrap();
    assert_eq!(image.topic_colliding_with("a.b.c"), None);
}

#[test]
fn topics_are_listed_by_name() {
    let mut image = MetadataImage::default();
    for (id, name) in [(1, "c"), (2, "a"), (3, "b")] {
        image.replay(&created(&topic(id, name, 1))).unwrap();
    }
    assert_eq!(image.topics().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["a", "b", "c"]);
}

#[test]
fn an_invalid_record_is_refused_and_changes_nothing() {
    let mut image = MetadataImage::default();
    image.replay(&created(&topic(1, "orders", 3))).unwrap();
    image.replay(&MetadataRecord::ClusterId("ours".to_owned())).unwrap();
    image.replay(&MetadataRecord::ProducerIdBlock { next_producer_id: ProducerId(1000) }).unwrap();
    let before = image.clone();

    let name = || "orders".to_owned();
    assert_eq!(image.replay(&created(&topic(2, "orders", 3))), Err(InvalidRecord::NameTaken(name())));
    assert_eq!(image.replay(&created(&topic(1, "orders", 2))), Err(InvalidRecord::TopicShrinks(name())));
    assert_eq!(image.replay(&created(&topic(1, "sales", 3))), Err(InvalidRecord::TopicShrinks(name())));
    assert_eq!(
        image.replay(&MetadataRecord::ClusterId("theirs".to_owned())),
        Err(InvalidRecord::ClusterIdChanges("ours".to_owned()))
    );
    assert_eq!(
        image.replay(&MetadataRecord::ProducerIdBlock { next_producer_id: ProducerId(999) }),
        Err(InvalidRecord::ProducerIdsReturn(ProducerId(1000)))
    );
    assert_eq!(image, before);
    assert_eq!(image.replay(&MetadataRecord::ClusterId("ours".to_owned())), Ok(None));
}

#[test]
fn records_are_the_same_after_encoding_and_decoding() {
    for record in [
        created(&topic(1, "orders", 3)),
        MetadataRecord::TopicDeletion(TopicId([1; 16])),
        MetadataRecord::ClusterId("ours".to_owned()),
        MetadataRecord::ProducerIdBlock { next_producer_id: ProducerId(7) },
    ] {
        let (key, value) = record.encode().unwrap();
        assert_eq!(MetadataRecord::decode(Some(&key), value.as_deref()), Ok(record));
    }
    assert_eq!(MetadataRecord::decode(Some(&[0, 99]), None), Err(InvalidRecord::UnknownType(99)));
}

fn group_configs(group: &str, configs: &[(&str, &str)]) -> Arc<GroupConfigs> {
    let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Arc::new(GroupConfigs { group: group.to_owned(), configs })
}

#[test]
fn group_settings_are_replaced_as_a_whole_and_removed_when_empty() {
    let mut image = MetadataImage::default();
    let set = group_configs("g", &[("consumer.session.timeout.ms", "45000")]);
    let nothing = group_configs("g", &[]);
    let other = group_configs("a", &[("x", "y")]);
    for configs in [&set, &nothing, &other] {
        let record = MetadataRecord::GroupConfigs(Arc::clone(configs));
        let (key, value) = record.encode().unwrap();
        assert_eq!(MetadataRecord::decode(Some(&key), value.as_deref()), Ok(record));
    }
    let mut replay = |configs: &Arc<GroupConfigs>| {
        let change = image.replay(&MetadataRecord::GroupConfigs(Arc::clone(configs))).unwrap();
        assert!(
            change.iter().all(|change| *change == MetadataChange::GroupConfigsChanged(Arc::clone(configs)))
        );
        change.is_some()
    };
    assert_eq!([&nothing, &set, &other].map(&mut replay), [false, true, true]);
    assert_eq!(image.group_configs().map(|set| set.group.as_str()).collect::<Vec<_>>(), ["a", "g"]);
    let configs = &image.configs_of_group("g").unwrap().configs;
    assert_eq!(configs.get("consumer.session.timeout.ms").map(String::as_str), Some("45000"));
    let removed = image.replay(&MetadataRecord::GroupConfigs(Arc::clone(&nothing)));
    assert_eq!(removed, Ok(Some(MetadataChange::GroupConfigsChanged(nothing))));
    assert_eq!(image.configs_of_group("g"), None);
}

#[test]
fn limits_of_clients_are_replaced_as_a_whole_and_end_with_the_last_one() {
    let entity = ClientEntity {
        user: Some(EntityName::Named("alice".to_owned())),
        client_id: Some(EntityName::Default),
        ip: None,
    };
    let quotas = |limits: &[(&str, &str)]| {
        let limits = limits.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        MetadataRecord::ClientQuotas(Arc::new(ClientQuotas { entity: entity.clone(), limits }))
    };
    let (two, one, none) = (quotas(&[("a", "1"), ("b", "2.5")]), quotas(&[("b", "3")]), quotas(&[]));
    let mut image = MetadataImage::default();
    let change = |record: &MetadataRecord| match record {
        MetadataRecord::ClientQuotas(quotas) => MetadataChange::ClientQuotasChanged(Arc::clone(quotas)),
        other => panic!("{other:?}"),
    };
    assert_eq!(image.replay(&none), Ok(None));
    for record in [&two, &one] {
        let (key, value) = record.encode().unwrap();
        assert_eq!(MetadataRecord::decode(Some(&key), value.as_deref()).as_ref(), Ok(record));
        assert_eq!(image.replay(record), Ok(Some(change(record))));
    }
    let limits = &image.quotas_of(&entity).unwrap().limits;
    assert_eq!(limits.iter().collect::<Vec<_>>(), [(&"b".to_owned(), &"3".to_owned())]);
    let (key, value) = none.encode().unwrap();
    assert_eq!((MetadataRecord::decode(Some(&key), None), value), (Ok(none.clone()), None));
    assert_eq!(image.replay(&none), Ok(Some(change(&none))));
    assert_eq!(image, MetadataImage::default());
}

fn acl(principal: &str) -> Arc<Acl> {
    Arc::new(Acl {
        resource_type: ResourceType::Topic,
        name: "orders".to_owned(),
        pattern_type: PatternType::Prefixed,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::One(Operation::Read),
        permission: Permission::Allow,
    })
}

#[test]
fn acls_are_records_that_can_be_repeated() {
    let mut image = MetadataImage::default();
    let (alice, bob) = (acl("User:alice"), acl("User:bob"));
    let (created, deleted) = (MetadataRecord::Acl(Arc::clone(&alice)), MetadataRecord::AclDeletion(alice));
    for record in [&created, &deleted] {
        let (key, value) = record.encode().unwrap();
        assert_eq!(MetadataRecord::decode(Some(&key), value.as_deref()).as_ref(), Ok(record));
    }
    let changes = [&created, &created, &MetadataRecord::Acl(Arc::clone(&bob)), &deleted, &deleted]
        .map(|record| image.replay(record).unwrap().is_some());
    assert_eq!(changes, [true, false, true, true, false]);
    assert!(image.acls().iter().eq([&bob]));
}

#[test]
fn an_acl_of_a_newer_version_is_an_error() {
    let (mut key, value) = MetadataRecord::Acl(acl("User:alice")).encode().unwrap();
    key[4] = 99;
    assert!(matches!(MetadataRecord::decode(Some(&key), value.as_deref()), Err(InvalidRecord::Malformed(_))));
}

#[test]
fn credentials_come_change_and_go() {
    let credential = |user: &str, mechanism, iterations| {
        Arc::new(ScramCredential {
            user: user.to_owned(),
            mechanism,
            iterations,
            salt: b"salt".to_vec(),
            stored_key: Secret::new(format!("pencil of {user} {iterations}")),
            server_key: Secret::new("server"),
        })
    };
    let mut image = MetadataImage::default();
    let set = [
        credential("a", 1, 4096),
        credential("b", 1, 4096),
        credential("b", 2, 4096),
        credential("b", 1, 8192),
    ];
    for credential in &set {
        let record = MetadataRecord::ScramCredential(Arc::clone(credential));
        let (key, value) = record.encode().unwrap();
        assert_eq!(MetadataRecord::decode(Some(&key), value.as_deref()), Ok(record.clone()));
        assert_eq!(image.replay(&record), Ok(Some(MetadataChange::CredentialsChanged)));
    }
    let credentials = image.credentials();
    assert!(credentials.scram_of("b").eq([&set[3], &set[2]]));
    assert_eq!(credentials.scram_of("c").count(), 0);
    let selected = |credentials: &Credentials, mechanism, place: &str| {
        credentials.some_scram(mechanism, Secret::new(place)).cloned()
    };
    for (place, expected) in [("a", 0), ("pencil of a 5", 3), ("pencil of c", 0)] {
        assert_eq!(selected(credentials, 1, place).as_ref(), Some(&set[expected]), "{place}");
        assert_eq!(selected(credentials, 2, place).as_ref(), Some(&set[2]), "{place}");
    }
    assert_eq!(selected(credentials, 3, "a"), None);
    let deletion = MetadataRecord::ScramCredentialDeletion { user: "b".to_owned(), mechanism: 1 };
    assert_eq!(image.replay(&deletion), Ok(Some(MetadataChange::CredentialDeleted("b".to_owned(), 1))));
    assert_eq!(image.replay(&deletion), Ok(None));
    assert!(image.credentials().scram_of("b").eq([&set[2]]));
    assert_eq!(selected(image.credentials(), 1, "pencil of b").as_ref(), Some(&set[0]));
    assert!(!format!("{image:?}").contains("pencil"), "keys are not printed");
}
