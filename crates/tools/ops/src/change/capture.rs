//! Saves the offsets of Kafka's groups before a change.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::Cluster;
use milepost_kafka_admin::snapshot::{self, Capturing, Header, NO_TOPIC, Scope};
use milepost_kafka_admin::{GroupFacts, Reason, RecordTimes, collect, gather, shown_name};

use super::steps::Capture;
use crate::{Error, Session};

/// The groups of a change just before its write. Both the second check and the snapshot rest on them.
pub(super) struct Present {
    pub(super) groups: Vec<GroupFacts>,
    /// What is saved of each group.
    scopes: Vec<Scope>,
    times: RecordTimes,
}

/// What a plan knows already, which spares round trips if the groups have not moved since.
pub(super) struct Earlier<'a> {
    pub(super) groups: &'a BTreeMap<String, GroupFacts>,
    /// `None` if no snapshot will be taken.
    pub(super) times: Option<RecordTimes>,
    /// Further topics that the rest of the change looks at.
    pub(super) topics: &'a [&'a str],
}

impl Present {
    /// Asks for the groups, their logs and their next records together.
    pub(super) fn read(
        cluster: &mut Cluster,
        parts: Vec<(&str, Scope)>,
        earlier: Earlier<'_>,
    ) -> Result<Self, Error> {
        let (names, scopes): (Vec<&str>, Vec<Scope>) = parts.into_iter().unzip();
        let mut known = Vec::new();
        let mut saved = Vec::new();
        let mut topics: BTreeSet<&str> = earlier.topics.iter().copied().collect();
        for (name, scope) in names.iter().zip(&scopes) {
            match scope {
                Scope::Everything => _ = topics.insert(NO_TOPIC),
                Scope::Partitions(partitions) => {
                    topics.extend(partitions.iter().map(|partition| &*partition.topic));
                }
            }
            let Some(group) = earlier.groups.get(*name) else { continue };
            known.push(group);
            let mut in_scope = group.clone();
            in_scope.partitions.retain(|facts| scope.takes(&facts.partition));
            saved.push(in_scope);
        }

        // The snapshot looks up whatever is still missing.
        let partitions: BTreeSet<_> =
            saved.iter().flat_map(|group| &group.partitions).map(|facts| &facts.partition).collect();
        if partitions.len() > collect::LOOKUPS_BESIDE_MAX {
            saved.clear();
        }

        let (groups, times) = thread::scope(|scope| {
            let times = cluster.spawn(scope, |cluster| {
                let Some(mut times) = earlier.times else { return Ok(RecordTimes::new(true)) };
                times.add_to(cluster, &mut saved, cluster.clock().now()).map(|()| times)
            });
            let groups = collect::again(cluster, &names, &known, &Vec::from_iter(topics))?;
            Ok::<_, Error>((groups, times.join()?))
        })?;
        Ok(Self { groups, scopes, times })
    }

    /// Puts the offsets into one snapshot. It fails if any of them could not be read.
    pub(super) fn capture(
        mut self,
        session: &Session,
        cluster: &mut Cluster,
        header: Header,
    ) -> Result<Capture, Error> {
        let mut capturing = Capturing::new(header);
        let unreadable =
            self.groups.iter().zip(&self.scopes).find(|(group, scope)| is_unreadable(group, scope));
        let unreadable = unreadable.map(|(group, _)| format!(" of {}", shown_name(&group.group)));
        capturing.add(cluster, self.groups.into_iter().zip(&self.scopes).collect(), Some(&mut self.times))?;

        let snapshot::Capture { snapshot, lacking, notes } = capturing.finish(cluster)?;
        if let Some(Reason { message, cause }) = lacking.into_iter().next() {
            let of_group = unreadable.unwrap_or_default();
            let message = format!("cannot save the committed offsets{of_group}: {message}");
            return Err(Reason { message, cause }.into());
        }
        for note in BTreeSet::from_iter(notes.into_iter().map(|note| note.message)) {
            session.note(&note);
        }
        Ok(Capture {
            snapshot,
            targets: Vec::new(),
            undo_flags: session.cluster_flags(),
            finish_flags: session.cluster_flags(),
            can_be_undone: true,
        })
    }
}

fn is_unreadable(group: &GroupFacts, scope: &Scope) -> bool {
    group.unknown.is_some() || gather::unknown(group, []).keys().any(|partition| scope.takes(partition))
}

/// Saves all offsets of a group that the plan has not gathered.
pub(super) fn whole_group(
    session: &Session,
    cluster: &mut Cluster,
    header: Header,
    group: &str,
) -> Result<Capture, Error> {
    let earlier = Earlier { groups: &BTreeMap::new(), times: None, topics: &[] };
    Present::read(cluster, vec![(group, Scope::Everything)], earlier)?.capture(session, cluster, header)
}
