//! A recorder beside the node, which sees what it would see of a Kafka cluster.

use milepost_history::{
    Chunk, Context, History, LogEnds, Position, Query, Reader, Recorder, Restore, Settings, Tier,
    TopicPartition,
};
use milepost_model::{Budget, LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::consumer::Consumer;
use super::topic::{Log, batches};
use crate::node::harness::Broker;
use crate::node::transaction_requests::fetch;

pub(super) struct Watcher {
    settings: Settings,
    recorder: Option<Recorder>,
    stored: Vec<Chunk>,
}

struct Cluster<'a>(&'a [Log]);

impl Context for Cluster<'_> {
    fn is_newer(&mut self, place: &TopicPartition, time: Timestamp) -> bool {
        self.0[place.partition.0 as usize].filled_ms > Some(time.0)
    }
}

impl Watcher {
    pub(super) fn new(is_polling: bool) -> Self {
        let settings = Settings { is_polling, writes_heartbeats: true, ..Settings::new("cluster", 0) };
        Self { recorder: Some(Recorder::new(settings.clone())), settings, stored: Vec::new() }
    }

    pub(super) fn kill(&mut self) {
        self.recorder = None;
    }

    fn restore(&mut self, now: Timestamp) -> Recorder {
        self.settings.seed += 1;
        let mut restore = Restore::new(self.settings.clone(), None);
        for tier in Tier::ALL {
            for stored in self.stored.iter().filter(|stored| stored.tier == tier) {
                restore.take(&stored.bytes).unwrap();
            }
        }
        let mut recorder = restore.finish(&mut Budget::new(usize::MAX)).unwrap();
        if self.settings.is_polling {
            recorder.note_missed_polls(now);
        }
        recorder
    }

    pub(super) fn look(&mut self, broker: &mut Broker, logs: &[Log], consumers: &[Consumer]) {
        let (now, context, source) = (broker.now(), &mut Cluster(logs), PartitionIndex(0));
        let mut recorder = self.recorder.take().unwrap_or_else(|| self.restore(now.wall));
        for (index, log) in (0..).zip(logs) {
            recorder.note_log(
                "t",
                PartitionIndex(index),
                LogEnds { start: Offset(log.start), end: Offset(log.end) },
                now.wall,
            );
        }
        let polled_consumers = if self.settings.is_polling { consumers } else { &[] };
        for consumer in polled_consumers {
            let positions = (0..).zip(&consumer.lanes).filter_map(|(index, lane)| {
                let (offset, has_epoch) = lane.committed?;
                Some((
                    TopicPartition::new("t", PartitionIndex(index)),
                    Position {
                        leader_epoch: has_epoch.then_some(LeaderEpoch(0)),
                        ..Position::at(Offset(offset))
                    },
                ))
            });
            recorder.observe(&consumer.group, consumer.members, &positions.collect(), now.wall, context);
        }
        let mut has_more = !self.settings.is_polling;
        while has_more {
            let frame = broker.ask(12, &fetch("__consumer_offsets", 0, recorder.next_offset(source).0, 0));
            let found = batches(&frame).unwrap();
            for batch in found.iter() {
                recorder.take(source, batch, now.wall, context);
            }
            has_more = !found.is_empty();
        }
        recorder.caught_up(now.wall);
        recorder.find_overtaken(context);
        recorder.sample(now, &mut Budget::new(usize::MAX), context);
        while recorder.has_chunks() {
            self.stored.extend(recorder.take_chunks());
        }
        self.recorder = Some(recorder);
    }

    pub(super) fn history(&self) -> History {
        let mut reader = Reader::new(Query::default());
        self.stored.iter().for_each(|chunk| reader.take(&chunk.bytes).unwrap());
        reader.finish()
    }
}
