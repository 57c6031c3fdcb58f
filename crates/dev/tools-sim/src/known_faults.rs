//! The failures that the product still has. Any other failure fails the test.

use crate::oracle::Symptom::{
    Accused, FixFailed, FixMovedTwice, FixRepeatedRecords, Missed, NeverEnded, RecipeFailed, Repeated,
    Unannounced,
};
use crate::oracle::{Failure, Symptom};
use crate::setup::ClusterKind;
use Area::Rights;

/// The part of the product that must be repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Area {
    /// Working with a consumer's rights, and on hosted Kafka. These faults are known only on such clusters.
    Rights,
}

impl Area {
    pub(crate) const ALL: &[Self] = &[Self::Rights];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Rights => "rights",
        }
    }
}

#[derive(Debug)]
pub(crate) struct KnownFault {
    pub(crate) area: Area,
    symptoms: &'static [Symptom],
    subject: &'static str,
    stories: &'static [&'static str],
    /// A part of the failure's details, which tells this fault from others with the same symptom.
    cause: &'static str,
    /// The seeds of the gate may miss a rare fault, so only the long run can show its repair.
    pub(crate) is_rare: bool,
}

impl KnownFault {
    const fn saying(self, cause: &'static str) -> Self {
        Self { cause, ..self }
    }

    const fn rare(self) -> Self {
        Self { is_rare: true, ..self }
    }

    pub(crate) fn covers(&self, cluster: ClusterKind, story: &str, failure: &Failure) -> bool {
        let is_on_cluster = self.area != Area::Rights || cluster.is_restricted();
        is_on_cluster
            && self.symptoms.contains(&failure.symptom)
            && self.subject == failure.subject
            && self.stories.contains(&story)
            && failure.details.contains(self.cause)
    }
}

const fn fault(
    area: Area,
    symptoms: &'static [Symptom],
    subject: &'static str,
    stories: &'static [&'static str],
) -> KnownFault {
    KnownFault { area, symptoms, subject, stories, cause: "", is_rare: false }
}

/// In these stories, the operator may follow a printed undo.
const UNDOS: &[&str] = &[
    "foreign_reset",
    "quick_foreign_reset",
    "foreign_deletion",
    "return_after_deletion",
    "plain_expiry",
    "staggered_expiry",
    "return_after_expiry",
];
/// In these stories, a recipe or an expiry can take the group's place, and no printed undo follows.
const LOST_PLACES: &[&str] = &[
    "delete_and_undo",
    "delete_waiting_offsets",
    "keep_and_move",
    "keep_beyond_records",
    "keep_delete_and_restore",
    "listener_expiry",
    "live_reset_and_undo",
    "renew_and_run",
    "replay_skipped",
    "reset_and_undo",
    "restore_backup",
];
const LOSSES: &[&str] = &["stop_until_loss", "dead_listener_until_loss"];
/// A consumer without an offset misses records with `latest`, and repeats them with `earliest`.
const MISPLACED: &[Symptom] = &[Missed, Repeated];

pub(crate) const KNOWN_FAULTS: &[KnownFault] = &[
    // A move ends the retention that `group retention` has set.
    fault(Rights, MISPLACED, "reset", &["keep_and_move"]),
    // Only `__consumer_offsets` shows that retention, so a snapshot lacks it.
    fault(Rights, MISPLACED, "snapshot", &["keep_delete_and_restore"]).rare(),
    // Polls take a reset for reading, and the undo then reports success for an older event, or finds none.
    fault(Rights, &[Unannounced], "lost place", &["quick_foreign_reset"]),
    fault(Rights, &[Missed], "undo", &["quick_foreign_reset"]),
    fault(Rights, &[RecipeFailed], "undo", &["quick_foreign_reset"]).saying("the history has no reset"),
    // The undo does not know milepost's own operations.
    fault(Rights, &[RecipeFailed], "undo", &["reset_and_undo", "live_reset_and_undo", "delete_and_undo"])
        .saying("history"),
    // Polls miss a repair, so the records that the consumer processes next count as skipped.
    fault(Rights, &[Accused], "skipped offsets", UNDOS).saying("with the deletion or expiry"),
    fault(Rights, &[Accused], "skipped offsets", LOST_PLACES).saying("with the deletion or expiry"),
    fault(Rights, &[Accused], "skipped offsets", LOSSES)
        .saying("with the first commit after the loss")
        .rare(),
    // For the same reason, an undo that is run again rewinds the group.
    fault(Rights, &[FixMovedTwice], "skipped-records: undo", UNDOS).rare(),
    fault(Rights, &[FixMovedTwice], "lost-offsets: undo", UNDOS).rare(),
    // A replay refuses a polled history, and asks for the recorder that already runs.
    fault(Rights, &[RecipeFailed], "replay", &["replay_skipped"]).saying("needs a current history"),
    // Nothing says which checks are off, and a missing right is a warning.
    fault(Rights, &[Unannounced], "near-expiry is off", &["near_expiry"]),
    fault(Rights, &[Unannounced], "near-loss is off", LOSSES),
    fault(Rights, &[Accused], "check-refused", &["cluster"]).saying("AUTHORIZATION_FAILED"),
    // With a polled history, these alerts outlast an undo and an acknowledgement.
    fault(Rights, &[NeverEnded], "lost-offsets", UNDOS),
    fault(Rights, &[NeverEnded], "skipped-records", UNDOS),
    fault(Rights, &[NeverEnded], "lost-offsets", LOST_PLACES),
    fault(Rights, &[NeverEnded], "skipped-records", LOST_PLACES),
    fault(Rights, &[NeverEnded], "skipped-records", LOSSES),
    // Polls take the commits of a crash loop for a reset, whose undo repeats records.
    fault(Rights, &[Accused, NeverEnded], "skipped-records", &["crash_loop"]).saying("with the reset").rare(),
    fault(Rights, &[Accused], "skipped offsets", &["crash_loop"]).saying("with the reset").rare(),
    fault(Rights, &[FixRepeatedRecords, FixMovedTwice], "skipped-records: undo", &["crash_loop"]).rare(),
    fault(Rights, &[FixFailed], "skipped-records: undo", &["crash_loop"]).saying("NON_EMPTY_GROUP").rare(),
];
