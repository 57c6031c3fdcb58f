//! Joins leases, shards and probes into lanes, and judges whether each checkpoint is still within the data.
//!
//! A loss is reported in only three cases: an earlier look saw the unread record before it expired; a whole
//! shard has expired before the application finished it; or the last processed record has expired, and the
//! next record expires within ten minutes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::Timestamp;
use milepost_positions::{
    Cause, Lane, Loss, Margin, Measure, Native, Position, PositionStatus, Problem, Start, Unit,
};
use serde::{Deserialize, Serialize};

use super::probe::{Next, Probe};
use super::stream::{self, Shard, Stream};
use super::table::Lease;

/// No stream has a shorter retention.
const RETENTION_MS_MIN: u64 = 24 * 3_600_000;
/// If the oldest record is this near to the end of its retention, Kinesis is deleting the records of its
/// shard.
const EXPIRING_MS: u64 = 10 * 60_000;

/// The streams of a look, by their names or ARNs.
pub(super) type Streams = BTreeMap<String, Result<Arc<Stream>, Problem>>;

/// KCL's own fields of a lane.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LaneFacts {
    pub(super) lease_owner: Option<String>,
    pub(super) lease_counter: Option<i64>,
    pub(super) pending_checkpoint: Option<String>,
    /// The lanes that KCL finishes before this lane.
    pub(super) parents: Vec<String>,
    pub(super) is_closed: bool,
    pub(super) next_sequence_number: Option<String>,
    /// Whether the record of the checkpoint has expired, without any sign of whether later records have too.
    pub(super) is_checkpoint_expired: bool,
}

/// All that a look has learned about one shard of an application.
#[derive(Clone, Debug)]
pub(super) struct LaneState {
    /// The key of the shard's lease.
    pub(super) name: String,
    pub(super) shard_id: String,
    /// The lease. `None` while the shard waits for its parents, or if KCL has missed the shard.
    pub(super) lease: Option<Lease>,
    /// The name or the ARN of the stream, if the key or the address has it.
    pub(super) stream_name: Option<String>,
    /// The stream, if it could be read.
    pub(super) stream: Option<Arc<Stream>>,
    /// Whether the key names a stream that does not exist.
    is_stream_gone: bool,
    /// What follows the checkpoint, if the shard could be read.
    pub(super) probe: Option<Probe>,
}

/// Returns a lane for each lease, still without its stream. `address_stream` is for the leases whose keys
/// name no stream.
pub(super) fn from_leases(leases: Vec<Lease>, region: &str, address_stream: Option<&str>) -> Vec<LaneState> {
    let mut lanes = Vec::new();
    for lease in leases {
        let (stream_name, shard_id) = match stream::split_multi_stream_key(&lease.key, region) {
            Some((arn, shard_id)) => (Some(arn), shard_id.to_owned()),
            None => (address_stream.map(str::to_owned), lease.key.clone()),
        };
        lanes.push(LaneState {
            name: lease.key.clone(),
            shard_id,
            lease: Some(lease),
            stream_name,
            stream: None,
            is_stream_gone: false,
            probe: None,
        });
    }
    lanes
}

/// Gives each lane its stream, if that could be read.
pub(super) fn attach_streams(lanes: &mut [LaneState], streams: &Streams) {
    for lane in lanes {
        match lane.stream_name.as_ref().and_then(|name| streams.get(name)) {
            Some(Ok(stream)) => lane.stream = Some(Arc::clone(stream)),
            Some(Err(problem)) => {
                // A missing stream that only the address names may be a typing error, and says nothing about
                // the lease.
                let is_named_by_key = !lane.key_prefix().is_empty();
                lane.is_stream_gone = problem.cause == Cause::NotFound && is_named_by_key;
            }
            None => {}
        }
    }
}

