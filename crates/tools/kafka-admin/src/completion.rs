//! Completes plans with what only the logs know: the leader epochs of the new offsets, and the times of the
//! first and the last record that each move replays or skips.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::stamps::{self, Stamp};
use milepost_client::{ClientError, Cluster, TopicPartition, epochs};
use milepost_model::{LeaderEpoch, Offset};

use crate::collect::LOOKUPS_BESIDE_MAX;
use crate::commit_metadata;
use crate::plan::{OffsetPlan, SpanEnd, Unchanged};

type Stamps = BTreeMap<(TopicPartition, Offset), Stamp>;

/// What the logs have said about the moves of some plans.
#[derive(Debug, Default)]
pub struct Completion {
    epochs: BTreeMap<(TopicPartition, Offset), LeaderEpoch>,
    stamps: Stamps,
}

impl Completion {
    /// Asks for all plans together. A lookup that fails for a single partition only leaves its value unset.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn ask(cluster: &mut Cluster, plans: &[&OffsetPlan]) -> Result<Self, ClientError> {
        // Like a consumer, we commit each offset with the leader epoch of the record before it.
        let without_epoch: BTreeMap<_, _> = plans.iter().flat_map(|plan| plan.without_epoch()).collect();
        if without_epoch.len() > LOOKUPS_BESIDE_MAX {
            let epochs = epochs::before(cluster, &without_epoch)?;
            return Ok(Self { epochs, stamps: stamps_of_spans(cluster, plans)? });
        }
        thread::scope(|scope| {
            let stamps = cluster.spawn(scope, |cluster| stamps_of_spans(cluster, plans));
            let epochs = epochs::before(cluster, &without_epoch)?;
            Ok(Self { epochs, stamps: stamps.join()? })
        })
    }

    /// Prepares one of the plans to be shown and written.
    pub fn apply(&self, plan: &mut OffsetPlan) {
        // `milepost-consumer` lists in its metadata the records after the offset that it has finished, and
        // does not process them again. A change promises the user all records from the new offset on, so that
        // list is removed. Every plan passes through here.
        for planned in &mut plan.moves {
            // A renewal commits an offset again exactly as it is.
            let is_renewal = plan.unchanged == Unchanged::Renewed
                && planned.old.as_ref().is_some_and(|old| old.offset == planned.new.offset);
            if !is_renewal {
                planned.new.metadata = commit_metadata::writable(&planned.new.metadata).to_owned();
            }
        }

        // A plan may ask to keep the finished records. Its moves forward then get a new list, of those from
        // the new offset on.
        plan.carry_finished();
        plan.set_epochs(&self.epochs);
        plan.set_spans(&self.stamps);
    }

    /// The first record at or after each offset that was looked up.
    #[must_use]
    pub fn stamps(&self) -> &Stamps {
        &self.stamps
    }
}

/// Completes some plans, as [`Completion::ask`] and [`Completion::apply`] do.
///
/// # Errors
/// If the cluster does not answer.
pub fn complete(cluster: &mut Cluster, plans: &mut [&mut OffsetPlan]) -> Result<(), ClientError> {
    let completion = Completion::ask(cluster, &Vec::from_iter(plans.iter().map(|plan| &**plan)))?;
    for plan in plans {
        completion.apply(plan);
    }
    Ok(())
}

/// The two ends of a span are usually far apart, so neither waits for what the other's Fetch covers.
fn stamps_of_spans(cluster: &mut Cluster, plans: &[&OffsetPlan]) -> Result<Stamps, ClientError> {
    thread::scope(|scope| {
        let lasts = cluster.spawn(scope, |cluster| span_stamps(cluster, plans, SpanEnd::To));
        let mut stamps = span_stamps(cluster, plans, SpanEnd::From)?;
        stamps.extend(lasts.join()?);
        Ok(stamps)
    })
}

fn span_stamps(cluster: &mut Cluster, plans: &[&OffsetPlan], end: SpanEnd) -> Result<Stamps, ClientError> {
    let mut offsets: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
    for planned in plans.iter().flat_map(|plan| &plan.moves) {
        if let Some(offset) = planned.span_end(end) {
            offsets.entry(planned.partition.clone()).or_default().insert(offset);
        }
    }
    stamps::first_at_each(cluster, offsets)
}
