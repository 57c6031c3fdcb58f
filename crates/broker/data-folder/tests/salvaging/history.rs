//! A seeded history with every kind of record. Its actors write in the order of a server: each step waits for
//! the round of the last one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use milepost_batch::{BatchBuilder, BatchOptions, Marker};
use milepost_config::Loader;
use milepost_config::topics::new_transactions_topic;
use milepost_engine::{FileName, FoundRound, MemoryDisk, MemoryEngine, RecoveredRound};
use milepost_log::{
    AppendOrigin, LogKind, LogSet, LogSettings, MarkerEpoch, PartitionConfig, read_covered, read_files,
};
use milepost_metadata::{
    BrokerConfigs, ClientEntity, ClientQuotas, EntityName, FORMAT_LEVEL_MAX, GroupConfigs, MetadataLog,
    MetadataRecord, ScramCredential, Takeover, Topic, new_offsets_topic,
};
use milepost_model::{
    Instant, LeaderEpoch, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity, Secret,
    Timestamp, TopicId, TopicPartition, TransactionEnd, partition_for,
};
use milepost_records::metadata;
use milepost_records::offsets::{OffsetCommitKey, OffsetCommitValue};
use milepost_records::transactions::{
    TopicPartitions, TransactionKey, TransactionStatus, TransactionValue, ValueVersion,
};

pub(super) const OFFSETS: TopicId = TopicId([2; 16]);
pub(super) const STATES: TopicId = TopicId([3; 16]);
pub(super) const OUTPUT: TopicId = TopicId([4; 16]);
/// Two topics of the name `orders`, one after the other.
pub(super) const ORDERS: [TopicId; 2] = [TopicId([5; 16]), TopicId([6; 16])];
pub(super) const STATES_PARTITIONS: i32 = 50;
const TRANSACTIONS_OF_A_PRODUCER: usize = 4;

pub(super) fn place(topic: TopicId, index: i32) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(index) }
}

/// A transaction as it really went.
#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) id: &'static str,
    pub(super) producer: ProducerIdentity,
    /// `None` if it is still open.
    pub(super) end: Option<TransactionEnd>,
    /// The rounds with a record that tells its end.
    pub(super) told_in: Vec<u64>,
    /// Its batches, each with its round.
    pub(super) batches: Vec<(u64, TopicPartition, Offset)>,
    start: Option<Timestamp>,
}

/// What a store has of the history, and what really happened.
pub(super) struct History {
    pub(super) document: Option<Vec<u8>>,
    pub(super) files: BTreeMap<FileName, Bytes>,
    pub(super) rounds: Vec<RecoveredRound>,
    pub(super) transactions: Vec<Transaction>,
    /// The batches outside of transactions, each with its round.
    pub(super) plain: Vec<(u64, TopicPartition, Offset)>,
}

enum Step {
    Metadata(Vec<MetadataRecord>),
    Create(Topic),
    /// The partitions of a deleted topic go, and so do its offsets.
    Remove(TopicId),
    Produce(TopicPartition),
    Commit(TopicPartition),
    DeleteRecords(TopicPartition),
    State(usize, TransactionStatus),
    Write(usize, TopicPartition),
    Mark(usize, Vec<TopicPartition>),
}

struct Writer {
    logs: LogSet,
    metadata: MetadataLog,
    now: Now,
    dice: u64,
    transactions: Vec<Transaction>,
    plain: Vec<(u64, TopicPartition, Offset)>,
}

/// The checkpoint comes after this many steps of the clock, or at the end if the history is shorter.
pub(super) fn write(seed: u64, checkpoint_after: Option<usize>) -> History {
    let disk = MemoryDisk::new();
    let now = Now { monotonic: Instant(0), wall: Timestamp(1_700_000_000_000) };
    let (logs, metadata) = open(&disk, now);
    let mut writer = Writer { logs, metadata, now, dice: seed, transactions: Vec::new(), plain: Vec::new() };
    writer.step(Step::Metadata(vec![MetadataRecord::ClusterId("cluster".to_owned())]));
    writer.step(Step::Create(new_offsets_topic(OFFSETS, 1, "1048576")));
    writer.step(Step::Create(topic(OUTPUT, "output", 2)));
    writer.round();
    let states = new_transactions_topic(STATES, &Loader::default().finish().unwrap());
    assert_eq!(states.partition_count, STATES_PARTITIONS);
    writer.step(Step::Create(states));
    writer.round();
    let mut actors = [administrator(), writer.producer("old", 0), writer.producer("new", 1)];
    let mut files = BTreeMap::new();
    for turn in 0.. {
        let is_over = actors.iter().all(VecDeque::is_empty);
        if checkpoint_after.is_some_and(|after| after == turn || (is_over && after > turn)) {
            writer.logs.begin_clean_stop(writer.now);
            while !writer.logs.is_cleanly_stopped() {
                writer.round();
            }
            drop(writer.logs);
            files = files_of_checkpoint(&disk);
            (writer.logs, writer.metadata) = open(&disk, writer.now);
        }
        if is_over {
            break;
        }
        for actor in &mut actors {
            if writer.roll(3) > 0 {
                actor.pop_front().into_iter().for_each(|step| writer.step(step));
            }
        }
        writer.round();
    }
    drop(writer.logs);
    read(&disk, files, writer.transactions, writer.plain)
}

