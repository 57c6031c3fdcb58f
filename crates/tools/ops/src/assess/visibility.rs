//! The findings about milepost's own view of a cluster. Each cause is one finding, however many readers it hides.

use milepost_doctor::visibility::{
    CHECK_FAILED, CHECK_REFUSED, LOSS_UNKNOWN, POLL_FAILED, POLL_INCOMPLETE, RECORDER_BEHIND, RENEWAL_FAILED,
};
use milepost_doctor::{Finding, RuleInfo, Subject, counted};
use milepost_kafka_admin::shown_name;
use milepost_positions::{Address, Problem};

use crate::monitor::{Lag, ReaderStatus, Why};
use crate::pipeline::Poll;

/// What keeps milepost from seeing a cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Obstacles<'a> {
    /// Why the last poll has failed.
    pub poll_failure: Option<&'a str>,
    /// Why it lacks readers or facts, one sentence for each cause.
    pub poll_gaps: &'a [String],
    /// The readers for which no warning can precede a loss.
    pub unguarded: Option<&'a Unguarded>,
    /// Why the last check of all rules has failed, wholly or in part.
    pub check_failure: Option<&'a str>,
    /// The first thing that a server has refused to tell that check.
    pub check_refusal: Option<&'a str>,
    /// Whether the recorder of this process is behind.
    pub is_recorder_behind: bool,
    /// Why this process cannot keep offsets.
    pub renewal_failure: Option<&'a str>,
}

/// Counts the readers with a limit of retention that could not be read or measured.
#[derive(Clone, Debug, Default)]
pub struct Unguarded {
    count: usize,
    /// The first of them, with the reason.
    example: Option<String>,
}

impl Unguarded {
    /// Adds a reader, if it is one of them.
    pub fn add(&mut self, status: &ReaderStatus) {
        let waiting = status.lanes.iter().filter(|lane| matches!(lane.lag, Lag::Behind { amount: 2.., .. }));
        let mut reasons = waiting.filter_map(|lane| lane.loss.why().or(lane.unknown_limit));
        let Some(why) = reasons.find(|why| matches!(why, Why::NoLimits | Why::NoRecord)) else { return };
        self.count += 1;
        self.example.get_or_insert_with(|| format!("{}: {}", shown_name(&status.name), why.texts().1));
    }
}

/// The findings, the most severe first.
pub fn findings(obstacles: &Obstacles<'_>) -> Vec<Finding> {
    let finding = |rule: RuleInfo, message: &str| rule.finding(Subject::default(), message.to_owned());
    // A cluster that does not answer explains all the rest.
    if let Some(failure) = obstacles.poll_failure {
        return vec![finding(POLL_FAILED, failure)];
    }

    let mut all: Vec<Finding> = obstacles.poll_gaps.iter().map(|gap| finding(POLL_INCOMPLETE, gap)).collect();
    // A broker that hides readers from the poll fails the check and the recorder too.
    let is_poll_whole = all.is_empty();
    if is_poll_whole {
        all.extend(obstacles.check_failure.map(|failure| finding(CHECK_FAILED, failure)));
    }
    all.extend(obstacles.check_refusal.map(|refusal| finding(CHECK_REFUSED, refusal)));
    if is_poll_whole && obstacles.is_recorder_behind {
        all.push(finding(RECORDER_BEHIND, "the history lacks the newest changes"));
    }
    all.extend(obstacles.renewal_failure.map(|failure| finding(RENEWAL_FAILED, failure)));
    if let Some(Unguarded { count, example: Some(example) }) = obstacles.unguarded {
        let message = format!(
            "milepost cannot tell when retention reaches {}, such as {example}",
            counted(count, "reader")
        );
        all.push(finding(LOSS_UNKNOWN, &message));
    }
    all
}

/// The findings of a poll of several addresses. Each is about the address that could not be read.
pub fn of_addresses(poll: &Poll) -> Vec<Finding> {
    let finding = |rule: RuleInfo, address: &Address, problem: &Problem| {
        rule.finding(
            Subject { group: Some(address.to_string()), ..Subject::default() },
            problem.message.clone(),
        )
    };
    let mut all: Vec<Finding> =
        poll.failed.iter().map(|(address, problem)| finding(POLL_FAILED, address, problem)).collect();
    for listing in &poll.listings {
        all.extend(listing.missing.iter().map(|problem| finding(POLL_INCOMPLETE, &listing.address, problem)));
    }
    all
}
