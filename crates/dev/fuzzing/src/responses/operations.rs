//! The operations of the client. Together they send every request that it can send.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use milepost_client::groups::{self, Committed, ListFilter, Pending};
use milepost_client::offsets::{self, Moment};
use milepost_client::topics::{self, NewTopic};
use milepost_client::{
    ClientError, Cluster, Fetched, GroupEvent, GroupMember, GroupOptions, Hash, Isolation, Login, Options,
    OutgoingRecord, Polled, Producer, ProducerOptions, Reader, Security, TopicPartition, User, acls, epochs,
    history, quotas, servers, stamps, tasks, transactions, users,
};
use milepost_model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity, Timestamp};

use super::BROKER;

/// An operation.
pub(super) struct Operation {
    pub(super) security: fn() -> Security,
    pub(super) run: fn(&mut Cluster) -> Result<(), ClientError>,
}

const fn operation(run: fn(&mut Cluster) -> Result<(), ClientError>) -> Operation {
    Operation { security: Security::default, run }
}

/// All operations. Inputs name them by their place, so new ones come last.
pub(super) const OPERATIONS: &[Operation] = &[
    operation(describe_topics),
    operation(change_topics),
    operation(list_groups),
    operation(describe_groups),
    operation(read_commits),
    operation(change_groups),
    operation(find_offsets),
    operation(find_epochs),
    operation(read),
    operation(produce),
    operation(join),
    Operation { security: plain, run: describe_topics },
    Operation { security: scram, run: describe_topics },
    operation(manage_cluster),
    operation(read_history),
    operation(find_suspect_commits),
    operation(manage_acls),
    operation(manage_users),
    operation(abort_hanging),
    operation(acknowledge),
    operation(holds),
    operation(describe_tasks),
    operation(list_quotas),
];

pub(super) const TOPIC: &str = "orders";
pub(super) const GROUP: &str = "readers";
/// Groups of the newer protocols.
pub(super) const SHARE_GROUP: &str = "sharers";
pub(super) const STREAMS_GROUP: &str = "streamers";
const TIME: Timestamp = Timestamp(1_750_000_000_000);

/// Creates what the operations look for.
pub(super) fn set_up(options: Options) {
    let broker = BROKER.parse().expect("the address is valid");
    let mut cluster = Cluster::connect(vec![broker], options).expect("the server accepts connections");
    let topic = NewTopic { name: TOPIC.to_owned(), partitions: Some(2), ..NewTopic::default() };
    topics::create(&mut cluster, &topic).expect("the topic is new");
    produce(&mut cluster).expect("the topic exists");
    groups::alter(&mut cluster, GROUP, &commits()).expect("the group has no members");
}

fn plain() -> Security {
    Security { login: Some(Login::Plain(user())), ..Security::default() }
}

fn scram() -> Security {
    Security { login: Some(Login::Scram(Hash::Sha256, user())), ..Security::default() }
}

fn user() -> User {
    User { name: "alice".to_owned(), password: "secret".to_owned() }
}

fn partitions() -> [TopicPartition; 2] {
    [0, 1].map(|index| TopicPartition::new(TOPIC, PartitionIndex(index)))
}

fn commits() -> BTreeMap<TopicPartition, Committed> {
    let committed =
        |offset| Committed { offset: Offset(offset), leader_epoch: None, metadata: String::new() };
    partitions().into_iter().zip([1, 0].map(committed)).collect()
}

fn describe_topics(cluster: &mut Cluster) -> Result<(), ClientError> {
    topics::describe(cluster, &[TOPIC])?;
    Ok(())
}

fn change_topics(cluster: &mut Cluster) -> Result<(), ClientError> {
    let topic = NewTopic { name: "parcels".to_owned(), partitions: Some(1), ..NewTopic::default() };
    _ = topics::create(cluster, &topic);
    _ = topics::add_partitions(cluster, &topic.name, 2);
    _ = topics::delete_records(cluster, &TopicPartition::new(&*topic.name, PartitionIndex(0)), Offset::ZERO);
    topics::delete(cluster, &[&topic.name]).into_values().collect()
}

fn describe_tasks(cluster: &mut Cluster) -> Result<(), ClientError> {
    tasks::background(cluster, tasks::Wanted::All).map(drop)
}

fn manage_cluster(cluster: &mut Cluster) -> Result<(), ClientError> {
    _ = servers::status(cluster);
    _ = servers::hand_over(cluster, "b");
    Ok(())
}

fn read_history(cluster: &mut Cluster) -> Result<(), ClientError> {
    let (cursor, groups) = (history::Cursor::default(), Some(vec![GROUP]));
    history::page(cluster, &history::Asked { tier: 0, from: Timestamp(0), cursor, groups, topics: None })
        .map(drop)
}

fn holds(cluster: &mut Cluster) -> Result<(), ClientError> {
    groups::holds(cluster).map(drop)
}

fn acknowledge(cluster: &mut Cluster) -> Result<(), ClientError> {
    history::acknowledge(cluster, GROUP, TIME, ("ann", "why"), Vec::new())
}

fn find_suspect_commits(cluster: &mut Cluster) -> Result<(), ClientError> {
    groups::suspect_commits(cluster, &[GROUP]).map(drop)
}

fn list_quotas(cluster: &mut Cluster) -> Result<(), ClientError> {
    quotas::list(cluster).map(drop)
}

