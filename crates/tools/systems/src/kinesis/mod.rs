//! Applications of the Kinesis Client Library (KCL), versions 2 and 3.
//!
//! A reader is a table of leases in DynamoDB, and a lane is a shard. Kinesis keeps no positions and tells no end, so lag and losses come
//! from reading the first record after each checkpoint.

mod activity;
mod api;
mod checkpoint;
mod lanes;
mod plan;
mod probe;
mod rules;
mod search;
mod stream;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_positions::{
    Activity, Adapter, Address, Cause, Due, Effort, Listing, Native, Plan, Problem, Reader, Target,
};
use serde::{Deserialize, Serialize};

use self::activity::Counters;
use self::api::{Aws, Service, for_each};
use self::checkpoint::Boundary;
use self::lanes::{Streams, Track};
use self::stream::{Cursor, Stream};
use self::table::Lease;
use crate::{Context, Moves, System};

pub(crate) const SYSTEM: System = System {
    name: "kinesis",
    schemes: &["kcl"],
    path: &["TABLE"],
    has_user: false,
    options: &["stream", "endpoint", "profile", "failover", "ca"],
    settings: &[
        "endpoint",
        "profile",
        "failover",
        "ca",
        "access-key-id",
        "secret-access-key",
        "session-token",
    ],
    rules: rules::RULES,
    trouble: |_| None,
    moves: Moves::Reset(
        "`earliest`, `latest`, `-100`, a sequence number, `@-1h` for the records of an hour ago, or `position@-1h` for where it was then",
    ),
    open: |address, context| Ok(Box::new(Kcl::new(address, context, Arc::new(Aws::new(address, context)?))?)),
};

/// A look costs the application capacity of its table and its shards, so a routine one is reused for this long.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The reads of one shard in a routine look, and in another one. Only a time without records needs more than one.
const ROUTINE_READS_MAX: u32 = 2;
const THOROUGH_READS_MAX: u32 = 20;
/// KCL's default for `failoverTimeMillis`, and the longest that a move waits.
const FAILOVER_SECONDS: u64 = 10;
const FAILOVER_SECONDS_MAX: u64 = 3600;
/// The time between two scans while a move watches the counters.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The fields of a reader.
#[derive(Serialize, Deserialize)]
struct TableFacts {
    /// Whether it has deletion protection or point-in-time recovery. A routine look does not ask.
    is_protected: Option<bool>,
}

/// What the last look has left about a table.
#[derive(Default)]
struct Memory {
    counters: Option<Counters>,
    tracks: Vec<Track>,
}

struct Kcl {
    address: Address,
    context: Context,
    service: Arc<dyn Service>,
    failover: Duration,
    /// Whether each table of the region is one of KCL.
    has_leases: BTreeMap<String, bool>,
    tables: BTreeMap<String, Memory>,
    last: Option<(Instant, Listing)>,
}

impl Kcl {
    fn new(address: &Address, context: &Context, service: Arc<dyn Service>) -> Result<Self, Problem> {
        if address.path.is_empty() && address.option("stream").is_some() {
            return Err(Problem::invalid(
                "a stream belongs to one table; write kcl://REGION/TABLE?stream=NAME",
            ));
        }
        let seconds = context.value(address, "failover", None).map_or(Ok(FAILOVER_SECONDS), |text| {
            text.parse().ok().filter(|seconds| (1..=FAILOVER_SECONDS_MAX).contains(seconds)).ok_or_else(
                || {
                    Problem::invalid(format!(
                        "invalid failover {text:?}: expected seconds, from 1 to {FAILOVER_SECONDS_MAX}"
                    ))
                },
            )
        })?;
        Ok(Self {
            address: address.clone(),
            context: context.clone(),
            service,
            failover: Duration::from_secs(seconds),
            has_leases: BTreeMap::new(),
            tables: BTreeMap::new(),
            last: None,
        })
    }

    /// No call lists applications, so it looks for tables with the key of a lease.
    fn find_tables(&mut self, listing: &mut Listing) -> Result<Vec<String>, Problem> {
        let (service, known) = (&*self.service, std::mem::take(&mut self.has_leases));
        let names = table::names(service)?;
        let found = for_each(&names, |name| {
            known.get(name).map_or_else(|| table::has_leases(service, name), |has| Ok(*has))
        });
        for (name, found) in names.into_iter().zip(found) {
            match found {
                Ok(has_leases) => _ = self.has_leases.insert(name, has_leases),
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => listing.missing.push(problem.about(name)),
            }
        }
        Ok(self
            .has_leases
            .iter()
            .filter(|(_, has_leases)| **has_leases)
            .map(|(name, _)| name.clone())
            .collect())
    }

    /// Before a move, it scans until a counter moves or the failover time has passed.
    fn scan(
        &self,
        name: &str,
        memory: &mut Memory,
        effort: Effort,
    ) -> Result<(Vec<Lease>, Activity), Problem> {
        loop {
            let begun = Instant::now();
            let leases = table::leases(&*self.service, name)?;
            let activity =
                Counters::judge(&mut memory.counters, &leases, [begun, Instant::now()], self.failover);
            if effort != Effort::BeforeMove
                || !matches!(activity, Activity::Unknown(_))
                || self.context.stop.is_set()
            {
                return Ok((leases, activity));
            }
            std::thread::sleep(SCAN_INTERVAL);
        }
    }

