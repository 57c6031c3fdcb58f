//! `bench history day`: the records of simulated groups go through a recorder into a folder, without a
//! server.

use std::path::{Path, PathBuf};

use milepost_batch::{BatchBuilder, BatchOptions, BatchView};
use milepost_history::{LogEnds, NoContext, Recorder, Settings, Tier, TopicPartition};
use milepost_kafka_admin::history::kept::{FolderLogs, FolderWriter, Limits, Writer as _};
use milepost_kafka_admin::history::load::{self, Wanted};
use milepost_model::{
    Budget, Generation, Instant, LeaderEpoch, Now, Offset, PartitionIndex, Timestamp, partition_for,
};
use milepost_records::offsets::{
    GroupMetadataKey, GroupMetadataMember, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};

use super::{scratch, unexpected};
use crate::error::BenchError;
use crate::report::{Report, Verdict, line};

const CLUSTER_ID: &str = "bench-history-cluster0";
const START: Timestamp = Timestamp(1_800_000_000_000);
const HOUR_MS: i64 = 3_600_000;
/// The partitions of `__consumer_offsets`.
const SOURCES: u32 = 50;
/// Logs are not new, so their offsets take as many bytes as those of a cluster in use.
const FIRST_OFFSET: i64 = 1 << 32;
/// A partition gets up to this many records a second.
const RECORDS_PER_SECOND_MAX: u64 = 1_000;

/// The flags of `history day`.
#[derive(Debug, clap::Args)]
pub(crate) struct Day {
    /// Folder for the history, which is removed at the end
    #[arg(long, value_name = "DIR", default_value = ".")]
    folder: PathBuf,
    /// Simulated hours
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..=24))]
    hours: u32,
    /// Number of groups
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    groups: u32,
    /// Number of topics that they share [default: one for each group]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    topics: Option<u32>,
    /// Partitions of each topic
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=100))]
    partitions: u16,
    /// Seconds between two commits of a group
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=60))]
    commit_seconds: u32,
}

struct Group {
    name: String,
    source: PartitionIndex,
    /// The key of each partition.
    keys: Vec<Vec<u8>>,
}

struct World {
    groups: Vec<Group>,
    /// The name of each topic, and the ends of its logs.
    topics: Vec<(String, Vec<LogEnds>)>,
    random: u64,
    recorder: Recorder,
}

impl World {
    fn new(day: &Day) -> Result<Self, BenchError> {
        let mut random = 1;
        let mut log = |_| {
            let end = Offset(FIRST_OFFSET + below(&mut random, 1 << 30));
            LogEnds { start: Offset(end.0 / 2), end }
        };
        let topic = |index| (format!("shop.orders.{index}"), (0..day.partitions).map(&mut log).collect());
        let topics: Vec<(String, Vec<LogEnds>)> = (0..day.topics.unwrap_or(day.groups)).map(topic).collect();
        let mut groups = Vec::new();
        for (index, (topic, _)) in (0..day.groups).zip(topics.iter().cycle()) {
            let (name, mut keys) =
                (format!("billing-service-{index}"), vec![Vec::new(); day.partitions.into()]);
            for (partition, key) in (0..).map(PartitionIndex).zip(&mut keys) {
                OffsetCommitKey { group: &name, topic, partition }.encode(key).map_err(unexpected)?;
            }
            groups.push(Group { source: partition_for(&name, SOURCES), name, keys });
        }
        let recorder = Recorder::new(Settings { writes_heartbeats: true, ..Settings::new(CLUSTER_ID, 1) });
        Ok(Self { groups, topics, random, recorder })
    }

    /// Gives each group a member.
    fn join(&mut self) -> Result<(), BenchError> {
        let member = GroupMetadataMember {
            member_id: "member",
            group_instance_id: None,
            client_id: "bench",
            client_host: "/127.0.0.1",
            rebalance_timeout_ms: Some(300_000),
            session_timeout_ms: 45_000,
            subscription: b"",
            assignment: b"",
        };
        let stable = GroupMetadataValue {
            protocol_type: Some("consumer"),
            generation: Generation(1),
            protocol: Some("range"),
            leader: Some("member"),
            current_state_timestamp: Some(START),
            members: vec![member],
        };
        let mut value = Vec::new();
        stable.encode(&mut value).map_err(unexpected)?;
        for group in &self.groups {
            let (mut key, mut batch) = (Vec::new(), BatchBuilder::new(BatchOptions::coordinator(None)));
            GroupMetadataKey { group: &group.name }.encode(&mut key).map_err(unexpected)?;
            batch.append(START, Some(&key), Some(&value), &[]).map_err(unexpected)?;
            take(&mut self.recorder, group.source, batch, START)?;
        }
        Ok(())
    }

