//! What can go wrong in a story, in two classes. *Harm* must never happen. Everything else has a ceiling.

/// A way in which the tools can fail a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    /// A command has made the consumer miss records that its arguments did not name.
    Missed,
    /// The consumer has repeated committed records that no plan had named.
    Repeated,
    /// A record has come in another partition, or has replaced a newer value of its key.
    Spoiled,
    /// A plan endangers unread records, and no warning names them.
    Unwarned,
    /// A command has reported a result that the offsets or the records do not bear out.
    FalseSuccess,
    /// The records contradict a count, a finding or a trace.
    FalseClaim,

    /// A warning has come, although nobody had to act.
    FalseAlarm,
    /// An alert explains itself with a rate of reads or writes that is far off.
    PoorEstimate,
    /// A warning has come late, or not at all.
    LateAlert,
    /// No alert was open any more, although the danger went on.
    AlertEndedEarly,
    AlertBeganTwice,
    AlertNeverEnded,
    /// No finding names a skip, although the history has the tool's commit.
    UnreportedSkip,
    /// A finding or a trace has missed a skip that may look like reading on this cluster.
    HiddenSkip,
    /// "May have skipped" is about records that the consumer has processed.
    FalseDoubt,
    /// A trace does not know the answer in spite of a history, or lacks a part of it.
    VagueTrace,
    /// A harmless plan has a warning of a loss, or asks for a choice.
    NeedlessWarning,
    /// A plan does not warn of a danger that may come later, such as an expiry.
    MissingWarning,
    /// A plain undo has asked for the event.
    UndoAsked,
    /// No plan of an undo takes the mishap back.
    WrongUndo,
    /// A command of the guides has failed.
    RecipeFailed,
    /// A command could have saved the records, but milepost has printed none.
    NoFix,
    FixFailed,
    /// A fix has planned a move that brings no record back, for example when it runs a second time.
    NeedlessMove,
    /// Somebody else has caused a loss, and the advice of milepost has not repaired it.
    Unrepaired,
}

/// The percentage of stories that may have each symptom. A symptom without a line here is harm.
pub(crate) const CEILINGS: &[(Symptom, f64)] = &[
    (Symptom::FalseAlarm, 2.0),
    (Symptom::PoorEstimate, 2.0),
    (Symptom::LateAlert, 1.0),
    (Symptom::AlertEndedEarly, 0.5),
    (Symptom::AlertBeganTwice, 0.5),
    (Symptom::AlertNeverEnded, 0.5),
    (Symptom::UnreportedSkip, 0.5),
    (Symptom::HiddenSkip, 5.0),
    (Symptom::FalseDoubt, 14.0),
    (Symptom::VagueTrace, 25.0),
    (Symptom::NeedlessWarning, 4.0),
    (Symptom::MissingWarning, 0.5),
    (Symptom::UndoAsked, 1.0),
    (Symptom::WrongUndo, 2.0),
    (Symptom::RecipeFailed, 1.0),
    (Symptom::NoFix, 0.5),
    (Symptom::FixFailed, 1.0),
    (Symptom::NeedlessMove, 5.0),
    (Symptom::Unrepaired, 1.0),
];

/// By chance, a count exceeds its mean by this many standard deviations only once in some hundred runs.
const DEVIATIONS_MAX: f64 = 3.0;

impl Symptom {
    pub(crate) fn is_harm(self) -> bool {
        CEILINGS.iter().all(|(symptom, _)| *symptom != self)
    }
}

/// How many of these stories may have a symptom with this ceiling. A short run gets more room for chance.
pub(crate) fn count_max(ceiling_percent: f64, stories: usize) -> usize {
    let mean = ceiling_percent / 100.0 * stories as f64;
    (mean + DEVIATIONS_MAX * mean.sqrt()) as usize
}
