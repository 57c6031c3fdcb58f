//! Applications of the Kinesis Client Library (KCL), versions 2 and 3.
//!
//! A reader is a table of leases in DynamoDB, and a lane is a shard. Kinesis keeps no positions and tells no
//! end, so lag and losses come from reading the first record after each checkpoint.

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
    Activity, Adapter, Address, Cause, Due, Effort, Listing, Native, Plan, Problem, Reader, Step, Target,
};
use serde::{Deserialize, Serialize};

use self::activity::LeaseCounters;
use self::api::{Aws, CALLS_AT_ONCE, Service, UNANSWERED_MAX};
use self::checkpoint::Boundary;
use self::lanes::{LaneState, Streams};
use self::probe::Probe;
use self::stream::{Cursor, Stream};
use self::table::Lease;
use crate::{Context, Moves, System, Workers};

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

/// A look costs the application capacity of its table and its shards, so a routine look is reused for this
/// long.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The most reads of one shard in a routine look, and in any other look. Only a time without records needs
/// more than one read.
const ROUTINE_READS_MAX: u32 = 2;
const THOROUGH_READS_MAX: u32 = 20;
/// KCL's default for `failoverTimeMillis`, and the largest value of the option `failover`. A move may wait
/// for that long.
const FAILOVER_SECONDS: u64 = 10;
const FAILOVER_SECONDS_MAX: u64 = 3600;
/// The time between two scans while a move watches the counters.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// KCL's own fields of a reader.
#[derive(Serialize, Deserialize)]
struct TableFacts {
    /// Whether the table has deletion protection or point-in-time recovery. Only a thorough look asks.
    is_protected: Option<bool>,
}

/// What the last look has learned about a table. The next look compares with it, and a move plans from it.
#[derive(Default)]
struct TableState {
    counters: Option<LeaseCounters>,
    lanes: Vec<LaneState>,
}

/// A table whose leases and streams are read, but not yet its shards.
struct ScannedTable<'a> {
    name: &'a str,
    state: &'a mut TableState,
    activity: Activity,
    lanes: Vec<LaneState>,
}

struct Kcl {
    address: Address,
    context: Context,
    service: Arc<dyn Service>,
    workers: Arc<Workers>,
    failover: Duration,
    /// For each table of the region, whether it is a table of leases.
    has_leases: BTreeMap<String, bool>,
    tables: BTreeMap<String, TableState>,
    /// The time and the result of the last look, for reuse.
    last_look: Option<(Instant, Listing)>,
}

fn parse_failover_seconds(text: &str) -> Result<u64, Problem> {
    match text.parse() {
        Ok(seconds @ 1..=FAILOVER_SECONDS_MAX) => Ok(seconds),
        _ => Err(Problem::invalid(format!(
            "invalid failover {text:?}: expected seconds, from 1 to {FAILOVER_SECONDS_MAX}"
        ))),
    }
}

impl Kcl {
    fn new(address: &Address, context: &Context, service: Arc<dyn Service>) -> Result<Self, Problem> {
        if address.path.is_empty() && address.option("stream").is_some() {
            return Err(Problem::invalid(
                "a stream belongs to one table; write kcl://REGION/TABLE?stream=NAME",
            ));
        }
        let failover_seconds = match context.value(address, "failover", None) {
            Some(text) => parse_failover_seconds(text)?,
            None => FAILOVER_SECONDS,
        };
        Ok(Self {
            address: address.clone(),
            context: context.clone(),
            service,
            workers: context.workers(address, CALLS_AT_ONCE),
            failover: Duration::from_secs(failover_seconds),
            has_leases: BTreeMap::new(),
            tables: BTreeMap::new(),
            last_look: None,
        })
    }

    /// Returns the names of the region's tables of leases. No call of AWS lists applications, so it checks
    /// the key of each new table.
    fn find_lease_tables(&mut self, missing: &mut Vec<Problem>) -> Result<Vec<String>, Problem> {
        let service = &*self.service;
        let known = std::mem::take(&mut self.has_leases);
        let names = table::list_names(service)?;
        let results = self.workers.ask_each(&names, UNANSWERED_MAX, |name| match known.get(name) {
            Some(has_leases) => Ok(*has_leases),
            None => table::has_leases(service, name),
        });

        for (name, result) in names.into_iter().zip(results) {
            match result {
                Ok(has_leases) => {
                    self.has_leases.insert(name, has_leases);
                }
                // The table was deleted after it was listed.
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => missing.push(problem.about(name)),
            }
        }

        let lease_tables = self.has_leases.iter().filter(|(_, has_leases)| **has_leases);
        Ok(lease_tables.map(|(name, _)| name.clone()).collect())
    }

