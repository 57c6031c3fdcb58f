//! Carries out plans and reads the results back. A change counts as done only if the cluster shows it.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::{self, Committed, Pending};
use milepost_client::guest::Committer;
use milepost_client::{ClientError, Cluster, PerPartition, TopicPartition, epochs, stamps};

use crate::commit_metadata;
use crate::plan::{Deletion, OffsetPlan, SpanEnd, Unchanged, share};
use crate::reason::Reason;

/// How long to look for the results of a change after a stop.
const FINISH: Duration = Duration::from_secs(5);

/// The outcome for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The partition.
    pub partition: TopicPartition,
    /// Written and verified, or why not.
    pub result: Result<(), Reason>,
    /// Whether the cluster refused the change, so the old offset is certainly still there.
    pub is_refused: bool,
}

/// Looks up what a plan lacks: leader epochs of its offsets, and the times of the records in between. Every plan passes
/// through here, so it also removes the metadata that no change may write.
///
/// # Errors
/// If the cluster does not answer. What is not known of a single partition stays open.
pub fn complete(cluster: &mut Cluster, plan: &mut OffsetPlan) -> Result<(), ClientError> {
    for one in &mut plan.moves {
        let is_renewal = plan.unchanged == Unchanged::Renewed
            && one.old.as_ref().is_some_and(|old| old.offset == one.new.offset);
        if !is_renewal {
            one.new.metadata = commit_metadata::writable(&one.new.metadata).to_owned();
        }
    }
    plan.carry_finished();
    let lacking = plan.without_epoch();
    if !lacking.is_empty() {
        let found = epochs::before(cluster, &lacking)?;
        plan.set_epochs(&found);
    }
    for end in [SpanEnd::From, SpanEnd::To] {
        let places = plan.span_ends(end);
        if !places.is_empty() {
            let found = stamps::first_at(cluster, &places)?;
            let known = found.into_iter().filter_map(|(one, stamp)| Some((one, stamp.ok()?))).collect();
            plan.set_span(end, &known);
        }
    }
    Ok(())
}

/// The cluster's answer to a change.
#[derive(Clone, Debug)]
enum Reply {
    /// The change is done.
    Done,
    /// The cluster refused the change.
    Refused(Reason),
    /// There was no answer, for this reason; the change may be done or not.
    Missing(Reason),
}

impl Reply {
    fn of(result: Result<(), ClientError>) -> Self {
        match result {
            Ok(()) => Self::Done,
            Err(error) if error.is_connection() => Self::Missing(in_words(&error)),
            Err(error @ (ClientError::Stopped | ClientError::Incomplete { .. })) => {
                Self::Missing(in_words(&error))
            }
            Err(error) => Self::Refused(in_words(&error)),
        }
    }
}

type Replies = BTreeMap<TopicPartition, Reply>;

/// Writes and deletes the offsets of a plan, then reads the group again. A partition is done if the cluster shows the planned
/// offset, even if the answer to the change was lost.
///
/// # Errors
/// [`ClientError::Stopped`] before anything was written. After that, each partition's outcome has its error.
pub fn write(
    cluster: &mut Cluster,
    plan: &OffsetPlan,
    committer: Committer<'_>,
) -> Result<Vec<Outcome>, ClientError> {
    if cluster.options().stop.is_set() {
        return Err(ClientError::Stopped);
    }
    let wanted: BTreeMap<TopicPartition, Committed> =
        plan.written().map(|one| (one.partition.clone(), one.new.clone())).collect();
    let forgotten: Vec<TopicPartition> = plan.forgets.iter().map(|(one, _)| one.clone()).collect();
    if plan.share.is_some() {
        return Ok(write_share(cluster, plan, &wanted));
    }
    let mut replies = Replies::new();
    if plan.deletion == Deletion::WithGroup {
        let deleted = delete_groups(cluster, &[&plan.group]).remove(&plan.group);
        if let Some(Err(reason)) = deleted {
            let is_refused = reason.code().is_some();
            let refused = |partition| Outcome { partition, result: Err(reason.clone()), is_refused };
            return Ok(plan.touched().into_iter().map(refused).collect());
        }
        // From here on a stop must not end the command, because the remaining offsets would be lost.
        cluster.finish_within(cluster.options().timeout);
        replies.extend(forgotten.iter().map(|one| (one.clone(), Reply::Done)));
    }
    if !wanted.is_empty() {
        let answers = each(committer.commit(cluster, &plan.group, &wanted), wanted.keys());
        replies.extend(answers.into_iter().map(|(one, reply)| match reply {
            // An earlier attempt may have stored the offset.
            Reply::Refused(reason) if !matches!(committer, Committer::Outside | Committer::Retaining(_)) => {
                (one, Reply::Missing(reason))
            }
            reply => (one, reply),
        }));
    }
    if plan.deletion == Deletion::ByPartition && !forgotten.is_empty() {
        replies.extend(each(groups::delete_offsets(cluster, &plan.group, &forgotten), &forgotten));
    }
    let mut outcomes = read_back(cluster, plan, &wanted, replies);
    if plan.deletion == Deletion::WithGroup {
        for one in &mut outcomes {
            one.is_refused = false;
            if let Err(reason) = &mut one.result {
                reason.message = format!(
                    "the group was deleted, but this offset was not committed again: {}",
                    reason.message
                );
            }
        }
    }
    Ok(outcomes)
}

