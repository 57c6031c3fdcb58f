//! Carries out plans and reads the results back. A change counts as done only if the cluster shows it.
//!
//! A *stop* is the user's request to end the command, as with Ctrl-C.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::{self, Commits, Committed, OutsideCommit, Pending, PerGroup};
use milepost_client::guest::Committer;
use milepost_client::{ClientError, Cluster, PerPartition, TopicPartition};

use crate::plan::{Deletion, OffsetPlan, share};
use crate::reason::Reason;

/// How long to look for the results of a change after a stop.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The partition.
    pub partition: TopicPartition,
    /// `Ok` if the change was written and verified, and otherwise why not.
    pub result: Result<(), Reason>,
    /// Whether the cluster refused the change, so the old offset is certainly still there.
    pub is_refused: bool,
}

/// The cluster's answer to a change.
#[derive(Clone, Debug)]
enum Reply {
    /// The change is done.
    Done,
    /// The cluster refused the change.
    Refused(Reason),
    /// The cluster refused the last attempt, but an earlier one may have worked.
    LastRefused(Reason),
    /// There was no answer, for this reason; the change may be done or not, or still be on its way.
    Missing(Reason),
}

impl Reply {
    /// Tells a refusal by the cluster from an error after which the change may have happened.
    fn from_result(result: Result<(), ClientError>) -> Self {
        let Err(error) = result else { return Self::Done };
        let is_unanswered =
            error.is_connection() || matches!(error, ClientError::Stopped | ClientError::Incomplete { .. });
        if is_unanswered { Self::Missing(explain(&error)) } else { Self::Refused(explain(&error)) }
    }
}

type Replies = BTreeMap<TopicPartition, Reply>;

/// Writes one plan, as [`write_all`] does.
///
/// # Errors
/// [`ClientError::Stopped`] before anything was written.
pub fn write(
    cluster: &mut Cluster,
    plan: &OffsetPlan,
    committer: Committer<'_>,
) -> Result<Vec<Outcome>, ClientError> {
    Ok(write_all(cluster, &[(plan, committer)])?.remove(&plan.group).unwrap_or_default())
}

/// A plan that is being written, with the cluster's replies so far.
struct Writing<'a> {
    plan: &'a OffsetPlan,
    committer: Committer<'a>,
    wanted: BTreeMap<TopicPartition, Committed>,
    replies: Replies,
}

