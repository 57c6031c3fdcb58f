//! Reads as a member of a group, and commits only records that were written to standard output and flushed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_client::groups::{self, Pending};
use milepost_client::start::Start;
use milepost_client::{
    ClientError, Cluster, CommitOutcome, GroupEvent, GroupMember, GroupOptions, Polled, ResetPolicy,
    TopicPartition, explain,
};
use milepost_kafka_admin::few;
use milepost_kafka_admin::target::write_time;
use milepost_model::Offset;
use milepost_ops::quote;

use super::from::StartingPoint;
use super::printer::{Demand, Printer};
use super::{Consume, ends};
use crate::failure::{self, Failure};

/// How long to wait for records before checking the state of the group again.
const WAIT: Duration = Duration::from_millis(500);
/// How often to commit while records arrive.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the last commit and leaving the group may take.
const FINISH: Duration = Duration::from_secs(5);

/// A member of the group.
struct Consumer<'a> {
    consume: &'a Consume,
    cluster: Cluster,
    member: GroupMember,
    printer: Printer<'a>,
    /// The ends of the partitions when they were assigned; only with `--until-end`.
    ends: BTreeMap<TopicPartition, Offset>,
    committed_at: Instant,
}

pub(super) fn run(consume: &Consume, group: &str) -> Result<(), Failure> {
    let reset = match &consume.from {
        None | Some(StartingPoint::InLog(Start::Earliest)) => ResetPolicy::Earliest,
        Some(StartingPoint::InLog(Start::Latest)) => ResetPolicy::Latest,
        Some(other) => {
            let message =
                "with --group, --from must be earliest or latest; to start elsewhere, move the group first";
            return Err(Failure::Usage(match reset_command(consume, group, other) {
                Some(command) => format!("{message}:\n  {command}"),
                None => format!("{message} with `milepost group reset`"),
            }));
        }
    };
    let mut cluster = consume.cluster.connect()?;
    if let Some(from) = &consume.from {
        say_where_from_is_ignored(consume, &mut cluster, group, from)?;
    }
    let options = GroupOptions { reset, isolation: consume.isolation(), ..GroupOptions::new(group) };
    let member = GroupMember::new(&mut cluster, options, &consume.topic_names())?;
    let printer = Printer::new(consume);
    let mut consumer =
        Consumer { consume, cluster, member, printer, ends: BTreeMap::new(), committed_at: Instant::now() };
    let outcome = match consumer.read_until_done() {
        Err(Failure::Stopped) => consume.stopped(),
        outcome => Failure::ignore_broken_pipe(outcome),
    };
    // In any case, commit what was written and leave, so that the other members need not wait for the session
    // to time out.
    let finished = consumer.finish();
    outcome.and(finished)
}

/// The command that moves the group to this place. `None` for a place that a reset does not have.
fn reset_command(consume: &Consume, group: &str, from: &StartingPoint) -> Option<String> {
    let target = match from {
        StartingPoint::InLog(Start::Earliest) => "earliest".to_owned(),
        StartingPoint::InLog(Start::Latest) => "latest".to_owned(),
        StartingPoint::InLog(Start::At(offset)) => offset.to_string(),
        StartingPoint::InLog(Start::Since(time)) => format!("@{}", write_time(*time)),
        StartingPoint::InLog(Start::BeforeEnd(_)) => return None,
        StartingPoint::Past(past) => {
            let group_suffix = past.group.as_ref().map(|group| format!(":{group}")).unwrap_or_default();
            format!("position{group_suffix}@{}", write_time(past.time))
        }
    };
    let topics: String = consume.topics.iter().map(|filter| quote::flag("--topic", &filter.topic)).collect();
    Some(quote::command("group reset", [group, &target], &format!("{topics}{}", consume.cluster.words())))
}

/// A group continues at its committed offsets, whatever `--from` says. Reports that, and how to move the
/// group.
fn say_where_from_is_ignored(
    consume: &Consume,
    cluster: &mut Cluster,
    group: &str,
    from: &StartingPoint,
) -> Result<(), Failure> {
    let commits = groups::committed(cluster, &[group], Pending::Passed)?.remove(group).transpose()?;
    let is_read = |partition: &TopicPartition| consume.topics.iter().any(|filter| filter.takes(partition));
    let committed = commits
        .iter()
        .flatten()
        .filter(|(partition, commit)| is_read(partition) && matches!(commit, Ok(Some(_))));
    let committed: Vec<String> = committed.map(|(partition, _)| partition.to_string()).collect();
    if !committed.is_empty()
        && let Some(command) = reset_command(consume, group, from)
    {
        failure::say(&format!(
            "--from has no effect where the group has committed offsets ({}); to move the group, stop its members and run: {command}",
            few(committed.iter().map(String::as_str))
        ));
    }
    Ok(())
}

impl Consumer<'_> {
    fn read_until_done(&mut self) -> Result<(), Failure> {
        loop {
            if self.consume.until_end {
                self.member.check_progress(&self.ends)?;
            }
            match self.member.poll(&mut self.cluster, WAIT)? {
                GroupEvent::Records(polled) => {
                    if self.print_and_commit(&polled)? == Demand::Enough {
                        return Ok(());
                    }
                }
                GroupEvent::Assigned(positions) => self.note_ends(&positions)?,
                GroupEvent::Rebalancing => self.commit()?,
                GroupEvent::Lost(code) => {
                    // The member has lost its partitions, so it must forget the offsets that it was going to
                    // commit.
                    self.printer.take_written();
                    failure::say(&format!(
                        "the group removed this member, which now joins again; uncommitted records will be read again: {}",
                        explain(code, None)
                    ));
                }
            }
        }
    }

    fn print_and_commit(&mut self, polled: &Polled) -> Result<Demand, Failure> {
        let demand = self.printer.print(polled)?;
        if self.committed_at.elapsed() >= COMMIT_INTERVAL {
            self.commit()?;
        }
        let at_end = self.consume.until_end && self.member.has_reached(&self.ends);
        Ok(if at_end { Demand::Enough } else { demand })
    }

    /// With `--until-end`, notes the present ends of newly assigned partitions.
    fn note_ends(&mut self, positions: &BTreeMap<TopicPartition, Offset>) -> Result<(), Failure> {
        if self.consume.until_end {
            let partitions = positions.keys().cloned();
            let found =
                ends::find(&mut self.cluster, partitions, &BTreeMap::new(), self.consume.isolation())?;
            failure::say_all(found.cut_short);
            self.ends = found.offsets;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), Failure> {
        self.committed_at = Instant::now();
        let written = self.printer.take_written();
        match self.member.commit(&mut self.cluster, &written)? {
            CommitOutcome::Stored => {}
            CommitOutcome::Fenced(code) => failure::say(&format!(
                "the last offsets were not committed, so their records will be read again: {}",
                explain(code, None)
            )),
        }
        Ok(())
    }

    /// Commits what was printed, and leaves the group, even if that commit fails.
    fn finish(mut self) -> Result<(), Failure> {
        self.cluster.finish_within(FINISH);
        let committed = self.commit();
        let left = self.member.leave(&mut self.cluster);
        committed?;
        match left {
            // The session will time out.
            Err(ClientError::Refused { .. }) | Ok(()) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