fn write_share(
    cluster: &mut Cluster,
    plan: &OffsetPlan,
    wanted: &BTreeMap<TopicPartition, Committed>,
) -> Vec<Outcome> {
    let starts: BTreeMap<_, _> =
        plan.touched().iter().map(|one| (one.clone(), wanted.get(one).map(|new| new.offset))).collect();
    let mut replies = each(groups::alter_share_offsets(cluster, &plan.group, &starts), starts.keys());
    let mut outcomes = Vec::new();
    // A start offset that stays does not show whether a request without an answer has worked.
    for one in plan.written().filter(|one| !one.changes()) {
        if let Some(Reply::Missing(reason)) = replies.get(&one.partition).cloned() {
            replies.remove(&one.partition);
            outcomes.push(Outcome {
                partition: one.partition.clone(),
                result: Err(in_doubt(reason)),
                is_refused: false,
            });
        }
    }
    outcomes.extend(read_back(cluster, plan, wanted, replies));
    outcomes
}

/// Deletes existing groups. If there was no answer for a group, checks whether it still exists.
pub fn delete_groups(cluster: &mut Cluster, groups: &[&str]) -> BTreeMap<String, Result<(), Reason>> {
    let mut outcomes = BTreeMap::new();
    let mut unanswered = BTreeMap::new();
    let mut deleted = groups::delete(cluster, groups);
    for group in groups {
        let result = match &mut deleted {
            Ok(deleted) => deleted.remove(*group).unwrap_or_else(|| {
                Err(ClientError::Incomplete { what: "DeleteGroups".to_owned(), lacks: (*group).to_owned() })
            }),
            Err(error) => Err(error.clone()),
        };
        match Reply::of(result) {
            Reply::Done => drop(outcomes.insert((*group).to_owned(), Ok(()))),
            // It existed, so an earlier attempt whose answer was lost has deleted it.
            Reply::Refused(reason) if reason.code() == Some("GROUP_ID_NOT_FOUND") => {
                outcomes.insert((*group).to_owned(), Ok(()));
            }
            Reply::Refused(reason) => drop(outcomes.insert((*group).to_owned(), Err(reason))),
            Reply::Missing(reason) => drop(unanswered.insert(*group, reason)),
        }
    }
    if !unanswered.is_empty() {
        finish(cluster);
        let names: Vec<&str> = unanswered.keys().copied().collect();
        let mut described = groups::describe(cluster, &names);
        for (group, reason) in unanswered {
            let there = match &mut described {
                Ok(described) => described.remove(group).and_then(Result::ok).map(|known| known.exists()),
                Err(_) => None,
            };
            let outcome = match there {
                Some(false) => Ok(()),
                Some(true) => Err(reason),
                None => Err(in_doubt(reason)),
            };
            outcomes.insert(group.to_owned(), outcome);
        }
    }
    outcomes
}