fn manage_acls(cluster: &mut Cluster) -> Result<(), ClientError> {
    let rules = [acls::Acl {
        resource_type: acls::ResourceType::Topic,
        name: TOPIC.to_owned(),
        pattern_type: acls::PatternType::Literal,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: acls::AclOperation::All,
        permission: acls::Permission::Allow,
    }];
    _ = acls::create(cluster, &rules);
    _ = acls::list(cluster);
    acls::delete(cluster, &rules)
}

fn manage_users(cluster: &mut Cluster) -> Result<(), ClientError> {
    _ = users::list(cluster);
    users::delete_password(cluster, "bob", Hash::Sha256)
}

fn abort_hanging(cluster: &mut Cluster) -> Result<(), ClientError> {
    let [partition, _] = partitions();
    let open = transactions::OpenTransaction {
        partition,
        producer: ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) },
        first_offset: Offset::ZERO,
        last_timestamp: TIME,
        coordinator_epoch: 0,
    };
    _ = transactions::hanging(cluster, vec![open.clone()]);
    transactions::abort(cluster, &open)
}

fn list_groups(cluster: &mut Cluster) -> Result<(), ClientError> {
    groups::list(cluster, &ListFilter::default())?;
    _ = groups::set_retention(cluster, GROUP, Some(groups::Retention::Forever));
    _ = groups::with_settings(cluster);
    groups::retention(cluster, &[GROUP])?;
    Ok(())
}

fn describe_groups(cluster: &mut Cluster) -> Result<(), ClientError> {
    groups::describe(cluster, &[GROUP, SHARE_GROUP, STREAMS_GROUP])?;
    groups::share_offsets(cluster, &[SHARE_GROUP])?;
    let starts = partitions().into_iter().map(|partition| (partition, Some(Offset(1)))).collect();
    _ = groups::alter_share_offsets(cluster, SHARE_GROUP, &starts);
    Ok(())
}

fn read_commits(cluster: &mut Cluster) -> Result<(), ClientError> {
    _ = groups::committed(cluster, &[GROUP, "others"], Pending::Refused);
    milepost_client::committed(cluster, GROUP, &partitions())?;
    Ok(())
}

fn change_groups(cluster: &mut Cluster) -> Result<(), ClientError> {
    _ = groups::alter(cluster, GROUP, &commits());
    _ = groups::delete_offsets(cluster, &[(GROUP, partitions()[..1].to_vec())].into());
    groups::delete(cluster, &[GROUP])?;
    Ok(())
}

fn find_offsets(cluster: &mut Cluster) -> Result<(), ClientError> {
    _ = offsets::bounds(cluster, partitions());
    _ = offsets::look_up_all(cluster, partitions(), Moment::Time(TIME));
    stamps::first_at(cluster, &partitions().into_iter().zip([Offset(1), Offset(0)]).collect())?;
    _ = stamps::sizes_at(cluster, &partitions().map(|partition| (partition, Offset(0))).into());
    stamps::next_at_each(
        cluster,
        partitions().map(|partition| (partition, [Offset(0), Offset(1)].into())).into(),
        Isolation::ReadUncommitted,
    )?;
    Ok(())
}

fn find_epochs(cluster: &mut Cluster) -> Result<(), ClientError> {
    let logs = offsets::bounds(cluster, partitions())?.into_iter().zip([Offset(1), Offset(2)]);
    let places = logs.filter_map(|((partition, log), offset)| Some(((partition, offset), log.ok()?)));
    epochs::before(cluster, &places.collect())?;
    Ok(())
}

fn read(cluster: &mut Cluster) -> Result<(), ClientError> {
    let mut reader = Reader::new(cluster.options(), Isolation::ReadCommitted);
    reader.assign(partitions().map(|partition| (partition, Offset(0))));
    for _ in 0..3 {
        read_all(&reader.poll(cluster, Duration::ZERO)?)?;
    }
    Ok(())
}

fn read_all(polled: &Polled) -> Result<(), ClientError> {
    for fetched in &polled.fetched {
        read_batches(fetched)?;
    }
    Ok(())
}

fn read_batches(fetched: &Fetched) -> Result<(), ClientError> {
    _ = fetched.each::<ClientError>(|record| {
        assert!(record.next().offset > record.offset || record.offset == Offset(i64::MAX));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(())
}

fn produce(cluster: &mut Cluster) -> Result<(), ClientError> {
    let mut producer = Producer::open(cluster, TOPIC, ProducerOptions::default())?;
    const RECORDS: u64 = 4;
    for _ in 0..RECORDS {
        let value = Some(b"value".to_vec());
        producer.send(cluster, OutgoingRecord { timestamp: TIME, value, ..OutgoingRecord::default() })?;
    }
    let flushed = producer.flush(cluster);
    let delivery = producer.delivery();
    assert_eq!(delivery.acknowledged + delivery.failed + producer.waiting(), RECORDS);
    flushed
}

/// Also sends a heartbeat, in another thread.
fn join(cluster: &mut Cluster) -> Result<(), ClientError> {
    let mut member = GroupMember::new(cluster, GroupOptions::new(GROUP), &[TOPIC.to_owned()])?;
    for _ in 0..3 {
        match member.poll(cluster, Duration::ZERO) {
            Ok(GroupEvent::Records(polled)) => read_all(&polled)?,
            Ok(GroupEvent::Assigned(_) | GroupEvent::Rebalancing | GroupEvent::Lost(_)) => {}
            Err(_) => break,
        }
    }
    _ = member.commit(cluster, &commits());
    member.leave(cluster)
}
