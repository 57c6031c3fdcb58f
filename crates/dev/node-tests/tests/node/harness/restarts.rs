//! The ways in which a broker ends, starts again on its disk, or takes another journal over.

use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_config::Loader;
use milepost_config::log_settings;
use milepost_engine::{DamagedRound, Engine, FoundRound, MemoryEngine, Place, Replay, StreamId};
use milepost_log::{AppendOrigin, LogSet};
use milepost_metadata::MetadataLog;
use milepost_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use milepost_node::{Node, Phase};

use super::{Broker, Bytes, STEPS_MAX};

/// The journal's name of a partition.
fn stream_of(id: TopicPartition) -> StreamId {
    let mut bytes = [0; 20];
    bytes[..16].copy_from_slice(&id.topic.0);
    bytes[16..].copy_from_slice(&id.partition.0.to_be_bytes());
    StreamId(bytes)
}

impl Broker {
    /// The running broker takes over the journal of this engine.
    pub(crate) fn acquire(&mut self, engine: Engine) {
        let now = self.now;
        self.node().acquire(engine, now).expect("the data can be recovered");
        self.settle();
    }

    /// The running broker takes over the journal of this engine, whose logs another thread opens. The broker
    /// works `meanwhile`.
    pub(crate) fn acquire_beside(&mut self, engine: Engine, meanwhile: impl FnOnce(&mut Self)) {
        let (now, opener) = (self.now, self.node().log_opener());
        let opening = std::thread::spawn(move || opener.open(engine, now));
        meanwhile(self);
        let (opened, _) = opening.join().expect("no panic").expect("the data can be recovered");
        let now = self.now;
        self.node().acquire_logs(opened, now).expect("the metadata is whole");
        self.settle();
    }

    /// The process is killed and started again, and has not loaded anything yet.
    pub(crate) fn restart_unloaded(&mut self) {
        self.node = None;
        self.open();
    }

    /// The process is killed, and the last journal round that names a partition is damaged when it is started
    /// again: the partition is held offline.
    pub(crate) fn restart_with_damage(&mut self, topic: TopicId, partition: i32) {
        self.node = None;
        let mut engine = MemoryEngine::open(&self.disk).expect("nobody else has the disk");
        let id = TopicPartition { topic, partition: PartitionIndex(partition) };
        let mut rounds = Vec::new();
        while let Some(piece) = engine.replay.rounds.read().ok().filter(|piece| !piece.is_empty()) {
            rounds.extend(piece);
        }
        let names = |round: &FoundRound| match round {
            FoundRound::Intact(round) => round.entries.iter().any(|entry| entry.stream == stream_of(id)),
            FoundRound::Damaged(_) => false,
        };
        let index = rounds.iter().rposition(names).expect("a round names the partition");
        let (number, place) =
            (rounds[index].number(), Place { path: "journal".to_owned(), position: Some(7) });
        rounds[index] = FoundRound::Damaged(DamagedRound { number, streams: vec![stream_of(id)], place });
        engine.replay = Replay::in_memory(engine.replay.begins_at, rounds);
        self.open_on(engine);
        self.settle();
    }

    /// The power goes and comes back.
    pub(crate) fn crash(&mut self) {
        self.disk.crash();
        self.node = None;
        self.open();
        self.settle();
    }

    /// The process is killed and started again; the disk keeps its power.
    pub(crate) fn kill(&mut self) {
        self.node = None;
        self.open();
        self.settle();
    }

    /// While the server is down somebody writes a record into a partition of an internal topic. It is started
    /// again and has loaded what it can.
    pub(crate) fn with_foreign_record(
        &mut self,
        (topic, partition): (&str, i32),
        key: &[u8],
        value: Option<&[u8]>,
    ) {
        self.node = None;
        let engine = MemoryEngine::open(&self.disk).expect("nobody else has the disk");
        let (mut logs, _) =
            LogSet::open(engine, log_settings(&self.settings), self.now).expect("the logs open");
        let metadata = MetadataLog::load(&mut logs).expect("the metadata is whole");
        let topic = metadata.image().topic(topic).expect("it is there").id;
        let id = TopicPartition { topic, partition: PartitionIndex(partition) };
        let mut builder = BatchBuilder::new(BatchOptions::coordinator(None));
        builder.append(self.now.wall, Some(key), value, &[]).expect("a small record");
        logs.append(id, &builder.build(Offset(0)), AppendOrigin::Coordinator, self.now)
            .expect("there is room");
        logs.begin_round(self.now);
        logs.poll(self.now);
        drop(logs);
        self.kill();
    }

    /// Kills the node, changes its logs, and starts it again.
    pub(crate) fn with_logs(&mut self, change: impl FnOnce(&mut LogSet, milepost_model::Now)) {
        self.node = None;
        let engine = MemoryEngine::open(&self.disk).expect("nobody else has the disk");
        let (mut logs, _) =
            LogSet::open(engine, log_settings(&self.settings), self.now).expect("the logs open");
        change(&mut logs, self.now);
        logs.begin_round(self.now);
        logs.poll(self.now);
        drop(logs);
        self.kill();
    }

    /// Tells the node to stop and lets it do so.
    pub(crate) fn stop(&mut self) {
        self.notify(milepost_node::Event::Stop);
        for _ in 0..STEPS_MAX {
            self.step();
            if self.phase() == Phase::Stopped {
                return;
            }
            self.now.monotonic = self.now.monotonic.plus_ms(10);
        }
        panic!("the node does not stop");
    }

    pub(crate) fn begin_stop(&mut self) {
        self.notify(milepost_node::Event::Stop);
    }

    /// Starts again with another setting; why it does not, if so.
    pub(crate) fn restart_with(&mut self, setting: &str) -> Result<(), String> {
        self.restart_with_all(&[setting])
    }

    /// The same with several settings.
    pub(crate) fn restart_with_all(&mut self, settings: &[&str]) -> Result<(), String> {
        self.node = None;
        let mut loader = Loader::default();
        for setting in settings.iter() {
            loader.flag(setting).expect("a known setting");
        }
        let settings = loader.finish().expect("settings that fit");
        let engine = MemoryEngine::open(&self.disk).expect("nobody else has the disk");
        let logs = log_settings(&settings);
        let started = Node::start(engine, settings, logs, Box::new(Bytes(9)), self.now);
        started.map(drop).map_err(|error| error.to_string())
    }

    /// Kills the node, and starts it again with these settings instead of its own.
    pub(crate) fn kill_and_set(&mut self, settings: &[&str]) {
        self.settings = Self::new(settings, self.has_tail).settings;
        self.kill();
    }

    /// Kills the node, and starts it again with `--add-scram`.
    pub(crate) fn kill_and_add_user(&mut self, user: &str) {
        self.settings.add_first_user(user, &mut Bytes(self.starts)).expect("a valid user");
        self.kill();
    }

    /// Takes the node away. Its disk stays.
    pub(crate) fn take_node(&mut self) -> Node {
        self.node.take().expect("the node runs")
    }

    /// Starts again after [`Broker::stop`].
    pub(crate) fn start_again(&mut self) {
        self.node = None;
        self.open();
        self.settle();
    }
}
