//! `milepost demo --ui`: the groups of a small shop, some of them in trouble, and the page that shows them.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_client::groups::{self, Committed, Retention};
use milepost_client::topics::{self, NewTopic};
use milepost_client::{
    Address, Cluster, GroupEvent, GroupMember, GroupOptions, Options, OutgoingRecord, Producer,
    ProducerOptions, ResetPolicy, Stop, TopicPartition,
};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use milepost_ops::clock;

use crate::commands::ui::PageFlags;
use crate::failure::Failure;
use crate::output;
use crate::private_server::Server;

/// The history and retention move quickly enough to be watched.
const SETTINGS: [&str; 2] =
    ["milepost.history.sample.interval.ms=1000", "log.retention.check.interval.ms=5000"];
const TICK: Duration = Duration::from_millis(250);
/// When somebody deletes the group `invoices`, and when its consumer starts again at the end.
const DELETION: Duration = Duration::from_secs(4);
const RESTART: Duration = Duration::from_secs(7);
const MINUTE_MS: i64 = 60_000;

/// Rates are records a second in each partition.
struct Topic {
    name: &'static str,
    partitions: i32,
    rate: f64,
    retention_minutes: i64,
    /// The records that it has at the start reach back this far.
    age_minutes: i64,
}

const ORDERS: Topic =
    Topic { name: "orders", partitions: 4, rate: 8.0, retention_minutes: 360, age_minutes: 8 };
const CLICKS: Topic =
    Topic { name: "clicks", partitions: 3, rate: 12.0, retention_minutes: 20, age_minutes: 18 };
const PAYMENTS: Topic =
    Topic { name: "payments", partitions: 2, rate: 4.0, retention_minutes: 3 * 24 * 60, age_minutes: 20 };

/// A group, its topic, the part of the log that it has read, and its speed as a multiple of the topic's; 0 if it has stopped.
const GROUPS: [(&str, &Topic, f64, f64); 9] = [
    ("billing", &ORDERS, 1.0, 3.0),
    ("shipping", &ORDERS, 1.0, 3.0),
    ("ledger", &PAYMENTS, 1.0, 3.0),
    ("fraud-check", &PAYMENTS, 0.4, 6.0),
    ("recommendations", &CLICKS, 0.7, 2.5),
    ("search-indexer", &CLICKS, 0.5, 0.6),
    ("warehouse-export", &CLICKS, 0.2, 0.0),
    ("monthly-report", &PAYMENTS, 0.6, 0.0),
    ("image-resizer", &ORDERS, 0.7, 0.0),
];

impl Topic {
    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        (0..self.partitions).map(|index| TopicPartition::new(self.name, PartitionIndex(index)))
    }

    /// The number of records in each partition at the start.
    fn backlog(&self) -> i64 {
        (self.rate * 60.0) as i64 * self.age_minutes
    }

    fn record(&self, number: i64, age_ms: i64) -> OutgoingRecord {
        let (customer, cents) = (number * 7919 % 997, number * 104_729 % 20_000);
        let value =
            format!(r#"{{"id":{number},"type":"{}","cents":{cents}}}"#, self.name.trim_end_matches('s'));
        OutgoingRecord {
            timestamp: clock::now().plus_ms(-age_ms),
            key: Some(format!("customer-{customer}").into_bytes()),
            value: Some(value.into_bytes()),
            headers: Vec::new(),
        }
    }
}

/// Runs the shop until a signal comes.
pub(super) fn run(folder: &Path, listen: &str, stop: &Stop) -> Result<(), Failure> {
    let server = Server::start_with(folder, 0, &SETTINGS)?;
    let address = server.address();
    let mut cluster = connect(address, "shop", stop)?;
    let producers = [&ORDERS, &CLICKS, &PAYMENTS]
        .map(|topic| fill(&mut cluster, topic).map(|producer| (topic, producer)));
    let producers = producers.into_iter().collect::<Result<Vec<_>, _>>()?;
    place_groups(&mut cluster)?;
    let page = PageFlags::changing(listen).start(&address.to_string(), &folder.join("snapshots"))?;
    let url = page.as_ref().map_or("", |page| &page.url);
    output::print(&format!(
        "milepost ready listen={address} ui={url}\n\nOpen {url} in a browser. Retention is about to reach warehouse-export, and in a few \
         seconds\ninvoices skips records: open it, and go back. Ctrl-C ends the demo.\n"
    ))?;
    let ended = thread::scope(|scope| {
        let readers = GROUPS.iter().filter(|group| group.3 > 0.0);
        let mut threads: Vec<_> = readers
            .map(|(name, topic, _, speed)| scope.spawn(|| read(address, name, topic, *speed, stop)))
            .collect();
        threads.push(scope.spawn(|| skip(address, stop)));
        let written = write(&mut cluster, producers);
        stop.set();
        let failed = |_| Err(Failure::Failed("a thread has failed".to_owned()));
        let results = threads.into_iter().map(|thread| thread.join().unwrap_or_else(failed)).chain([written]);
        results.filter(|result| !matches!(result, Err(Failure::Stopped))).collect()
    });
    drop(page);
    ended
}

fn connect(address: &Address, client_id: &str, stop: &Stop) -> Result<Cluster, Failure> {
    Ok(Cluster::connect(
        vec![address.clone()],
        Options { client_id: client_id.to_owned(), stop: stop.clone(), ..Options::default() },
    )?)
}