/// The answer for each partition. The request as a whole may have failed.
fn each<'a>(
    answer: Result<PerPartition<()>, ClientError>,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Replies {
    match answer {
        Ok(answer) => answer.into_iter().map(|(one, result)| (one, Reply::of(result))).collect(),
        Err(error) => {
            let reply = Reply::of(Err(error));
            partitions.into_iter().map(|one| (one.clone(), reply.clone())).collect()
        }
    }
}

/// After a stop, allows a little time to look for the results.
fn finish(cluster: &mut Cluster) {
    if cluster.options().stop.is_set() {
        cluster.finish_within(FINISH);
    }
}

fn in_doubt(reason: Reason) -> Reason {
    Reason { message: format!("the outcome is unknown: {}", reason.message), ..reason }
}

/// A group with members refuses commits from outside with UNKNOWN_MEMBER_ID.
fn in_words(error: &ClientError) -> Reason {
    let mut reason = Reason::from(error);
    if reason.code() == Some("UNKNOWN_MEMBER_ID") {
        reason.message = "a member joined the group in the meantime [UNKNOWN_MEMBER_ID]".to_owned();
    }
    reason
}

/// Compares the committed offsets with the plan. A partition whose offset was deleted must have none.
fn read_back(
    cluster: &mut Cluster,
    plan: &OffsetPlan,
    wanted: &BTreeMap<TopicPartition, Committed>,
    replies: Replies,
) -> Vec<Outcome> {
    let mut shown = Ok(groups::Commits::new());
    if replies.values().any(|reply| !matches!(reply, Reply::Refused(_))) {
        finish(cluster);
        shown = stored(cluster, plan);
    }
    let outcome = |(partition, reply): (TopicPartition, Reply)| {
        let there = match &shown {
            Ok(shown) => shown.get(&partition).map(Result::as_ref).transpose(),
            Err(error) => Err(error),
        };
        let there = there.map(|there| there.and_then(Option::as_ref));
        let is_refused = matches!(reply, Reply::Refused(_));
        let result = judge(&partition, reply, there, wanted.get(&partition));
        Outcome { partition, result, is_refused }
    };
    replies.into_iter().map(outcome).collect()
}

/// The committed offsets or start offsets of the plan's group.
fn stored(cluster: &mut Cluster, plan: &OffsetPlan) -> Result<groups::Commits, ClientError> {
    let group = plan.group.as_str();
    if plan.share.is_none() {
        return Ok(groups::committed(cluster, &[group], Pending::Passed)?
            .remove(group)
            .transpose()?
            .unwrap_or_default());
    }
    let starts = groups::share_offsets(cluster, &[group])?.remove(group).transpose()?.unwrap_or_default();
    let committed = |start: Option<groups::ShareStart>| start.map(|start| share::as_committed(start.offset));
    Ok(starts.into_iter().map(|(one, start)| (one, start.map(committed))).collect())
}

fn judge(
    partition: &TopicPartition,
    reply: Reply,
    there: Result<Option<&Committed>, &ClientError>,
    wanted: Option<&Committed>,
) -> Result<(), Reason> {
    match (reply, there) {
        (Reply::Refused(reason), _) => Err(reason),
        (Reply::Done, Err(error)) => {
            let reason = Reason::from(error);
            Err(Reason {
                message: format!("committed, but the result could not be verified: {}", reason.message),
                ..reason
            })
        }
        (Reply::Missing(reason), Err(_)) => Err(in_doubt(reason)),
        (_, Ok(there)) if is_as_wanted(there, wanted) => Ok(()),
        (Reply::Done, Ok(there)) => {
            let shown = there.map_or_else(|| "no offset".to_owned(), |there| there.offset.to_string());
            Err(Reason::other(format!("{partition}: committed, but the cluster now returns {shown}")))
        }
        (Reply::Missing(reason), Ok(_)) => Err(reason),
    }
}

/// Brokers that store no leader epochs return none.
fn is_as_wanted(there: Option<&Committed>, wanted: Option<&Committed>) -> bool {
    match (there, wanted) {
        (None, None) => true,
        (Some(there), Some(wanted)) => {
            there.offset == wanted.offset
                && there.metadata == wanted.metadata
                && (there.leader_epoch == wanted.leader_epoch || there.leader_epoch.is_none())
        }
        _ => false,
    }
}