fn open(disk: &MemoryDisk, now: Now) -> (LogSet, MetadataLog) {
    let (mut logs, _) = LogSet::open(MemoryEngine::open(disk).unwrap(), LogSettings::default(), now).unwrap();
    let metadata = MetadataLog::load(&mut logs).unwrap();
    (logs, metadata)
}

fn read(
    disk: &MemoryDisk,
    files: BTreeMap<FileName, Bytes>,
    transactions: Vec<Transaction>,
    plain: Vec<(u64, TopicPartition, Offset)>,
) -> History {
    let mut engine = MemoryEngine::open(disk).unwrap();
    let document = engine.checkpoint;
    let covered = document.as_deref().map(|document| read_covered(document).unwrap().round);
    let pieces =
        std::iter::from_fn(|| Some(engine.replay.rounds.read().unwrap()).filter(|piece| !piece.is_empty()));
    let rounds = pieces.flatten().filter_map(|round| match round {
        FoundRound::Intact(round) => (Some(round.number) > covered).then_some(round),
        FoundRound::Damaged(round) => panic!("{round:?}"),
    });
    History { document, files, rounds: rounds.collect(), transactions, plain }
}

fn files_of_checkpoint(disk: &MemoryDisk) -> BTreeMap<FileName, Bytes> {
    let mut engine = MemoryEngine::open(disk).unwrap();
    let document = engine.checkpoint;
    let mut files = BTreeMap::new();
    for (name, length) in document.iter().flat_map(|document| read_files(document).unwrap()) {
        let (file, mut bytes) = (engine.segments.open(&name, length).unwrap(), vec![0; length as usize]);
        assert_eq!(engine.segments.read(file, 0, &mut bytes).unwrap(), bytes.len());
        files.insert(name, bytes.into());
    }
    files
}

fn topic(id: TopicId, name: &str, partition_count: i32) -> Topic {
    let (name, configs) = (name.to_owned(), BTreeMap::new());
    Topic { id, name, partition_count, replication_factor: None, is_internal: false, configs }
}

/// Creates, enlarges, deletes and creates `orders`, which a group reads.
fn administrator() -> VecDeque<Step> {
    let (mut steps, mut others) = (VecDeque::new(), other_metadata().into_iter());
    for id in ORDERS {
        for count in [1, 2] {
            let last = place(id, count - 1);
            steps.extend([
                Step::Create(topic(id, "orders", count)),
                Step::Produce(last),
                Step::Produce(last),
            ]);
            steps.extend([Step::Commit(last), Step::Metadata(others.by_ref().take(3).collect())]);
            steps.extend([Step::Produce(last), Step::Commit(last)]);
        }
        if id == ORDERS[0] {
            steps.push_back(Step::DeleteRecords(place(id, 0)));
            steps.extend([Step::Metadata(vec![MetadataRecord::TopicDeletion(id)]), Step::Remove(id)]);
        }
    }
    assert!(others.next().is_none());
    steps
}