fn fill(cluster: &mut Cluster, topic: &Topic) -> Result<Producer, Failure> {
    // Retention deletes whole segments, so they are small.
    let configs = [("retention.ms", topic.retention_minutes * MINUTE_MS), ("segment.ms", MINUTE_MS)];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_string())).into();
    topics::create(
        cluster,
        &NewTopic {
            name: topic.name.to_owned(),
            partitions: Some(topic.partitions),
            replicas: None,
            configs,
        },
    )?;
    let (mut producer, count) =
        (Producer::open(cluster, topic.name, ProducerOptions::default())?, topic.backlog());
    for number in 0..count {
        for one in topic.partitions() {
            let age_ms = topic.age_minutes * MINUTE_MS * (count - number) / count;
            producer.send_to(cluster, Some(one.partition), topic.record(number, age_ms))?;
        }
        // A segment ends only between batches.
        if number % (count / topic.age_minutes) == 0 {
            producer.flush(cluster)?;
        }
    }
    producer.flush(cluster)?;
    Ok(producer)
}

fn at(offset: i64, metadata: &str) -> Committed {
    // Nobody else has led these logs.
    Committed { offset: Offset(offset), leader_epoch: Some(LeaderEpoch(0)), metadata: metadata.to_owned() }
}

fn place_groups(cluster: &mut Cluster) -> Result<(), Failure> {
    // The map of a parallel consumer: runs of records that are open and done, in turn.
    let runs = [60_u16, 180, 40, 240, 110, 150].into_iter().flat_map(u16::to_be_bytes);
    let holes = BASE64.encode(Vec::from_iter([b'n'].into_iter().chain(runs)));
    for (name, topic, part, _) in GROUPS.into_iter().chain([("invoices", &ORDERS, 0.85, 0.0)]) {
        let offset = |one: &TopicPartition| {
            (part - (1.0 - part) * 0.06 * f64::from(one.partition.0)) * topic.backlog() as f64
        };
        let metadata = if name == "image-resizer" { &holes } else { "" };
        let offsets = topic.partitions().map(|one| (one.clone(), at(offset(&one) as i64, metadata)));
        groups::alter(cluster, name, &offsets.collect())?.into_values().try_for_each(|altered| altered)?;
    }
    Ok(groups::set_retention(cluster, "monthly-report", Some(Retention::Minutes(150)))?)
}

/// Writes in waves.
fn write(cluster: &mut Cluster, mut producers: Vec<(&Topic, Producer)>) -> Result<(), Failure> {
    let (begun, mut written) = (Instant::now(), vec![0; producers.len()]);
    loop {
        cluster.pause(TICK)?;
        let seconds = begun.elapsed().as_secs_f64();
        for ((topic, producer), written) in producers.iter_mut().zip(&mut written) {
            let due = (topic.rate * (seconds + 1.5 * (seconds / 3.0).sin())) as i64;
            for number in std::mem::replace(written, due)..due {
                for one in topic.partitions() {
                    producer.send_to(
                        cluster,
                        Some(one.partition),
                        topic.record(topic.backlog() + number, 0),
                    )?;
                }
            }
            producer.flush(cluster)?;
        }
    }
}

/// A member that fetches all records, and needs time to process them.
fn read(address: &Address, group: &str, topic: &Topic, speed: f64, stop: &Stop) -> Result<(), Failure> {
    let mut cluster = connect(address, &format!("{group}-1"), stop)?;
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new(group), &[topic.name.to_owned()])?;
    let (mut done, mut fetched): (BTreeMap<TopicPartition, f64>, BTreeMap<TopicPartition, Offset>) =
        Default::default();
    let mut last = Instant::now();
    loop {
        match member.poll(&mut cluster, TICK)? {
            GroupEvent::Assigned(positions) => {
                done = positions.iter().map(|(one, offset)| (one.clone(), offset.0 as f64)).collect();
                fetched = positions;
            }
            GroupEvent::Records(polled) => {
                fetched.extend(polled.fetched.iter().map(|one| (one.partition().clone(), one.next_offset())));
            }
            _ => continue,
        }
        if last.elapsed() >= 4 * TICK {
            let step =
                topic.rate * speed * std::mem::replace(&mut last, Instant::now()).elapsed().as_secs_f64();
            done.iter_mut().for_each(|(one, done)| *done = (*done + step).min(fetched[one].0 as f64));
            // A member that was fenced joins again at its next poll.
            member.commit(
                &mut cluster,
                &done.iter().map(|(one, done)| (one.clone(), at(*done as i64, ""))).collect(),
            )?;
        }
    }
}

/// Somebody deletes a group, and its consumer starts again at the end.
fn skip(address: &Address, stop: &Stop) -> Result<(), Failure> {
    let (begun, mut cluster) = (Instant::now(), connect(address, "cleanup-job", stop)?);
    clock::pause_until(begun + DELETION, stop);
    groups::delete(&mut cluster, &["invoices"])?.into_values().try_for_each(|deleted| deleted)?;
    clock::pause_until(begun + RESTART, stop);
    let options = GroupOptions { reset: ResetPolicy::Latest, ..GroupOptions::new("invoices") };
    let mut member = GroupMember::new(&mut cluster, options, &[ORDERS.name.to_owned()])?;
    loop {
        if let GroupEvent::Assigned(positions) = member.poll(&mut cluster, TICK)? {
            member.commit(
                &mut cluster,
                &positions.into_iter().map(|(one, offset)| (one, at(offset.0, ""))).collect(),
            )?;
            return Ok(member.leave(&mut cluster)?);
        }
    }
}