    /// Reads one table. `unseen` gets the reasons for what stays unknown.
    fn reader(
        &self,
        name: &str,
        memory: &mut Memory,
        effort: Effort,
        streams: &mut Streams,
        unseen: &mut Vec<Problem>,
    ) -> Result<Reader, Problem> {
        let service = &*self.service;
        let (leases, activity) = self.scan(name, memory, effort)?;
        let mut tracks =
            lanes::tracks(leases, &self.address.hosts.to_ascii_lowercase(), self.address.option("stream"));
        for track in &tracks {
            let Some(stream) = track.stream_name.as_ref().filter(|stream| !streams.contains_key(*stream))
            else {
                continue;
            };
            let read = Stream::read(service, stream).map(Arc::new);
            unseen.extend(
                read.as_ref().err().map(|problem| problem.clone().about(format!("the stream {stream}"))),
            );
            streams.insert(stream.clone(), read);
        }
        if !self.address.path.is_empty() && tracks.iter().any(|track| track.stream_name.is_none()) {
            unseen.push(Problem::other(format!(
                "the table {name} does not name its stream; add ?stream=NAME to the address to see lag and losses"
            )));
        }
        lanes::complete(&mut tracks, streams);
        unseen.extend(self.probe(&mut tracks, &memory.tracks, effort));
        let is_protected = (effort == Effort::Thorough).then(|| table::is_protected(service, name));
        let is_protected =
            is_protected.and_then(|asked| asked.map_err(|problem| unseen.push(problem.about(name))).ok());
        let now = self.context.now();
        let lanes = tracks.iter().map(|track| track.lane(now)).collect();
        memory.tracks = tracks;
        let mut reader = Reader {
            address: self.address.with_path([name]),
            activity,
            lanes,
            native: Native::of(&TableFacts { is_protected }),
        };

        let is_due: Vec<bool> = reader.lanes.iter().map(|lane| rules::is_due(&reader, lane)).collect();
        for (lane, is_due) in reader.lanes.iter_mut().zip(is_due) {
            lane.due = if is_due { Due::Now } else { Due::Later };
        }
        Ok(reader)
    }

    /// Returns the first reason why a shard could not be read.
    fn probe(&self, tracks: &mut [Track], earlier: &[Track], effort: Effort) -> Option<Problem> {
        let reads_max = if effort == Effort::Routine { ROUTINE_READS_MAX } else { THOROUGH_READS_MAX };
        let earlier: BTreeMap<&str, &Track> =
            earlier.iter().map(|track| (track.name.as_str(), track)).collect();
        let probes = for_each(tracks, |track| {
            let Some(stream) = track.stream_name.as_ref().filter(|_| track.can_be_probed()) else {
                return Ok(None);
            };
            let same = earlier.get(track.name.as_str());
            let same =
                same.filter(|then| then.position() == track.position() && then.source() == track.source());
            let mut cursor = Cursor::new(&*self.service, stream, &track.shard_id, reads_max);
            let checkpoint = Boundary::of(track.position());
            probe::probe(&mut cursor, checkpoint.as_ref(), same.and_then(|then| then.probe.as_ref()))
                .map(Some)
        });
        let mut first = None;
        for (track, probe) in tracks.iter_mut().zip(probes) {
            match probe {
                Ok(probe) => track.probe = probe,
                Err(problem) => {
                    first = first.or_else(|| Some(problem.about(format!("the lag of {}", track.name))));
                }
            }
        }
        first
    }

    fn tracks(&self, reader: &Reader) -> &[Track] {
        self.tables.get(reader.address.name()).map_or(&[], |memory| &memory.tracks)
    }
}

impl Adapter for Kcl {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        if let Some((time, listing)) = &self.last
            && effort == Effort::Routine
            && time.elapsed() < LOOK_INTERVAL
        {
            return Ok(listing.clone());
        }
        let mut listing = Listing::new(SYSTEM.name, &self.address, Vec::new());
        let is_search = self.address.path.is_empty();
        let names = if is_search { self.find_tables(&mut listing)? } else { self.address.path.clone() };
        let (mut earlier, mut streams) = (std::mem::take(&mut self.tables), Streams::new());
        for name in names {
            let mut memory = earlier.remove(&name).unwrap_or_default();
            let read = self.reader(&name, &mut memory, effort, &mut streams, &mut listing.unseen);
            self.tables.insert(name.clone(), memory);
            match read {
                Ok(reader) => listing.readers.push(reader),
                Err(problem) if !is_search || problem.cause == Cause::Unreachable => return Err(problem),
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => listing.missing.push(problem.about(name)),
            }
        }
        self.last = Some((Instant::now(), listing.clone()));
        Ok(listing)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let (service, context) = (&*self.service, &self.context);
        plan::Planner { service, context, tracks: self.tracks(reader), now: context.now() }
            .plan(reader, target)
    }

    fn apply(&mut self, reader: &Reader, _: &Target, plan: &Plan) -> Result<(), Problem> {
        self.last = None;
        let leases = self.tracks(reader).iter().filter_map(|track| track.lease.as_ref());
        let leases: BTreeMap<&str, &Lease> = leases.map(|lease| (lease.key.as_str(), lease)).collect();
        for step in plan.changes() {
            if self.context.stop.is_set() {
                return Err(Problem::other(format!("interrupted before {}", step.lane)));
            }
            let lease = leases.get(step.lane.as_str()).ok_or_else(|| Problem::other("its lease is gone"));
            let written =
                lease.and_then(|lease| table::write(&*self.service, reader.address.name(), lease, &step.to));
            written.map_err(|problem| problem.about(&step.lane))?;
        }
        Ok(())
    }
}