    /// Reads the leases of a table, and judges whether workers run.
    /// A move must know that, so before a move it scans until a counter moves or the failover time has
    /// passed.
    fn scan(
        &self,
        name: &str,
        state: &mut TableState,
        effort: Effort,
    ) -> Result<(Vec<Lease>, Activity), Problem> {
        loop {
            let begun = Instant::now();
            let leases = table::read_leases(&*self.service, name)?;
            let activity =
                activity::judge(&mut state.counters, &leases, begun..Instant::now(), self.failover);

            let must_wait = effort == Effort::BeforeMove && matches!(activity, Activity::Unknown(_));
            if !must_wait || self.context.stop.is_set() {
                return Ok((leases, activity));
            }
            std::thread::sleep(SCAN_INTERVAL);
        }
    }

    /// Reads the tables side by side, and each of their streams once.
    fn read_tables(
        &self,
        tables: &mut BTreeMap<String, TableState>,
        effort: Effort,
        listing: &mut Listing,
    ) -> Result<(), Problem> {
        let scans = self
            .workers
            .ask_each(tables.iter_mut(), UNANSWERED_MAX, |(name, state)| self.scan(name, state, effort));

        let is_whole_region = self.address.path.is_empty();
        let mut streams = Streams::new();
        let mut scanned = Vec::new();
        for ((name, state), scan) in tables.iter_mut().zip(scans) {
            match scan {
                Ok((leases, activity)) => {
                    let lanes = self.lanes_with_streams(name, leases, &mut streams, &mut listing.unseen);
                    scanned.push(ScannedTable { name, state, activity, lanes });
                }
                // In a whole region, one table may fail without the others, unless the service itself is
                // unreachable.
                Err(problem) if !is_whole_region || problem.cause == Cause::Unreachable => {
                    return Err(problem);
                }
                // The table was deleted after it was listed.
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => listing.missing.push(problem.about(name)),
            }
        }

        for (reader, unseen) in self.workers.map(scanned, |table| self.read_shards(table, effort)) {
            listing.readers.push(reader);
            listing.unseen.extend(unseen);
        }
        Ok(())
    }

    /// Turns the leases of a table into lanes, and reads their streams. `unseen` gets the reasons for the
    /// facts that stay unknown.
    fn lanes_with_streams(
        &self,
        name: &str,
        leases: Vec<Lease>,
        streams: &mut Streams,
        unseen: &mut Vec<Problem>,
    ) -> Vec<LaneState> {
        let region = self.address.hosts.to_ascii_lowercase();
        let mut lanes = lanes::from_leases(leases, &region, self.address.option("stream"));

        self.read_new_streams(&lanes, streams, unseen);
        // The address of a whole region cannot have a stream, so the advice is only for the address of a
        // table.
        if !self.address.path.is_empty() && lanes.iter().any(|lane| lane.stream_name.is_none()) {
            unseen.push(Problem::other(format!(
                "the table {name} does not name its stream; add ?stream=NAME to the address to see lag and losses"
            )));
        }
        lanes::attach_streams(&mut lanes, streams);
        lanes::add_shards_without_lease(&mut lanes);
        lanes
    }

    /// Probes the shards of a table. Returns its reader, and the reasons for the facts that stay unknown.
    fn read_shards(&self, table: ScannedTable<'_>, effort: Effort) -> (Reader, Vec<Problem>) {
        let ScannedTable { name, state, activity, mut lanes } = table;
        let mut unseen = Vec::new();
        if let Some(problem) = self.probe_lanes(&mut lanes, &state.lanes, effort) {
            unseen.push(problem);
        }

        let mut facts = TableFacts { is_protected: None };
        if effort == Effort::Thorough {
            if let Some(lane) = lanes.iter().find(|lane| lane.may_hide_near_loss()) {
                let message = format!(
                    "whether old records wait in {} of {name}, because {THOROUGH_READS_MAX} reads have found none; --for reads on",
                    lane.name
                );
                unseen.push(Problem { cause: Cause::Unfinished, message });
            }
            match table::is_protected(&*self.service, name) {
                Ok(is_protected) => facts.is_protected = Some(is_protected),
                Err(problem) => unseen.push(problem.about(name)),
            }
        }

        let now = self.context.now();
        let mut reader = Reader {
            address: self.address.with_path([name]),
            activity,
            lanes: lanes.iter().map(|lane| lane.to_lane(now)).collect(),
            native: Native::from_facts(&facts),
        };
        state.lanes = lanes;

        // Whether a lane is due depends on the lanes of its parents, so it can only be set once all lanes
        // exist.
        let are_due: Vec<bool> = reader.lanes.iter().map(|lane| rules::is_due(&reader, lane)).collect();
        for (lane, is_due) in reader.lanes.iter_mut().zip(are_due) {
            lane.due = if is_due { Due::Now } else { Due::Later };
        }
        (reader, unseen)
    }