    /// Lets the logs grow for these seconds, and each group commit once, at different moments and a little
    /// behind the ends.
    fn commit(&mut self, until: Timestamp, seconds: u32) -> Result<(), BenchError> {
        const LAG_MAX: u64 = 100;
        for log in self.topics.iter_mut().flat_map(|(_, logs)| logs) {
            let records =
                LAG_MAX.cast_signed() + below(&mut self.random, RECORDS_PER_SECOND_MAX * u64::from(seconds));
            log.end = log.end.plus(records);
        }
        let (mut value, count) = (Vec::new(), self.groups.len() as i64);
        for (left, (group, (_, logs))) in
            (0..count).rev().zip(self.groups.iter().zip(self.topics.iter().cycle()))
        {
            let time = until.plus_ms(-i64::from(seconds) * 1000 * left / count);
            let mut batch = BatchBuilder::new(BatchOptions::coordinator(None));
            for (key, log) in group.keys.iter().zip(logs) {
                let commit = OffsetCommitValue {
                    offset: log.end.plus(-below(&mut self.random, LAG_MAX)),
                    leader_epoch: Some(LeaderEpoch(3)),
                    metadata: "",
                    commit_timestamp: time,
                    expire_timestamp: None,
                    topic_id: None,
                };
                value.clear();
                commit.encode(&mut value).map_err(unexpected)?;
                batch.append(time, Some(key), Some(&value), &[]).map_err(unexpected)?;
            }
            take(&mut self.recorder, group.source, batch, until)?;
        }
        self.recorder.caught_up(until);
        Ok(())
    }

    /// Notes the ends of the logs. Retention moves each start about once an hour.
    fn note_logs(&mut self, time: Timestamp) {
        for (topic, logs) in &mut self.topics {
            for (partition, log) in (0..).map(PartitionIndex).zip(logs) {
                if below(&mut self.random, 60) == 0 {
                    log.start = log.start.plus(below(&mut self.random, RECORDS_PER_SECOND_MAX * 3600));
                }
                self.recorder.note_log(topic, partition, *log, time);
            }
        }
    }
}

/// A number from a fixed random sequence (xorshift).
fn below(state: &mut u64, limit: u64) -> i64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    (*state % limit).cast_signed()
}

fn take(
    recorder: &mut Recorder,
    source: PartitionIndex,
    batch: BatchBuilder,
    now: Timestamp,
) -> Result<(), BenchError> {
    let bytes = batch.build(recorder.next_offset(source).max(Offset(FIRST_OFFSET)));
    recorder.take(source, &BatchView::parse(&bytes).map_err(unexpected)?.0, now, &mut NoContext);
    Ok(())
}

/// Records the hours. Returns the last time.
fn record(day: &Day, world: &mut World, folder: &Path) -> Result<Timestamp, BenchError> {
    // Without a limit, so that the size is that of the whole time.
    let limits = Limits { size_bytes: u64::MAX, ..Limits::default() };
    let (mut writer, _) = FolderWriter::open(folder, limits).map_err(unexpected)?;
    world.join()?;
    let mut now = Now { monotonic: Instant::default(), wall: START };
    for _ in 0..day.hours * 3600 / day.commit_seconds {
        let step_ms = day.commit_seconds * 1000;
        now =
            Now { monotonic: now.monotonic.plus_ms(step_ms.into()), wall: now.wall.plus_ms(step_ms.into()) };
        world.commit(now.wall, day.commit_seconds)?;
        if world.recorder.next_deadline() <= now.monotonic {
            world.note_logs(now.wall);
        }
        while world.recorder.next_deadline() <= now.monotonic || world.recorder.has_chunks() {
            world.recorder.sample(now, &mut Budget::new(usize::MAX), &mut NoContext);
            writer.append(world.recorder.take_chunks()).map_err(unexpected)?;
        }
    }
    Ok(now.wall)
}

/// Measures and reports.
pub(super) fn run(day: &Day) -> Result<Report, BenchError> {
    let (folder, mut world, mut text) = (scratch(&day.folder)?, World::new(day)?, String::new());
    let began = std::time::Instant::now();
    let end = record(day, &mut world, folder.path())?;
    let shape = format!(
        "{} h of {} groups on {} topics of {} partitions, a commit every {} s; simulated in {:.0} s",
        day.hours,
        day.groups,
        world.topics.len(),
        day.partitions,
        day.commit_seconds,
        began.elapsed().as_secs_f64()
    );
    line(&mut text, "recorded", &shape);

    let began = std::time::Instant::now();
    let group = &world.groups[world.groups.len() / 2].name;
    let wanted = Wanted {
        groups: Some([group.clone()].into()),
        coarse: Some(START..end),
        fine: Some(end.plus_ms(-HOUR_MS)..end),
        ..Wanted::default()
    };
    let mut logs = FolderLogs::open(folder.path()).map_err(unexpected)?.unwrap_or_default();
    let mut reader = wanted.reader(CLUSTER_ID);
    load::read_kept(&mut logs, CLUSTER_ID, &wanted, &mut reader).map_err(unexpected)?;
    let (history, took) = (reader.finish(), began.elapsed());

    let [events, coarse, fine] = Tier::ALL.map(|tier| logs.size_bytes(tier) as f64 / 1e6);
    let total = events + coarse + fine;
    let per_day = total * 24.0 / f64::from(day.hours);
    let size = format!(
        "{total:.1} MB (events {events:.1}, coarse {coarse:.1}, fine {fine:.1}); {per_day:.0} MB a day"
    );
    line(&mut text, "size", &size);
    let first: Option<(&TopicPartition, _)> = history.points_of(group).next();
    let (place, points) = first.ok_or_else(|| unexpected(format!("the history lacks the group {group}")))?;
    let read = format!(
        "{:.0} ms; in each partition {} positions and {} ends of the log",
        took.as_secs_f64() * 1000.0,
        points.len(),
        history.log_points(place).len()
    );
    line(&mut text, "one group", &read);
    Ok(Report { text, verdict: Verdict::Complete })
}