fn other_metadata() -> Vec<MetadataRecord> {
    let configs = BTreeMap::from([("name".to_owned(), "1".to_owned())]);
    let acl = || metadata::Acl {
        resource_type: 2,
        pattern_type: 3,
        operation: 3,
        permission: 3,
        resource_name: "orders",
        principal: "User:ann",
        host: "*",
    };
    let decoded = |record: metadata::Record<'_>| {
        let mut key = Vec::new();
        record.encode_key(&mut key).unwrap();
        MetadataRecord::decode(Some(&key), record.encode_value().unwrap().as_deref()).unwrap()
    };
    let (user, secret) = ("ann".to_owned(), || Secret::new(&[7_u8; 32][..]));
    let entity = ClientEntity { user: Some(EntityName::Default), ..ClientEntity::default() };
    let (server, cause) = ("a".to_owned(), "start".to_owned());
    vec![
        MetadataRecord::ProducerIdBlock { next_producer_id: ProducerId(1000) },
        MetadataRecord::FormatLevel(FORMAT_LEVEL_MAX),
        decoded(metadata::Record::Acl(acl())),
        MetadataRecord::Takeovers(vec![Takeover {
            epoch: LeaderEpoch(1),
            time: Timestamp(1),
            server,
            cause,
        }]),
        MetadataRecord::LoginSecret(secret()),
        MetadataRecord::ScramCredential(Arc::new(ScramCredential {
            user: user.clone(),
            mechanism: 1,
            iterations: 4096,
            salt: vec![1; 16],
            stored_key: secret(),
            server_key: secret(),
        })),
        MetadataRecord::GroupConfigs(Arc::new(GroupConfigs {
            group: "g".to_owned(),
            configs: configs.clone(),
        })),
        MetadataRecord::BrokerConfigs(Arc::new(BrokerConfigs {
            broker: String::new(),
            configs: configs.clone(),
        })),
        MetadataRecord::ClientQuotas(Arc::new(ClientQuotas { entity, limits: configs })),
        MetadataRecord::ScramCredentialDeletion { user, mechanism: 1 },
        decoded(metadata::Record::AclDeletion(acl())),
    ]
}

