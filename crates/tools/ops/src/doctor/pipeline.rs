//! Checks addresses in any systems, with the rules that compare them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_doctor::Finding;
use milepost_kafka_admin::{Cause, Reason};
use milepost_positions::rules::shared::{BELOW_LOG_START, UNMOVED_BETWEEN_LOOKS};
use milepost_positions::{Address, Effort, Problem};

use super::kafka::{Scope, examine_cluster};
use super::watch::{LOOK_INTERVAL, SECOND_LOOK};
use super::{Examined, FixFlags, Judge, Query, Statuses, Undecided};
use crate::addresses::is_kafka;
use crate::monitor::{Memory, Monitor, Owner, ReaderStatus};
use crate::pipeline::{Pipeline, Poll, Poller};
use crate::recorded::readers;
use crate::{Error, clock};

/// The rule whose notice becomes a warning if a second look shows more errors.
const SUBSCRIPTION_FAILING: &str = "subscription-failing";

/// Kafka clusters get all of Kafka's rules, and the other systems their own. All are checked at the same time.
pub(super) fn examine_pipeline(query: &Query, pipeline: &Pipeline) -> Result<Vec<Examined>, Error> {
    let mut clusters: BTreeMap<String, Vec<&Address>> = BTreeMap::new();
    for address in pipeline.addresses.iter().filter(|address| is_kafka(address)) {
        clusters.entry(address.server()).or_default().push(address);
    }
    let of_cluster = |addresses: &[&Address]| {
        let groups: Option<Vec<String>> =
            addresses.iter().map(|address| address.path.first().cloned()).collect();
        let (session, groups) = (pipeline.kafka_session(addresses[0]), groups.unwrap_or_default());
        match examine_cluster(&Scope { query, session: &session, groups: &groups }) {
            Err(failure @ (Error::Unreachable(_) | Error::Failed(_))) => {
                let mut examined = Examined::default();
                examined.fail(failure.into_problem().about(addresses[0]));
                Ok(examined)
            }
            examined => examined,
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            clusters.values().map(|addresses| scope.spawn(|| of_cluster(addresses))).collect();
        let others = (!pipeline.addresses.iter().all(is_kafka)).then(|| examine_readers(query, pipeline));
        let failed = |_| Err(Error::Failed("a thread has failed".to_owned()));
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(failed)).chain(others).collect()
    })
}

impl Examined {
    fn miss(&mut self, problem: Problem) {
        let cause = if problem.cause == milepost_positions::Cause::Unreachable {
            Cause::Unreachable
        } else {
            Cause::Other
        };
        self.unseen.push(Reason { message: problem.message, cause });
    }

    /// Kafka's clusters have a check of their own.
    fn note_problems(&mut self, poll: &Poll) {
        for (address, problem) in poll.failed.iter().filter(|(address, _)| !is_kafka(address)) {
            self.fail(problem.clone().about(address));
        }
        for listing in poll.listings.iter().filter(|listing| !is_kafka(&listing.address)) {
            listing
                .missing
                .iter()
                .chain(&listing.unseen)
                .for_each(|problem| self.miss(problem.clone().about(&listing.address)));
        }
    }

    /// Nothing is known about an address. Unless it is only unreachable, that is an error of the command.
    fn fail(&mut self, problem: Problem) {
        self.miss(problem);
        self.missed = self.missed.take().or(self
            .unseen
            .last()
            .filter(|reason| reason.cause != Cause::Unreachable)
            .cloned());
    }
}