/// Adds a lane for each unfinished shard that has no lease, and sorts all lanes by name.
pub(super) fn add_shards_without_lease(lanes: &mut Vec<LaneState>) {
    let mut by_stream: BTreeMap<&str, Vec<&LaneState>> = BTreeMap::new();
    for lane in lanes.iter() {
        by_stream.entry(lane.key_prefix()).or_default().push(lane);
    }

    let added: Vec<LaneState> = by_stream.values().flat_map(|leased| shards_without_lease(leased)).collect();
    lanes.extend(added);
    lanes.sort_by(|left, right| left.name.cmp(&right.name));
}

/// Takes the lanes of one stream that have leases, and returns lanes for the other shards that KCL has yet to
/// read.
fn shards_without_lease(leased: &[&LaneState]) -> Vec<LaneState> {
    let Some(&sibling) = leased.first() else { return Vec::new() };
    let Some(stream) = &sibling.stream else { return Vec::new() };

    let leased_ids: BTreeSet<&str> = leased.iter().map(|lane| lane.shard_id.as_str()).collect();
    // KCL deletes the leases of finished shards, so an ancestor of a leased shard needs no lease.
    let ancestor_ids = stream.ancestors(leased_ids.iter().copied());

    let mut lanes = Vec::new();
    for id in stream.shards.keys() {
        if !leased_ids.contains(id.as_str()) && !ancestor_ids.contains(id.as_str()) {
            let name = format!("{}{id}", sibling.key_prefix());
            lanes.push(LaneState { name, shard_id: id.clone(), lease: None, ..sibling.clone() });
        }
    }
    lanes
}

impl LaneState {
    /// Returns what the keys of this stream's leases have before the shard's id. It is empty for an
    /// application with one stream.
    pub(super) fn key_prefix(&self) -> &str {
        self.name.strip_suffix(&self.shard_id).unwrap_or_default()
    }

    pub(super) fn position(&self) -> &Position {
        self.lease.as_ref().map_or(&Position::Never, |lease| &lease.position)
    }

    pub(super) fn shard(&self) -> Option<&Shard> {
        self.stream.as_ref()?.shards.get(&self.shard_id)
    }

    /// Whether the lease was made for a shard with another range of keys, and so for another stream.
    pub(super) fn has_other_hash_keys(&self) -> bool {
        let Some(Lease { hash_keys: Some(leased), .. }) = &self.lease else { return false };
        self.shard().and_then(|shard| shard.hash_keys.as_ref()).is_some_and(|keys| keys != leased)
    }

    /// Returns the time before which records have expired, or `None` if the stream is younger.
    pub(super) fn expired_until(&self, now: Timestamp) -> Option<Timestamp> {
        let stream = self.stream.as_ref()?;
        let until = now.plus_ms(-i64::try_from(stream.retention_ms).ok()?);
        if stream.created < until { Some(until) } else { None }
    }

    /// Returns what tells the stream from an earlier stream of the same name.
    pub(super) fn source(&self) -> Option<String> {
        self.stream.as_ref().map(|stream| format!("{}@{}", stream.arn, stream.created.0))
    }

    /// Whether the shard exists, and it is known where KCL goes on in it.
    pub(super) fn can_be_probed(&self) -> bool {
        self.shard().is_some()
            && matches!(
                self.position(),
                Position::At(_) | Position::Never | Position::Policy(Start::Earliest, _)
            )
    }

    /// Whether the reads ran out so far before the end of the shard that an unread record may have used half
    /// of its retention. A younger record is not near a loss.
    pub(super) fn may_hide_near_loss(&self) -> bool {
        let Some(stream) = &self.stream else { return false };
        let Some(Probe { next: Next::NotReached(behind_ms), .. }) = &self.probe else { return false };
        *behind_ms > stream.retention_ms / 2
    }