impl Writer {
    fn roll(&mut self, sides: u64) -> u64 {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.dice >> 33) % sides
    }

    /// Transactions with records and an offset; the last one stays open. Producer 1 has a new epoch for each.
    fn producer(&mut self, id: &'static str, number: i16) -> VecDeque<Step> {
        use TransactionStatus::{CompleteAbort, CompleteCommit, Ongoing, PrepareAbort, PrepareCommit};
        let (mut steps, first) = (VecDeque::new(), self.roll(2) as usize);
        let places = [place(OUTPUT, 0), place(OUTPUT, 1), place(OFFSETS, 0)];
        for count in 0..TRANSACTIONS_OF_A_PRODUCER {
            let (end, prepare, complete) = match (first + count) % 2 {
                0 => (TransactionEnd::Commit, PrepareCommit, CompleteCommit),
                _ => (TransactionEnd::Abort, PrepareAbort, CompleteAbort),
            };
            let (index, epoch) = (self.transactions.len(), ProducerEpoch(number * count as i16));
            let end = (count + 1 < TRANSACTIONS_OF_A_PRODUCER).then_some(end);
            let producer = ProducerIdentity { id: ProducerId(number.into()), epoch };
            let (told_in, batches) = (Vec::new(), Vec::new());
            self.transactions.push(Transaction { id, producer, end, told_in, batches, start: None });
            steps.push_back(Step::State(index, Ongoing));
            steps.extend([0, self.roll(2) as usize, 2].map(|at| Step::Write(index, places[at])));
            if end.is_some() {
                let (early, late) = places.split_at(1 + self.roll(3) as usize);
                steps.extend([Step::State(index, prepare), Step::Mark(index, early.to_vec())]);
                steps.extend((!late.is_empty()).then(|| Step::Mark(index, late.to_vec())));
                steps.push_back(Step::State(index, complete));
            }
        }
        steps
    }

    fn round(&mut self) {
        self.now = Now { monotonic: self.now.monotonic.plus_ms(5), wall: self.now.wall.plus_ms(5) };
        self.logs.begin_round(self.now);
        self.logs.poll(self.now);
        self.metadata.on_durable(&self.logs);
    }

    fn step(&mut self, step: Step) {
        let round = self.logs.durable_round().0 + 1;
        match step {
            Step::Metadata(records) => _ = self.metadata.propose(&mut self.logs, records, self.now).unwrap(),
            Step::Create(topic) => {
                let kind = if topic.is_internal { LogKind::Internal } else { LogKind::User };
                for (id, directory) in topic.partitions() {
                    self.logs.create_partition(id, &directory, kind, PartitionConfig::default()).unwrap();
                }
                self.step(Step::Metadata(vec![MetadataRecord::Topic(Arc::new(topic))]));
            }
            Step::Remove(topic) => {
                for id in [place(topic, 0), place(topic, 1)] {
                    self.logs.delete_partition(id);
                    self.append(place(OFFSETS, 0), None, &commit_key("readers", "orders", id), None);
                }
            }
            Step::Produce(id) => {
                let offset = self.append(id, None, b"key", Some(b"value"));
                self.plain.push((round, id, offset));
            }
            Step::Commit(id) => _ = self.commit("readers", "orders", id, None),
            Step::DeleteRecords(id) => self.logs.advance_log_start(id, Offset(1)).unwrap(),
            Step::State(index, status) => self.state(index, status, round),
            Step::Write(index, id) => {
                let Transaction { id: group, producer, .. } = self.transactions[index];
                let offset = match id.topic {
                    OFFSETS => self.commit(group, "output", place(OUTPUT, 0), Some(producer)),
                    _ => self.append(id, Some(producer), b"key", Some(b"value")),
                };
                self.transactions[index].batches.push((round, id, offset));
            }
            Step::Mark(index, places) => {
                let transaction = &mut self.transactions[index];
                let marker = Marker { end: transaction.end.unwrap(), coordinator_epoch: 1 };
                for id in places {
                    self.logs
                        .append_marker(id, transaction.ender(), marker, MarkerEpoch::AtLeastKnown, self.now)
                        .unwrap();
                }
                transaction.told_in.push(round);
            }
        }
    }

    fn state(&mut self, index: usize, status: TransactionStatus, round: u64) {
        let transaction = &mut self.transactions[index];
        let is_end = status != TransactionStatus::Ongoing;
        transaction.told_in.extend(is_end.then_some(round));
        let of =
            |topic, count| TopicPartitions { topic, partitions: (0..count).map(PartitionIndex).collect() };
        let is_complete =
            matches!(status, TransactionStatus::CompleteAbort | TransactionStatus::CompleteCommit);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        TransactionKey { transactional_id: transaction.id }.encode(&mut key).unwrap();
        TransactionValue {
            producer: if is_end { transaction.ender() } else { transaction.producer },
            previous_producer_id: Some(transaction.producer.id),
            next_producer_id: None,
            timeout_ms: 60_000,
            status,
            partitions: Some(if is_complete {
                Vec::new()
            } else {
                vec![of("__consumer_offsets", 1), of("output", 2)]
            }),
            last_update_timestamp: self.now.wall,
            start_timestamp: Some(*transaction.start.get_or_insert(self.now.wall)),
            client_transaction_version: 2 * transaction.producer.id.0 as i16,
        }
        .encode(ValueVersion::V1, &mut value)
        .unwrap();
        let home = home_of(transaction.id);
        self.append(home, None, &key, Some(&value));
    }

    /// Commits the end of what is durable.
    fn commit(
        &mut self,
        group: &str,
        topic: &str,
        id: TopicPartition,
        producer: Option<ProducerIdentity>,
    ) -> Offset {
        let mut value = Vec::new();
        OffsetCommitValue {
            offset: self.logs.log(id).unwrap().high_watermark(),
            leader_epoch: None,
            metadata: "",
            commit_timestamp: self.now.wall,
            expire_timestamp: None,
            topic_id: Some(id.topic),
        }
        .encode(&mut value)
        .unwrap();
        self.append(place(OFFSETS, 0), producer, &commit_key(group, topic, id), Some(&value))
    }

    fn append(
        &mut self,
        id: TopicPartition,
        producer: Option<ProducerIdentity>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Offset {
        let mut batch = BatchBuilder::new(BatchOptions::coordinator(producer));
        batch.append(self.now.wall, Some(key), value, &[]).unwrap();
        self.logs
            .append(id, &batch.build(Offset::ZERO), AppendOrigin::Coordinator, self.now)
            .unwrap()
            .base_offset
    }
}

impl Transaction {
    /// The producer in its markers.
    fn ender(&self) -> ProducerIdentity {
        let bump = self.producer.id.0 as i16;
        ProducerIdentity { epoch: ProducerEpoch(self.producer.epoch.0 + bump), ..self.producer }
    }

    pub(super) fn is_told(&self, lost: &BTreeSet<u64>) -> bool {
        self.told_in.iter().any(|round| !lost.contains(round))
    }
}

pub(super) fn home_of(transactional_id: &str) -> TopicPartition {
    place(STATES, partition_for(transactional_id, STATES_PARTITIONS.unsigned_abs()).0)
}

fn commit_key(group: &str, topic: &str, id: TopicPartition) -> Vec<u8> {
    let mut key = Vec::new();
    OffsetCommitKey { group, topic, partition: id.partition }.encode(&mut key).unwrap();
    key
}