/// Writes and deletes the offsets of these plans, then reads their groups again. The commits from outside
/// take one round trip together, and so does the reading. A partition is done if the cluster shows the
/// planned offset, even if the answer to the change was lost.
///
/// # Errors
/// [`ClientError::Stopped`] before anything was written. After that, each partition's outcome has its error.
pub fn write_all(
    cluster: &mut Cluster,
    plans: &[(&OffsetPlan, Committer<'_>)],
) -> Result<BTreeMap<String, Vec<Outcome>>, ClientError> {
    if cluster.options().stop.is_set() {
        return Err(ClientError::Stopped);
    }
    let mut outcomes = BTreeMap::new();
    let mut writings = Vec::new();
    for &(plan, committer) in plans {
        let wanted = plan.written().map(|planned| (planned.partition.clone(), planned.new.clone())).collect();
        let mut writing = Writing { plan, committer, wanted, replies: Replies::new() };
        if plan.share.is_some() {
            outcomes.insert(plan.group.clone(), write_share(cluster, plan, &writing.wanted));
            continue;
        }
        if plan.deletion == Deletion::WithGroup
            && let Err(failures) = delete_whole_group(cluster, &mut writing)
        {
            outcomes.insert(plan.group.clone(), failures);
            continue;
        }
        writings.push(writing);
    }

    commit(cluster, &mut writings);
    delete_offsets(cluster, &mut writings);
    let stored = stored_offsets(cluster, &writings);
    for Writing { plan, wanted, replies, .. } in writings {
        let mut results = judge_all(&wanted, replies, stored.of(&plan.group));
        if plan.deletion == Deletion::WithGroup {
            note_deleted_group(&mut results);
        }
        outcomes.insert(plan.group.clone(), results);
    }
    Ok(outcomes)
}

/// Deletes a group that the plan rebuilds. The error has the outcome of each partition.
fn delete_whole_group(cluster: &mut Cluster, writing: &mut Writing<'_>) -> Result<(), Vec<Outcome>> {
    let plan = writing.plan;
    if let Some(Err(reason)) = delete_groups(cluster, &[&plan.group]).remove(&plan.group) {
        // Only an error code of the cluster proves that the group, and so each old offset, is still there.
        let is_refused = reason.code().is_some();
        let failed = |partition| Outcome { partition, result: Err(reason.clone()), is_refused };
        return Err(plan.touched().into_iter().map(failed).collect());
    }
    // From here on a stop must not end the command, because the remaining offsets would be lost.
    cluster.finish_within(cluster.options().timeout);
    writing.replies.extend(plan.forgets.iter().map(|(partition, _)| (partition.clone(), Reply::Done)));
    Ok(())
}

/// The old offsets went with the group, so even a refused commit has not left them in place.
fn note_deleted_group(outcomes: &mut [Outcome]) {
    for outcome in outcomes {
        outcome.is_refused = false;
        if let Err(reason) = &mut outcome.result {
            reason.message =
                format!("the group was deleted, but this offset was not committed again: {}", reason.message);
        }
    }
}

fn commit(cluster: &mut Cluster, writings: &mut [Writing<'_>]) {
    let mut from_outside = BTreeMap::new();
    for Writing { plan, committer, wanted, .. } in
        writings.iter().filter(|writing| !writing.wanted.is_empty())
    {
        let retention_ms = match committer {
            Committer::Outside => None,
            Committer::Retaining(retention_ms) => Some(*retention_ms),
            Committer::Evicting | Committer::Guest(_) => continue,
        };
        from_outside.insert(plan.group.as_str(), OutsideCommit { offsets: wanted, retention_ms });
    }
    let mut answers = groups::alter_many(cluster, &from_outside);

    for Writing { plan, committer, wanted, replies } in
        writings.iter_mut().filter(|writing| !writing.wanted.is_empty())
    {
        if let Some(answer) = answers.remove(&plan.group) {
            replies.extend(replies_by_partition(Ok(answer), wanted.keys()));
            continue;
        }
        // A committer that evicts the members, or is a guest of the group, commits again if a rebalance comes
        // between. So a refusal may be the answer to a retry, after an earlier attempt has stored the offset.
        for (partition, reply) in
            replies_by_partition(committer.commit(cluster, &plan.group, wanted), wanted.keys())
        {
            let reply = if let Reply::Refused(reason) = reply { Reply::LastRefused(reason) } else { reply };
            replies.insert(partition, reply);
        }
    }
}

fn delete_offsets(cluster: &mut Cluster, writings: &mut [Writing<'_>]) {
    let mut partitions: BTreeMap<&str, Vec<TopicPartition>> = BTreeMap::new();
    for plan in
        writings.iter().map(|writing| writing.plan).filter(|plan| plan.deletion == Deletion::ByPartition)
    {
        for (partition, _) in &plan.forgets {
            partitions.entry(&plan.group).or_default().push(partition.clone());
        }
    }
    let mut answers = groups::delete_offsets(cluster, &partitions);

    for Writing { plan, replies, .. } in writings {
        let Some(to_delete) = partitions.get(plan.group.as_str()) else { continue };
        let answer = match &mut answers {
            Ok(answers) => answers.remove(&plan.group).unwrap_or_else(|| {
                Err(ClientError::Incomplete { what: "OffsetDelete".to_owned(), lacks: plan.group.clone() })
            }),
            Err(error) => Err(error.clone()),
        };
        replies.extend(replies_by_partition(answer, to_delete));
    }
}

/// The offsets that groups have after their change.
struct Stored(Result<PerGroup<Commits>, ClientError>);

impl Stored {
    /// Returns `None` for a group that was not read.
    fn of(&self, group: &str) -> Result<Option<&Commits>, &ClientError> {
        self.0.as_ref()?.get(group).map(Result::as_ref).transpose()
    }
}

fn stored_offsets(cluster: &mut Cluster, writings: &[Writing<'_>]) -> Stored {
    let read = writings.iter().filter(|writing| !is_all_refused(&writing.replies));
    let names: Vec<&str> = read.map(|writing| writing.plan.group.as_str()).collect();
    if !names.is_empty() {
        allow_time_after_stop(cluster);
    }
    // If a transaction is open, `Pending::Passed` returns the offsets from before it, instead of an error.
    Stored(groups::committed(cluster, &names, Pending::Passed))
}

/// A refused change has left the old offset in place, so if all were refused there is nothing to read.
fn is_all_refused(replies: &Replies) -> bool {
    replies.values().all(|reply| matches!(reply, Reply::Refused(_)))
}

/// Sets the start offsets of a share group, and reads them back. A touched partition that is not in `wanted`
/// loses its start offset.
fn write_share(
    cluster: &mut Cluster,
    plan: &OffsetPlan,
    wanted: &BTreeMap<TopicPartition, Committed>,
) -> Vec<Outcome> {
    let mut starts = BTreeMap::new();
    for partition in plan.touched() {
        let start = wanted.get(&partition).map(|new| new.offset);
        starts.insert(partition, start);
    }
    let answer = groups::alter_share_offsets(cluster, &plan.group, &starts);
    let mut replies = replies_by_partition(answer, starts.keys());

    // If the start offset stays the same, reading it back does not show whether a request without an answer
    // has worked.
    let mut outcomes = Vec::new();
    for planned in plan.written().filter(|planned| !planned.changes()) {
        if let Some(Reply::Missing(reason)) = replies.get(&planned.partition).cloned() {
            replies.remove(&planned.partition);
            outcomes.push(Outcome {
                partition: planned.partition.clone(),
                result: Err(in_doubt(reason)),
                is_refused: false,
            });
        }
    }

    let stored =
        if is_all_refused(&replies) { Ok(Commits::new()) } else { start_offsets(cluster, &plan.group) };
    outcomes.extend(judge_all(wanted, replies, stored.as_ref().map(Some)));
    outcomes
}

/// Deletes groups that are known to exist. If there was no answer for a group, checks whether it still
/// exists.
pub fn delete_groups(cluster: &mut Cluster, groups: &[&str]) -> BTreeMap<String, Result<(), Reason>> {
    let mut outcomes = BTreeMap::new();
    let mut unanswered = BTreeMap::new();
    let mut deleted = groups::delete(cluster, groups);
    for &group in groups {
        let result = match &mut deleted {
            Ok(deleted) => deleted.remove(group).unwrap_or_else(|| {
                Err(ClientError::Incomplete { what: "DeleteGroups".to_owned(), lacks: group.to_owned() })
            }),
            Err(error) => Err(error.clone()),
        };
        let outcome = match Reply::from_result(result) {
            Reply::Done => Ok(()),
            // The group existed, so an earlier attempt whose answer was lost has deleted it.
            Reply::Refused(reason) if reason.code() == Some("GROUP_ID_NOT_FOUND") => Ok(()),
            Reply::Refused(reason) | Reply::LastRefused(reason) => Err(reason),
            Reply::Missing(reason) => {
                unanswered.insert(group, reason);
                continue;
            }
        };
        outcomes.insert(group.to_owned(), outcome);
    }
    if unanswered.is_empty() {
        return outcomes;
    }

    allow_time_after_stop(cluster);
    let names: Vec<&str> = unanswered.keys().copied().collect();
    let mut described = groups::describe(cluster, &names).unwrap_or_default();
    for (group, reason) in unanswered {
        let outcome = match described.remove(group) {
            Some(Ok(description)) if !description.exists() => Ok(()),
            _ => Err(in_doubt(reason)),
        };
        outcomes.insert(group.to_owned(), outcome);
    }
    outcomes
}

/// Splits an answer into a reply for each partition. If the request failed as a whole, each of `partitions`
/// gets that error.
fn replies_by_partition<'a>(
    answer: Result<PerPartition<()>, ClientError>,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Replies {
    match answer {
        Ok(answer) => {
            answer.into_iter().map(|(partition, result)| (partition, Reply::from_result(result))).collect()
        }
        Err(error) => {
            let reply = Reply::from_result(Err(error));
            partitions.into_iter().map(|partition| (partition.clone(), reply.clone())).collect()
        }
    }
}

/// If the user has asked to stop, allows a little more time for requests, so that the results of a change can
/// still be read.
fn allow_time_after_stop(cluster: &mut Cluster) {
    if cluster.options().stop.is_set() {
        cluster.finish_within(FINISH_TIMEOUT);
    }
}

/// Adds to a reason that the change may or may not have happened.
fn in_doubt(reason: Reason) -> Reason {
    Reason { message: format!("the outcome is unknown: {}", reason.message), ..reason }
}

/// Converts an error to a reason. It explains UNKNOWN_MEMBER_ID, with which a group that has members refuses
/// commits from outside.
fn explain(error: &ClientError) -> Reason {
    let mut reason = Reason::from(error);
    if reason.code() == Some("UNKNOWN_MEMBER_ID") {
        reason.message = "a member joined the group in the meantime [UNKNOWN_MEMBER_ID]".to_owned();
    }
    reason
}

/// Compares the offsets of a group after its change with the plan. A partition whose offset was deleted must
/// have none.
fn judge_all(
    wanted: &BTreeMap<TopicPartition, Committed>,
    replies: Replies,
    fetched: Result<Option<&Commits>, &ClientError>,
) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (partition, reply) in replies {
        let stored = match fetched.map(|commits| commits?.get(&partition)) {
            Ok(Some(Ok(committed))) => Ok(committed.as_ref()),
            Ok(None) => Ok(None),
            Ok(Some(Err(error))) | Err(error) => Err(error),
        };
        let is_refused = matches!(reply, Reply::Refused(_));
        let result = judge(&partition, reply, stored, wanted.get(&partition));
        outcomes.push(Outcome { partition, result, is_refused });
    }
    outcomes
}

/// Reads the start offsets of a share group after their change.
fn start_offsets(cluster: &mut Cluster, group: &str) -> Result<Commits, ClientError> {
    allow_time_after_stop(cluster);
    let starts = groups::share_offsets(cluster, &[group])?.remove(group).transpose()?.unwrap_or_default();
    let as_committed =
        |start: Option<groups::ShareStart>| start.map(|start| share::as_committed(start.offset));
    Ok(starts.into_iter().map(|(partition, start)| (partition, start.map(as_committed))).collect())
}

/// Decides whether the change of a partition has worked, from the reply to the change and from the offset
/// that is `stored` afterwards.
fn judge(
    partition: &TopicPartition,
    reply: Reply,
    stored: Result<Option<&Committed>, &ClientError>,
    wanted: Option<&Committed>,
) -> Result<(), Reason> {
    match (reply, stored) {
        (Reply::Refused(reason), _) => Err(reason),
        (Reply::Done, Err(error)) => {
            let reason = Reason::from(error);
            Err(Reason {
                message: format!("committed, but the result could not be verified: {}", reason.message),
                ..reason
            })
        }
        // The right offset is enough, even if the reply was lost.
        (_, Ok(stored)) if is_as_wanted(stored, wanted) => Ok(()),
        (Reply::Done, Ok(stored)) => {
            let shown = stored.map_or_else(|| "no offset".to_owned(), |stored| stored.offset.to_string());
            Err(Reason::other(format!("{partition}: committed, but the cluster now returns {shown}")))
        }
        (Reply::LastRefused(reason), Ok(_)) => Err(reason),
        // The read-back has used another socket, so it may have overtaken a change without an answer.
        (Reply::Missing(reason), _) | (Reply::LastRefused(reason), Err(_)) => Err(in_doubt(reason)),
    }
}

/// Whether the stored offset is the wanted one. It may lack the leader epoch, because some brokers do not
/// store that.
fn is_as_wanted(stored: Option<&Committed>, wanted: Option<&Committed>) -> bool {
    match (stored, wanted) {
        (None, None) => true,
        (Some(stored), Some(wanted)) => {
            stored.offset == wanted.offset
                && stored.metadata == wanted.metadata
                && (stored.leader_epoch == wanted.leader_epoch || stored.leader_epoch.is_none())
        }
        _ => false,
    }
}