    /// Judges whether KCL can go on at the checkpoint without a loss.
    ///
    /// Kinesis does not report which records have expired, so a loss is reported only on evidence.
    pub(super) fn status(&self, now: Timestamp) -> PositionStatus {
        // A finished shard has nothing left to lose.
        if *self.position() == Position::Finished {
            return PositionStatus::Within;
        }
        let Some(stream) = &self.stream else {
            return if self.is_stream_gone { PositionStatus::Gone } else { PositionStatus::Unchecked };
        };
        if self.shard().is_none() {
            // The ids of shards only grow. A stream with a higher id once had this shard, which then expired
            // before KCL finished it.
            let has_expired =
                stream.shards.keys().next_back().is_some_and(|highest| *highest > self.shard_id);
            return if has_expired { PositionStatus::BelowStart(None) } else { PositionStatus::Gone };
        }

        let Some(probe) = &self.probe else { return PositionStatus::Unchecked };
        if let Next::Refused(reason) = &probe.next {
            return PositionStatus::Invalid(reason.clone());
        }
        // Without a place, KCL starts at the oldest record, whichever that is.
        if self.position().place().is_none() {
            return PositionStatus::Within;
        }
        if probe.has_lost {
            return PositionStatus::BelowStart(None);
        }

        match probe.had_checkpoint {
            // Records expire in order, so all records after an existing record exist too.
            Some(true) => return PositionStatus::Within,
            Some(false) if age_ms(stream.created, now) < RETENTION_MS_MIN => {
                return PositionStatus::Invalid(
                    "the shard has no such record, and the stream is too young to have deleted one"
                        .to_owned(),
                );
            }
            Some(false) | None => {}
        }

        // The record of the checkpoint is gone, which is normal in a quiet shard.
        // But if the next record is about to expire too, retention has caught up with the application.
        if let Next::Message(_, arrival) = &probe.next
            && age_ms(*arrival, now) + EXPIRING_MS >= stream.retention_ms
        {
            return PositionStatus::BelowStart(None);
        }
        PositionStatus::Unchecked
    }

    /// Returns the lane in the shared model. Its lag is the age of the first unread message.
    pub(super) fn to_lane(&self, now: Timestamp) -> Lane {
        let mut lane = Lane {
            source: self.source(),
            standing: self.status(now),
            ..Lane::new(&self.name, self.position().clone())
        };

        let mut facts = LaneFacts::default();
        if let Some(lease) = &self.lease {
            facts.lease_owner.clone_from(&lease.owner);
            facts.lease_counter = Some(lease.counter);
            facts.pending_checkpoint.clone_from(&lease.pending);
        }
        if let Some(shard) = self.shard() {
            facts.parents = shard.parents.iter().map(|id| format!("{}{id}", self.key_prefix())).collect();
            facts.is_closed = shard.is_closed;
        }

        // What follows a checkpoint from another stream is no lag.
        if !matches!(lane.standing, PositionStatus::Invalid(_))
            && let Some(probe) = &self.probe
            && let Some(stream) = &self.stream
        {
            facts.is_checkpoint_expired =
                lane.standing == PositionStatus::Unchecked && probe.had_checkpoint == Some(false);
            match &probe.next {
                Next::Message(boundary, arrival) => {
                    // A lag of 0 means that nothing waits, so the age is at least 1, even if this machine's
                    // clock is behind.
                    let age = age_ms(*arrival, now).max(1);
                    let limit = stream.retention_ms;
                    let left = Measure::exact(limit.saturating_sub(age), Unit::Milliseconds);
                    lane.lag = vec![Measure::exact(age, Unit::Milliseconds)];
                    lane.margins =
                        vec![Margin { loses: Loss::Records, left, limit, setting: "RetentionPeriodHours" }];
                    facts.next_sequence_number = Some(boundary.sequence.clone());
                }
                Next::Nothing => lane.lag = vec![Measure::exact(0, Unit::Milliseconds)],
                Next::NotReached(behind_ms) => {
                    lane.lag = vec![Measure::at_most(*behind_ms, Unit::Milliseconds)];
                    lane.has_unknown_margin = true;
                }
                Next::Refused(_) => {}
            }
        }

        lane.native = Native::from_facts(&facts);
        lane
    }
}

/// Returns the time since `then`, or 0 if `then` is in the future.
fn age_ms(then: Timestamp, now: Timestamp) -> u64 {
    u64::try_from(now.0.saturating_sub(then.0)).unwrap_or(0)
}