    /// Reads the streams of these lanes that this look has not read yet.
    fn read_new_streams(&self, lanes: &[LaneState], streams: &mut Streams, unseen: &mut Vec<Problem>) {
        for lane in lanes {
            let Some(name) = &lane.stream_name else { continue };
            if streams.contains_key(name) {
                continue;
            }

            let stream = Stream::read(&*self.service, name).map(Arc::new);
            if let Err(problem) = &stream {
                unseen.push(problem.clone().about(format!("the stream {name}")));
            }
            streams.insert(name.clone(), stream);
        }
    }

    /// Looks for the first unread message of each lane. Returns the first reason why a shard could not be
    /// read.
    fn probe_lanes(&self, lanes: &mut [LaneState], earlier: &[LaneState], effort: Effort) -> Option<Problem> {
        let reads_max = if effort == Effort::Routine { ROUTINE_READS_MAX } else { THOROUGH_READS_MAX };
        let earlier: BTreeMap<&str, &LaneState> =
            earlier.iter().map(|lane| (lane.name.as_str(), lane)).collect();
        let results = self.workers.ask_each(lanes.iter(), UNANSWERED_MAX, |lane| {
            self.probe_lane(lane, earlier.get(lane.name.as_str()).copied(), reads_max)
        });

        let mut first_problem = None;
        for (lane, result) in lanes.iter_mut().zip(results) {
            match result {
                Ok(probe) => lane.probe = probe,
                Err(problem) => {
                    first_problem.get_or_insert_with(|| problem.about(format!("the lag of {}", lane.name)));
                }
            }
        }
        first_problem
    }

    /// Probes one lane, or returns `None` if it cannot be probed. `earlier` is the same lane at the last
    /// look.
    fn probe_lane(
        &self,
        lane: &LaneState,
        earlier: Option<&LaneState>,
        reads_max: u32,
    ) -> Result<Option<Probe>, Problem> {
        let Some(stream) = &lane.stream_name else { return Ok(None) };
        if !lane.can_be_probed() {
            return Ok(None);
        }

        // The last probe still applies only if neither the checkpoint nor the stream has changed.
        let earlier_probe = earlier
            .filter(|earlier| earlier.position() == lane.position() && earlier.source() == lane.source())
            .and_then(|earlier| earlier.probe.as_ref());
        let mut cursor = Cursor::new(&*self.service, stream, &lane.shard_id, reads_max);
        let checkpoint = Boundary::from_position(lane.position());
        probe::probe(&mut cursor, checkpoint.as_ref(), earlier_probe).map(Some)
    }

    /// Returns all lanes of the reader's table, as the last look saw them.
    fn last_lanes(&self, reader: &Reader) -> &[LaneState] {
        self.tables.get(reader.address.name()).map_or(&[], |state| &state.lanes)
    }
}

impl Adapter for Kcl {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        if let Some((time, listing)) = &self.last_look
            && effort == Effort::Routine
            && time.elapsed() < LOOK_INTERVAL
        {
            return Ok(listing.clone());
        }

        let mut listing = Listing::new(SYSTEM.name, &self.address, Vec::new());
        let names = if self.address.path.is_empty() {
            self.find_lease_tables(&mut listing.missing)?
        } else {
            self.address.path.clone()
        };

        let mut earlier_tables = std::mem::take(&mut self.tables);
        let mut tables = BTreeMap::new();
        for name in names {
            let state = earlier_tables.remove(&name).unwrap_or_default();
            tables.insert(name, state);
        }
        let read = self.read_tables(&mut tables, effort, &mut listing);
        self.tables = tables;
        read?;

        self.last_look = Some((Instant::now(), listing.clone()));
        Ok(listing)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let planner = plan::Planner {
            service: &*self.service,
            context: &self.context,
            workers: &self.workers,
            lanes: self.last_lanes(reader),
            now: self.context.now(),
        };
        planner.plan(reader, target)
    }

    fn apply(&mut self, reader: &Reader, _: &Target, plan: &Plan) -> Result<(), Problem> {
        // The next look must see the new checkpoints.
        self.last_look = None;

        let table = reader.address.name();
        let lanes: BTreeMap<&str, &LaneState> =
            self.last_lanes(reader).iter().map(|lane| (lane.name.as_str(), lane)).collect();
        let write = |step: &Step| {
            if self.context.stop.is_set() {
                return Err(Problem::other(format!("interrupted before {}", step.lane)));
            }
            let written = match lanes.get(step.lane.as_str()).map(|lane| (&lane.lease, lane.shard())) {
                Some((Some(lease), _)) => table::write_checkpoint(&*self.service, table, lease, &step.to),
                Some((None, Some(shard))) => {
                    table::create_lease(&*self.service, table, &step.lane, shard, &step.to)
                }
                Some((None, None)) | None => Err(Problem::other("its lease is gone")),
            };
            written.map_err(|problem| problem.about(&step.lane))
        };
        self.workers.change_each(plan.changes(), write).map(drop)
    }

    fn can_write_beside_others(&self, _: &Plan) -> bool {
        true
    }
}
