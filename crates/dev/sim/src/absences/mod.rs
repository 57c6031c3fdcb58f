//! A run in which groups stop for weeks, their topic gets more partitions, and servers crash or take over.
//!
//! The consumers have `auto.offset.reset=latest`, so each offset that the server forgets, or does not commit
//! in a new partition, costs them records. They may miss only the records of a partition in which retention
//! has passed them (ADR 63).

mod requests;
mod server;

use crate::bugs::PlantedBug;
use crate::check::{Checked, Violation, promise};
use crate::rng::Rng;
use requests::Protocol;
use server::{DAY_MS, Server};

const GROUPS: usize = 4;
const ACTIONS: usize = 60;
const PARTITIONS_MAX: usize = 9;
const RECORD_RETENTION_DAYS: u64 = 30;
const PAUSE_DAYS_MAX: u64 = 12;
/// The pauses of a run end before any offset is 400 days old.
const PAUSED_DAYS_MAX: u64 = 150;
/// A crash comes within this many steps after a request for partitions.
const GROWING_STEPS_MAX: u64 = 30;
const ANSWER_STEPS_MAX: u64 = 5_000;

struct Group {
    name: String,
    protocol: Protocol,
    /// For each partition, the offset of the next record that the group must get. It has none before its
    /// first run, and in a partition that was added after its offsets may have expired.
    positions: Vec<Option<usize>>,
}

struct Run {
    dice: Rng,
    server: Server,
    /// The numbers of all records that each partition has ever had.
    logs: Vec<Vec<u64>>,
    records_sent: u64,
    groups: Vec<Group>,
    paused_days: u64,
    events: Vec<String>,
}

/// Plays one seed with absent groups, with a bug planted if one is given.
///
/// # Errors
/// The first broken promise.
pub fn run_absences(seed: u64, bug: Option<PlantedBug>) -> Result<(), Violation> {
    let mut dice = Rng::new(seed, "absences");
    let mut groups = Vec::new();
    for number in 0..GROUPS {
        let protocol = dice.pick(&[Protocol::Classic, Protocol::Consumer]);
        groups.push(Group { name: format!("group-{number}"), protocol, positions: vec![None] });
    }
    let server = Server::new(seed, bug)?;
    let mut run = Run {
        dice,
        server,
        logs: vec![Vec::new()],
        records_sent: 0,
        groups,
        paused_days: 0,
        events: Vec::new(),
    };
    run.play().map_err(|violation| Violation { events: run.events, ..violation })
}

fn index_of(partition: usize) -> i32 {
    i32::try_from(partition).expect("there are few partitions")
}

fn offset_of(position: usize) -> i64 {
    i64::try_from(position).expect("the logs are short")
}

impl Run {
    fn play(&mut self) -> Checked {
        self.server.replace()?;
        self.server.create_topic(RECORD_RETENTION_DAYS * DAY_MS)?;
        for _ in 0..ACTIONS {
            let group = self.dice.index(GROUPS);
            let partition = self.dice.index(self.logs.len());
            match self.dice.below(10) {
                0 => self.replace_server()?,
                1 if self.logs.len() < PARTITIONS_MAX => self.grow()?,
                2..=3 if self.paused_days < PAUSED_DAYS_MAX => self.pause()?,
                4..=5 => self.consume(group)?,
                _ => self.produce(partition)?,
            }
        }
        for group in 0..GROUPS {
            self.consume(group)?;
        }
        self.check_that_groups_go_away()
    }

    fn replace_server(&mut self) -> Checked {
        self.events.push("the server is replaced".to_owned());
        self.server.replace()
    }

    fn pause(&mut self) -> Checked {
        let days = 1 + self.dice.below(PAUSE_DAYS_MAX);
        self.events.push(format!("{days} days pass"));
        self.paused_days += days;
        self.server.pass_days(days)
    }

    fn produce(&mut self, partition: usize) -> Checked {
        self.records_sent += 1;
        self.events.push(format!("record {} goes to partition {partition}", self.records_sent));
        self.logs[partition].push(self.records_sent);
        self.server.produce(index_of(partition), self.records_sent)
    }

    /// Asks for more partitions, perhaps of a server that has just started, and perhaps kills it meanwhile.
    fn grow(&mut self) -> Checked {
        if self.dice.chance(3) {
            self.replace_server()?;
        }
        let asked = self.logs.len() + 1 + self.dice.index(2);
        self.events.push(format!("a client asks for {asked} partitions"));
        self.server.begin_to_grow(index_of(asked))?;
        if self.dice.chance(2) {
            self.server.work(self.dice.below(GROWING_STEPS_MAX))?;
            self.replace_server()?;
        } else {
            promise!(
                self.server.work(ANSWER_STEPS_MAX)?.is_some(),
                "the request for partitions is not answered"
            );
        }

        let count = self.server.partition_count()?;
        self.events.push(format!("the topic has {count} partitions"));
        for group in 0..GROUPS {
            let mut is_kept = false;
            for partition in 0..self.logs.len() {
                is_kept |= self.position_within_log(group, partition)?.is_some();
            }
            self.groups[group].positions.resize(count, if is_kept { Some(0) } else { None });
        }
        self.logs.resize(count, Vec::new());
        Ok(())
    }

    /// The position of a group, unless retention has passed it.
    fn position_within_log(&mut self, group: usize, partition: usize) -> Checked<Option<usize>> {
        let start = self.server.log_start(index_of(partition))?;
        Ok(self.groups[group].positions[partition].filter(|position| offset_of(*position) >= start))
    }

    /// A consumer reads from the committed offsets, then runs until it has committed the ends of all logs.
    fn consume(&mut self, group: usize) -> Checked {
        let (name, protocol) = (self.groups[group].name.clone(), self.groups[group].protocol);
        self.events.push(format!("{name} ({protocol:?}) runs"));
        for partition in 0..self.logs.len() {
            let committed = self.server.committed(&name, index_of(partition))?;
            let got = if committed < 0 {
                Vec::new()
            } else {
                self.server.read_from(index_of(partition), committed)?
            };
            if let Some(position) = self.position_within_log(group, partition)? {
                let due = &self.logs[partition][position..];
                promise!(got == due, "{name} gets {got:?} of partition {partition} instead of {due:?}");
            }
        }

        let ends: Vec<i64> = self.logs.iter().map(|log| offset_of(log.len())).collect();
        let member = self.server.join(&name, protocol)?;
        self.server.commit_and_leave(&member, &ends)?;
        self.groups[group].positions = self.logs.iter().map(|log| Some(log.len())).collect();
        Ok(())
    }

    /// Once retention has passed them in every partition, the groups must be gone.
    fn check_that_groups_go_away(&mut self) -> Checked {
        for partition in 0..self.logs.len() {
            self.produce(partition)?;
        }
        self.server.pass_days(RECORD_RETENTION_DAYS + 5)?;
        let count = self.server.group_count()?;
        promise!(count == 0, "{count} abandoned groups are left");
        Ok(())
    }
}
