//! Judges the tools by what was produced, processed and staged. It uses no code of the product, and
//! reads only the product's JSON, exit codes and printed commands.

pub(crate) mod alerts;
pub(crate) mod change;
pub(crate) mod evidence;
mod facts;
pub(crate) mod habit;
pub(crate) mod ledger;
pub(crate) mod mishap;
pub(crate) mod plan;
pub(crate) mod records;
pub(crate) mod table;
pub(crate) mod trace;

#[cfg(test)]
mod tests;

use serde_json::Value;

/// A way in which the tools can break one of the five properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    /// A healthy reader or cluster has got a warning, or an alert tells of a harm that has not happened.
    Accused,
    Unannounced,
    /// No alert was open any more, although the harm went on.
    EndedEarly,
    BeganTwice,
    NeverEnded,
    /// A command has exited with 0, and the consumer has missed records that its arguments did not name.
    Missed,
    /// The consumer has repeated records that no plan had named.
    Repeated,
    /// A harmless plan has a warning of a loss, or asks for a choice.
    NeedlessWarning,
    /// A plan has a wrong number of replayed or skipped records.
    Miscounted,
    /// A plan endangers unread records, and no warning names them.
    Unwarned,
    /// An undo does not take the last change back.
    WrongUndo,
    /// An undo has asked for the event in an ordinary case.
    UndoAsked,
    /// A command has written offsets that its dry run or its result has not shown.
    NotAsShown,
    /// A result says "verified", but records of its topic wait in a partition without an offset.
    FalselyVerified,
    RecipeFailed,
    /// The consumer does not catch up, although all commands have succeeded.
    StillBlocked,
    /// A command could have saved the records, but milepost has printed none that works.
    NoFix,
    FixFailed,
    FixLostRecords,
    FixRepeatedRecords,
    FixMovedTwice,
    /// A record has come in another partition, or has replaced a newer value of its key.
    FixSpoiledRecords,
    /// An answer of `trace` is false, or says less than the history knows.
    WrongTrace,
}

impl Symptom {
    pub(crate) fn property(self) -> &'static str {
        match self {
            Self::Accused => "quiet",
            Self::Unannounced | Self::EndedEarly | Self::BeganTwice | Self::NeverEnded => "announced",
            Self::Missed
            | Self::Repeated
            | Self::NeedlessWarning
            | Self::Miscounted
            | Self::Unwarned
            | Self::WrongUndo
            | Self::UndoAsked
            | Self::NotAsShown
            | Self::FalselyVerified
            | Self::RecipeFailed
            | Self::StillBlocked => "as planned",
            Self::NoFix
            | Self::FixFailed
            | Self::FixLostRecords
            | Self::FixRepeatedRecords
            | Self::FixMovedTwice
            | Self::FixSpoiledRecords => "no harm",
            Self::WrongTrace => "traced",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) symptom: Symptom,
    /// The rule, command or harm in question. With the symptom, it makes the failure's kind.
    pub(crate) subject: String,
    pub(crate) details: String,
}

impl Failure {
    pub(crate) fn new(symptom: Symptom, subject: &str, details: impl Into<String>) -> Self {
        Self { symptom, subject: subject.to_owned(), details: details.into() }
    }
}

/// The elements of a JSON list, which may be absent.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The content of a JSON string, which may be absent.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
