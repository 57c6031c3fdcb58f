//! What a loaded history claims about records, once it knows our own operations and the present offsets.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_history::{Evidence, Query, Skip, Timelines, merge};
use milepost_kafka_admin::log_reader::LedgerRead;
use milepost_kafka_admin::{GroupFacts, gather};
use milepost_model::Timestamp;

use super::local::{self, AddsOperations};
use super::{Found, losses};
use crate::{Error, Session};

impl Found {
    /// The skips that nobody has confirmed or acknowledged. This fails if the log of operations cannot be
    /// read, and there are skips that it might confirm.
    pub(crate) fn unconfirmed_skips(&self, now: Timestamp) -> Result<Vec<Skip<'_>>, Error> {
        let skips = self.history.unconfirmed_skips(now);
        match &self.operations_error {
            Some(error) if !skips.is_empty() => Err(Error::Failed(error.clone())),
            _ => Ok(skips),
        }
    }

    /// Takes the events of these groups, or of all, in place of a recorded history: those of a reading of
    /// `__consumer_offsets`, and those that this machine has kept.
    pub(crate) fn take_events_of_log(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        read: &LedgerRead,
        groups: Option<&BTreeSet<String>>,
    ) -> Result<(), Error> {
        self.merge_events_of_log(session, cluster, read, groups)?;
        losses::compare(session, cluster, &mut self.history)
    }

    /// The same, but does not compare the history with the present logs.
    pub(super) fn merge_events_of_log(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        read: &LedgerRead,
        groups: Option<&BTreeSet<String>>,
    ) -> Result<(), Error> {
        let metadata = cluster.metadata(Some(&[]))?;
        let is_cut_short = read.unfinished > 0 || read.failed > 0;
        let mut sources = Vec::new();
        if is_cut_short || !read.whole.is_empty() {
            let query = Query { groups: groups.cloned(), ..Query::default() };
            sources.push(read.evidence(query, Evidence::PRESENT));
        }

        let mut memory = local::recall(session, cluster, groups)?;
        local::keep_permitted(session, cluster, &mut memory, &self.permitted_groups)?;
        // The unread part of the log may show what polls have only guessed, or the undo of an earlier event.
        let earlier_log = memory.earlier_log(|group| !is_cut_short || read.has_events_of(group));
        let polls = if is_cut_short { memory.polls().without_events() } else { memory.polls() };
        let remembered = [earlier_log, polls];
        let adds = AddsOperations::beside(&remembered);
        sources.extend(remembered);

        let operations =
            self.read_operations(session, metadata.cluster_id.as_deref(), groups, &sources, &adds);
        let mut history = merge(sources, operations);
        // The chunks have the time of the reading, and not that of a recording.
        history.oldest = None;
        // Acknowledgements are stored in a folder even if nothing is recorded, so they stay.
        history.acknowledgements = std::mem::take(&mut self.history.acknowledgements);
        self.history = history;
        Ok(())
    }

    /// The timelines of a group up to its present offsets.
    pub(crate) fn timelines(&self, group: &GroupFacts) -> Timelines<'_> {
        let mut timelines = self.history.timelines(&group.group);
        for (partition, committed) in gather::committed(group) {
            if let Some(timeline) = timelines.get_mut(&partition) {
                timeline.read_to(committed.offset);
            }
        }
        timelines
    }
}
