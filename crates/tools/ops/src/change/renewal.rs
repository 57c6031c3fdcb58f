//! Commits from outside, and checks in `__consumer_offsets` what a commit that keeps offsets has done.
//!
//! Kafka has no compare-and-set. If an operator moves a group from 3 to 1 while milepost renews the 3, the
//! group is at 3 again, and skips two records. So a renewal notes the end of the log, reads the offsets once
//! more, and commits at once. All records from that end on then show whether another change came between, and
//! which expiry the cluster has stored.
//!
//! A *ledger* is a summary of the records that were read from `__consumer_offsets`.

use std::collections::BTreeMap;

use milepost_client::groups::{self, Commits, Pending};
use milepost_client::guest::Committer;
use milepost_client::offsets::Moment;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::execute::{self, Outcome};
use milepost_kafka_admin::ledger::{Ledger, Replaced};
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::plan::{Deletion, Expiry, Move, OffsetPlan};
use milepost_kafka_admin::{Reason, few, shown_name};
use milepost_model::Offset;

use crate::{Session, ledger, quote};

/// What a commit from outside has done.
pub(super) struct Written {
    pub(super) outcomes: Vec<Outcome>,
    /// The changes of others that the renewal has overwritten.
    pub(super) overwritten: BTreeMap<TopicPartition, Replaced>,
}

/// Commits plans from outside their groups, all together. Where a plan keeps its offsets from expiring, the
/// expiry that the cluster has stored replaces the assumed one.
pub(super) fn write(
    session: &Session,
    cluster: &mut Cluster,
    plans: &mut [&mut OffsetPlan],
) -> Result<BTreeMap<String, Written>, ClientError> {
    let keeping = || plans.iter().filter(|plan| plan.expiry.is_some());
    // A failure here prevents only the check afterwards, not the commit.
    let log_ends = ends_of_log(cluster, &Vec::from_iter(keeping().map(|plan| plan.group.as_str())));
    let mut refused = refuse_moved(
        cluster,
        &Vec::from_iter(keeping().filter(|plan| plan.is_renewal()).map(|plan| &**plan)),
    );

    let mut to_write: Vec<&mut OffsetPlan> =
        plans.iter_mut().filter(|plan| !refused.contains_key(&plan.group)).map(|plan| &mut **plan).collect();
    for plan in &mut to_write {
        // The time counts from the commit, and a person may have taken a while over the plan.
        plan.expiry = plan.expiry.map(|expiry| Expiry::assumed(expiry.lifetime_ms, session.clock.now()));
    }
    let commits: Vec<_> = to_write.iter().map(|plan| (&**plan, committer(plan))).collect();
    let mut outcomes = execute::write_all(cluster, &commits)?;
    outcomes.append(&mut refused);
    let mut written: BTreeMap<String, Written> = outcomes
        .into_iter()
        .map(|(group, outcomes)| (group, Written { outcomes, overwritten: BTreeMap::new() }))
        .collect();

    to_write.retain(|plan| plan.expiry.is_some());
    if to_write.is_empty() {
        return Ok(written);
    }
    match commits_since(session, cluster, log_ends) {
        Ok(ledger) => {
            for plan in to_write {
                written
                    .get_mut(&plan.group)
                    .expect("each plan has its outcomes")
                    .check(session, plan, &ledger);
            }
        }
        Err(reason) => {
            let message = format!(
                "{}: cannot check that the cluster keeps the offsets as asked, and that nobody moved them in that moment",
                few(to_write.iter().map(|plan| plan.group.as_str()))
            );
            session.note_unchecked(&message, &reason);
        }
    }
    Ok(written)
}

fn committer(plan: &OffsetPlan) -> Committer<'static> {
    match (plan.expiry, plan.retention_ms) {
        (Some(_), Some(retention_ms)) => Committer::Retaining(retention_ms),
        _ => Committer::Outside,
    }
}

type LogEnds = Result<BTreeMap<TopicPartition, Offset>, ClientError>;

/// Returns the present ends of the groups' partitions of `__consumer_offsets`.
fn ends_of_log(cluster: &mut Cluster, groups: &[&str]) -> LogEnds {
    if groups.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topic = OffsetsTopic::find(cluster)?;
    ledger::offsets_at(cluster, groups.iter().map(|group| topic.partition_of(group)), Moment::Latest)
}

fn commits_since(session: &Session, cluster: &mut Cluster, log_ends: LogEnds) -> Result<Ledger, Reason> {
    let read = ledger::read_from(session, cluster, &log_ends?)?;
    read.problem().map_or(Ok(read.ledger), Err)
}

