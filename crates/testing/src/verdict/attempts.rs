//! Commits as requests. The log says that an offset went back; only the requests say who sent it, and what came before.

use milepost_model::TopicPartition;
use milepost_wire::ErrorCode;

use super::account::{Account, Failure, Suspicion, Way};
use super::ledger::Ledger;
use super::members::{Claim, Start, Visit, name_of};
use super::{Kind, Mistake};

/// How long after a disturbance a client library may still repeat a commit: longer than the timeouts of requests and reconnections.
const DISTURBANCE_MS: u64 = 60_000;

/// The commit of one partition in a request.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) group: &'a str,
    /// Empty for a client that is not a member.
    pub(crate) member: &'a str,
    pub(crate) at: TopicPartition,
    pub(crate) offset: i64,
    pub(crate) way: Way,
}

impl Attempt<'_> {
    fn sender(&self) -> String {
        if self.member.is_empty() {
            return "a client outside the group".to_owned();
        }
        format!("member {}", name_of(self.member).escape_debug())
    }

    /// Says so if another member was given the partition before this request arrived.
    fn trespass(&self, claim: Option<&Claim>, visit: Visit) -> Option<String> {
        let owner = claim.filter(|claim| claim.since < visit.number)?.owner.as_ref()?;
        (!self.member.is_empty() && *owner != name_of(self.member)).then(|| {
            format!("{} committed for a partition that member {} owns", self.sender(), owner.escape_debug())
        })
    }

    /// Explains the commit for the case that it is lower than the one before. A harmless reason needs no proof, and a mistake does.
    fn suspicion(
        &self,
        account: &Account,
        claim: Option<&Claim>,
        visit: Visit,
        disturbance: Option<&str>,
        refusal: Option<ErrorCode>,
    ) -> Suspicion {
        let (offset, sender) = (self.offset, self.sender());
        let trespass = self.trespass(claim, visit);
        let is_first_of_repetition = claim.is_some_and(|claim| {
            matches!(claim.start, Start::Repeated(from) if from <= offset)
                && claim.lowest_sent.is_none_or(|lowest| offset < lowest)
        });
        let repeated = |failure| {
            let error = account.refusal_of(offset, failure)?.name();
            Some(format!("{sender} repeated a commit that had failed with {error}, after a newer one"))
        };
        // Workers that commit their own records go back without any retry.
        let is_in_order = account.blames.keys().all(|(kind, _)| *kind != Kind::CommittedEarly);
        let (kind, mistake, evidence) =
            if is_first_of_repetition && trespass.is_none() && !self.member.is_empty() {
                (Kind::Rewound, None, format!("{sender} got the partition, and read these records again"))
            } else if let Some(text) = repeated(Failure::Retried) {
                (Kind::Rewound, None, format!("{text}; client libraries do that by themselves"))
            } else if let Some(text) = trespass.or_else(|| repeated(Failure::Fenced)) {
                (Kind::WentBack, Some(Mistake::CommitAfterLoss), text)
            } else if let Some(text) = repeated(Failure::Passed) {
                (Kind::WentBack, Some(Mistake::StaleRetry), text)
            } else if let Some(cause) = disturbance {
                let text =
                    format!("{sender} sent it after {cause}, which makes client libraries repeat commits");
                (Kind::Rewound, None, text)
            } else if let Some(error) = refusal.filter(|_| is_in_order && !self.member.is_empty()) {
                // After one refusal, the Java client fails further commits without sending them.
                let text = format!(
                    "{sender} sent it after a commit had failed with {}, and after a newer one",
                    error.name()
                );
                (Kind::WentBack, Some(Mistake::StaleRetry), text)
            } else {
                (Kind::WentBack, None, format!("{sender} sent it"))
            };
        Suspicion { offset, charge: (kind, mistake), evidence }
    }
}

impl Ledger {
    /// Whether the commit may go back. The ledger must then have all earlier commits before [`Ledger::note_sent`].
    pub(crate) fn may_go_back(&self, attempt: &Attempt<'_>) -> bool {
        let account = self.groups.get(attempt.group).and_then(|group| group.accounts.get(&attempt.at));
        account.is_some_and(|account| Some(attempt.offset) < account.highest_sent)
    }

    /// The coordinator is about to get a commit.
    pub(crate) fn note_sent(&mut self, attempt: &Attempt<'_>, visit: Visit) {
        if attempt.way == Way::Plain {
            self.note_connection(attempt.group, visit, attempt.member);
        }
        let recent = self.disturbance.as_ref().filter(|(then_ms, _)| self.now.ms < then_ms + DISTURBANCE_MS);
        let disturbance = recent.map(|(_, cause)| *cause).filter(|_| attempt.way == Way::Plain);
        let refusal = self.groups.get(attempt.group).and_then(|group| group.refusal);
        let refusal =
            refusal.filter(|(then_ms, _)| self.now.ms < then_ms + DISTURBANCE_MS).map(|(_, error)| error);
        self.change(attempt.group, attempt.at, &|account, claim| {
            if Some(attempt.offset) < account.highest_sent {
                account.suspicion =
                    Some(attempt.suspicion(account, claim.as_deref(), visit, disturbance, refusal));
            }
            note_offset(account, claim, attempt.offset);
        });
    }

    /// The client is about to get the answer to a commit.
    pub(crate) fn note_result(&mut self, attempt: &Attempt<'_>, visit: Visit, error: ErrorCode) {
        if error.is_error() && Failure::of(error) == Failure::Retried {
            self.note_disturbance(error.name());
        }
        if error.is_error()
            && Failure::of(error) == Failure::Passed
            && let Some(group) = self.groups.get_mut(attempt.group)
        {
            group.refusal = Some((self.now.ms, error));
        }
        self.change(attempt.group, attempt.at, &|account, claim| {
            if error.is_error() {
                // A transaction that fails is aborted, and its records are read again.
                if attempt.way == Way::Plain {
                    account.note_refused(attempt.offset, error);
                }
                return note_offset(account, claim, attempt.offset);
            }
            let is_by_library = account.refusal_of(attempt.offset, Failure::Retried).is_some()
                || claim.as_ref().is_some_and(|claim| claim.giving_up == Some(name_of(attempt.member)));
            if let Some(evidence) = attempt.trespass(claim.as_deref(), visit).filter(|_| !is_by_library) {
                let charge = (Kind::NotOwner, Some(Mistake::CommitAfterLoss));
                account.blame(charge, 0..0, attempt.offset, evidence);
            }
            account.note_accepted(attempt.offset);
        });
    }

    pub(super) fn note_connection(&mut self, group: &str, visit: Visit, member: &str) {
        if self.groups.get(group).is_some_and(|group| group.members.is_elsewhere(member, visit.connection)) {
            self.note_disturbance("a new connection of the member");
        }
    }

    /// Something has happened after which client libraries repeat commits, also some that the server has never read.
    pub(crate) fn note_disturbance(&mut self, cause: &'static str) {
        self.disturbance = Some((self.now.ms, cause));
    }
}

fn note_offset(account: &mut Account, claim: Option<&mut Claim>, offset: i64) {
    account.highest_sent = account.highest_sent.max(Some(offset));
    if let Some(claim) = claim {
        claim.lowest_sent = Some(claim.lowest_sent.map_or(offset, |lowest| lowest.min(offset)));
    }
}
