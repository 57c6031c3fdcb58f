//! A server with the topic `orders`, and a look at the group `billing`.

use std::thread;
use std::time::{Duration, Instant};

use milepost_consumer::{Consumer, Options, Record, Start};
use milepost_testing::{Fault, Server};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

/// It only ends a test that hangs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);
pub(crate) const OFTEN: Duration = Duration::from_millis(10);
pub(crate) const NEVER: Duration = Duration::MAX;

pub(crate) fn eventually(mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIMEOUT, "the expected state did not come");
        thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn options() -> Options {
    Options::new(Start::Earliest).commit_interval(OFTEN).drain_timeout(TIMEOUT)
}

pub(crate) fn receive(consumer: &Consumer, count: usize) -> Vec<Record> {
    (0..count).map(|_| consumer.recv().expect("no error").expect("a record")).collect()
}

pub(crate) struct Kafka {
    producer: BaseProducer,
    observer: BaseConsumer,
    pub(crate) config: ClientConfig,
    pub(crate) server: Server,
}

impl Kafka {
    /// The topic has one partition with this many records.
    pub(crate) fn with_records(count: usize) -> Self {
        Self::with_partitions(1, count)
    }

    /// Each partition has this many records.
    pub(crate) fn with_partitions(partitions: i32, count: usize) -> Self {
        Self::start(milepost_testing::Options::default(), partitions, count)
    }

    pub(crate) fn start(options: milepost_testing::Options, partitions: i32, count: usize) -> Self {
        let server = Server::start_with(options.set("num.partitions", partitions)).expect("a server");
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", server.bootstrap_servers());
        // A client that bootstraps again while it checks a leader epoch can deadlock (librdkafka#5476).
        config.set("metadata.recovery.strategy", "none");
        let producer = config.create().expect("a producer");
        config.set("group.id", "billing").set("fetch.wait.max.ms", "50");
        let observer = config.create().expect("a consumer");
        // The library must protect its own clients.
        config.remove("metadata.recovery.strategy").set("heartbeat.interval.ms", "100");
        let kafka = Self { producer, observer, config, server };
        (0..partitions).for_each(|partition| kafka.produce_to(partition, count, None));
        kafka
    }

    pub(crate) fn produce(&self, count: usize, time_ms: Option<i64>) {
        self.produce_to(0, count, time_ms);
    }

    pub(crate) fn produce_large(&self, count: usize, bytes: usize) {
        let payload = vec![0_u8; bytes];
        for _ in 0..count {
            self.producer.send(BaseRecord::to("orders").key("a").payload(&payload)).expect("room");
            self.producer.flush(TIMEOUT).expect("a written record");
        }
    }

    /// The records have three keys in turn.
    pub(crate) fn produce_to(&self, partition: i32, count: usize, time_ms: Option<i64>) {
        for key in ["a", "b", "c"].into_iter().cycle().take(count) {
            let record = BaseRecord {
                timestamp: time_ms,
                ..BaseRecord::to("orders").partition(partition).key(key).payload("an order")
            };
            self.producer.send(record).map_err(|(error, _)| error).expect("room in the producer");
        }
        self.producer.flush(TIMEOUT).expect("the records are stored");
    }

    /// Cuts the log at `offset`, and writes this many new records.
    pub(crate) fn truncate(&self, offset: i64, count: usize, time_ms: Option<i64>) {
        self.server.truncate_log("orders", 0, offset).expect("the log has the offset");
        self.produce(count, time_ms);
    }

    pub(crate) fn consumer(&self, options: Options) -> Consumer {
        Consumer::start(&self.config, &["orders"], options).expect("valid settings")
    }

    pub(crate) fn oldest_record(&self) -> i64 {
        let reader: BaseConsumer =
            self.config.clone().set("enable.auto.commit", "false").create().expect("a consumer");
        reader.assign(&list(Offset::Beginning)).expect("a valid list");
        rdkafka::Message::offset(&reader.poll(TIMEOUT).expect("a record").expect("no error"))
    }

    pub(crate) fn commit(&self, offset: i64) {
        self.observer.commit(&list(Offset::Offset(offset)), CommitMode::Sync).expect("an empty group");
    }

    pub(crate) fn commit_with_metadata(&self, offset: i64, metadata: &str) {
        let list = list(Offset::Offset(offset));
        list.find_partition("orders", 0).expect("the list has it").set_metadata(metadata);
        self.observer.commit(&list, CommitMode::Sync).expect("an empty group");
    }

    pub(crate) fn refuse_commits(&self, count: u32, error: &str) {
        let fault = Fault::RefuseCommits { group: None, count, error: Some(error.to_owned()) };
        self.server.inject(fault).expect("a known error");
    }

    pub(crate) fn committed(&self) -> Option<i64> {
        self.committed_with_metadata().map(|(offset, _)| offset)
    }

    pub(crate) fn committed_with_metadata(&self) -> Option<(i64, String)> {
        let list = self.observer.committed_offsets(list(Offset::Invalid), TIMEOUT).expect("an answer");
        let entry = list.find_partition("orders", 0)?;
        let Offset::Offset(offset) = entry.offset() else { return None };
        Some((offset, entry.metadata().to_owned()))
    }
}

pub(crate) fn list(offset: Offset) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset("orders", 0, offset).expect("a valid offset");
    list
}

/// Tests cannot rely on the warning, because a late connection error may replace it as the last problem.
pub(crate) fn has_noticed_truncation(status: &milepost_consumer::Status) -> bool {
    status.draining_partitions > 0
}