/// Returns the outcomes of the renewals whose groups have moved since the plan, or cannot be read.
fn refuse_moved(cluster: &mut Cluster, renewals: &[&OffsetPlan]) -> BTreeMap<String, Vec<Outcome>> {
    let names: Vec<&str> = renewals.iter().map(|plan| plan.group.as_str()).collect();
    let mut answers = groups::committed(cluster, &names, Pending::Refused);
    let mut refused = BTreeMap::new();
    for plan in renewals {
        let present = match &mut answers {
            Ok(answers) => answers.remove(&plan.group).unwrap_or_else(|| Ok(Commits::new())),
            Err(error) => Err(error.clone()),
        };
        if let Err(reason) = present.map_err(Reason::from).and_then(|present| check_unchanged(plan, present))
        {
            let outcome = |partition| Outcome { partition, result: Err(reason.clone()), is_refused: true };
            refused.insert(plan.group.clone(), plan.touched().into_iter().map(outcome).collect());
        }
    }
    refused
}

/// Fails if an offset is no longer the one in the plan. The pending offset of an open transaction counts as a
/// change, because a commit would replace it too.
fn check_unchanged(plan: &OffsetPlan, mut present: Commits) -> Result<(), Reason> {
    for planned in plan.written() {
        let committed = present.remove(&planned.partition).transpose()?.flatten();
        if committed != planned.old {
            let group = shown_name(&plan.group);
            return Err(Reason::other(format!("{group} {} has moved since the plan", planned.partition)));
        }
    }
    Ok(())
}

impl Written {
    /// Fails each partition in which the commit has overwritten another change or has lost its retention
    /// time, and gives the plan the stored expiry. `ledger` has the records of `__consumer_offsets` since
    /// just before the commit.
    fn check(&mut self, session: &Session, plan: &mut OffsetPlan, ledger: &Ledger) {
        let targets: BTreeMap<_, _> = plan.written().map(|planned| (&planned.partition, planned)).collect();
        let mut expiries = Vec::new();
        for outcome in self.outcomes.iter_mut().filter(|outcome| !outcome.is_refused) {
            let Some(planned) = targets.get(&outcome.partition) else { continue };
            let Some(commit) = ledger.commit(&plan.group, &outcome.partition) else { continue };
            // The last commit is not ours, so it says nothing about this write.
            if commit.offset != planned.new.offset {
                continue;
            }

            // The commit should have replaced the offset in the plan, or nothing if the plan had none or has
            // deleted the group first.
            let expected = match &planned.old {
                Some(old) if plan.deletion != Deletion::WithGroup => Replaced::Offset(old.offset),
                _ => Replaced::Removal,
            };
            if let Some(replaced) = ledger.replaced(&plan.group, &outcome.partition)
                && replaced != expected
            {
                outcome.result = Err(overwrite_error(session, &plan.group, planned, replaced));
                self.overwritten.insert(outcome.partition.clone(), replaced);
            } else if plan.retention_ms.is_some() && commit.expires.is_none() {
                outcome.result = Err(Reason::other(format!(
                    "{}: the cluster has stored the offset without the retention time; start a member before the offsets expire",
                    shown_name(&plan.group)
                )));
            } else if let Some(expiry) = plan.expiry {
                expiries.push(commit.expires.unwrap_or(commit.last.plus_ms(expiry.lifetime_ms)));
            }
        }

        let has_seen_all = expiries.len() == targets.len();
        if let Some(expiry) = &mut plan.expiry
            && let Some(first) = expiries.into_iter().min()
        {
            expiry.time = first;
            // After a plain commit the log has only the time of the commit, so the expiry also rests on the
            // cluster's retention.
            let is_lifetime_known = plan.retention_ms.is_some() || !plan.assumes_retention;
            expiry.is_verified = has_seen_all && is_lifetime_known;
        }
    }
}

/// Returns the error for a change that the commit has overwritten, with the command that makes that change
/// again.
fn overwrite_error(session: &Session, group: &str, planned: &Move, replaced: Replaced) -> Reason {
    let partition = &planned.partition;
    let flags = quote::flag("--topic", &partition.to_string()) + &session.cluster_flags();
    let (change, fix) = match replaced {
        Replaced::Offset(offset) => {
            let flags = format!(" --if-at {}{flags}", planned.new.offset);
            (format!("move to {offset}"), quote::command("group reset", [group, &offset.to_string()], &flags))
        }
        Replaced::Removal => (
            "deletion, unless the offset had just expired".to_owned(),
            // Records may wait there, so the deletion is the user's decision.
            "check that no consumer returns, and use `milepost group delete-offsets`".to_owned(),
        ),
    };
    Reason::other(format!(
        "{} {partition}: the commit has overwritten somebody's {change}; to make that again: {fix}",
        shown_name(group)
    ))
}