/// Checks all readers but Kafka's groups. It reads those too, for the rules that compare.
pub fn examine_readers(query: &Query, pipeline: &Pipeline) -> Result<Examined, Error> {
    let mut poller = Poller::new(pipeline)?;
    let mut examined = Examined { flags: FixFlags::of_addresses(pipeline), ..Examined::default() };
    let (earlier, poll) = match &query.judge {
        Judge::Check => watch(query, pipeline, &mut poller, &mut examined)?,
        Judge::Monitor { earlier, .. } => (earlier.clone(), Arc::new(poller.poll(Effort::Thorough)?)),
    };
    let found =
        poll.findings(earlier.as_deref()).into_iter().filter(|(listing, ..)| !is_kafka(&listing.address));
    let mut of_rules: Vec<Finding> = found.map(|(.., finding)| finding).collect();
    if query.between.is_none() {
        // Nobody has chosen the time between these looks, and most healthy readers stand still for some seconds.
        of_rules.retain(|finding| finding.rule != UNMOVED_BETWEEN_LOOKS.info.id);
    }
    // A monitor reports that rule, and adds up a loss that goes on.
    examined.found.extend(of_rules.iter().filter(|finding| finding.rule != BELOW_LOG_START.info.id).cloned());

    for address in pipeline.addresses.iter().filter(|address| !is_kafka(address)) {
        match readers::losses(&pipeline.session, address) {
            Ok(losses) => {
                if losses.is_damaged {
                    examined.miss(Problem::other(format!(
                        "the history of {address} is damaged, and may lack a loss"
                    )));
                }
                let is_shown = |(rule, past): &(String, Finding)| {
                    of_rules
                        .iter()
                        .chain(&examined.found)
                        .any(|now| now.rule == rule && now.subject == past.subject)
                };
                let losses: Vec<Finding> = losses
                    .found
                    .into_iter()
                    .filter(|loss| !is_shown(loss))
                    .map(|(_, finding)| finding)
                    .collect();
                examined.found.extend(losses);
            }
            Err(failure) => examined.miss(failure.into_problem().about(format!("the history of {address}"))),
        }
    }
    let (taken, hidden): (Vec<_>, Vec<_>) = poll
        .readers()
        .map(|(_, reader)| reader)
        .partition(|reader| query.selection.filter.takes_reader(reader));
    let hidden: BTreeSet<String> = hidden.iter().map(|reader| reader.address.to_string()).collect();
    examined.readers = taken.iter().map(|one| one.address.clone()).filter(|one| !is_kafka(one)).collect();
    examined.checked = examined.readers.len();
    let mut seen = BTreeSet::new();
    examined.found.retain(|one| {
        one.subject.group.as_ref().is_none_or(|reader| !hidden.contains(reader))
            && seen.insert((one.rule, one.subject.group.clone(), one.message.clone()))
    });
    examined.undecided.retain(|undecided| !hidden.contains(&undecided.reader));
    examined.note_problems(&poll);
    examined.poll = Some(poll);
    Ok(examined)
}

/// Looks at the readers until each finding is confirmed, or for as long as the query says. Returns the first look if there was a later
/// one, and the last.
fn watch(
    query: &Query,
    pipeline: &Pipeline,
    poller: &mut Poller,
    examined: &mut Examined,
) -> Result<(Option<Arc<Poll>>, Arc<Poll>), Error> {
    let session = &pipeline.session;
    let memory = Memory::load(session, Owner::AllAddresses, session.lag_limits()?);
    let mut monitor = Monitor::default().assessing(memory);
    let begun = Instant::now();
    let first = Arc::new(poller.poll(Effort::Thorough)?);
    let mut statuses = monitor.observe_readers(&first);

    if let Some(between) = query.between {
        let left = between.saturating_sub(begun.elapsed());
        session.note(&format!("first check done; checking again in {} s", left.as_secs_f32().ceil()));
    }
    let mut last = Arc::clone(&first);
    let mut last_look = begun;
    loop {
        let is_open = has_open_question(&monitor, &last);
        let until =
            begun + query.between.unwrap_or_default().max(if is_open { SECOND_LOOK } else { Duration::ZERO });
        if last_look >= until {
            break;
        }
        clock::pause_until(until.min(Instant::now() + LOOK_INTERVAL), &session.stop);
        last_look = Instant::now();
        last = Arc::new(poller.poll(Effort::Thorough)?);
        statuses = monitor.observe_readers(&last);
    }

    examined.found.extend(monitor.findings().cloned());
    examined.statuses = shown_statuses(query, pipeline, &last, statuses);
    for name in last.readers().map(|(_, reader)| reader.address.to_string()) {
        examined
            .undecided
            .extend(monitor.memory().last(&name).and_then(|assessment| Undecided::new(&name, assessment)));
    }
    Ok((if last_look > begun { Some(first) } else { None }, last))
}

/// Whether another look may turn what this one has shown into a finding.
fn has_open_question(monitor: &Monitor, poll: &Poll) -> bool {
    let is_open = |name: String| {
        monitor.memory().last(&name).is_some_and(|last| last.needs_second_look || last.undecided.is_some())
    };
    let may_fail_again = poll.findings(None).iter().any(|(.., finding)| finding.rule == SUBSCRIPTION_FAILING);
    may_fail_again || poll.readers().map(|(_, reader)| reader.address.to_string()).any(is_open)
}

/// The statuses of the readers that were named or are near a loss.
fn shown_statuses(query: &Query, pipeline: &Pipeline, poll: &Poll, all: Vec<ReaderStatus>) -> Statuses {
    let mut statuses = Statuses::default();
    for ((_, reader), status) in poll.readers().zip(all) {
        if !is_kafka(&reader.address) && query.selection.filter.takes_reader(reader) {
            let is_named = pipeline.addresses.iter().any(|one| one.is_same(&reader.address));
            statuses.add(ReaderStatus { name: reader.address.to_string(), ..status }, is_named);
        }
    }
    statuses
}
