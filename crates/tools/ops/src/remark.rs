//! Warnings and refusals as values. The command line words a remedy as a flag, and the page shows it as a
//! button.

use std::fmt;

use crate::{Code, Effect};

/// The most remarks with one code that a person gets one by one.
const SHOWN_MAX: usize = 2;

/// A warning or a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    /// The kind of the remark.
    pub code: Code,
    /// What is wrong, or may go wrong.
    pub message: String,
    /// What to do about it.
    pub remedy: Remedy,
}

/// What a person can do about a remark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Nothing, because the remark is a note.
    None,
    /// Move the group while it runs.
    Live,
    /// Leave the partitions alone that would move forward.
    OnlyBack,
    /// Leave the groups alone that have members.
    SkipNonEmpty,
    /// Accept that there is no undo.
    Irreversible,
    /// Move without a keeper, and so without a snapshot or an undo.
    NoSnapshot,
    /// Accept that the reader is created again.
    Recreate,
    /// Say where the partitions without an offset begin.
    BeginAt,
    /// Create the group.
    Create,
    /// Find the records of a copy by their content.
    ByRecord,
    /// Wait longer for a member that still commits.
    WaitForMembers,
    /// Wait longer for the missing members, or say that they are dead.
    AssumeDead,
    /// Accept these codes, which commas separate.
    Accept(String),
    /// Name this event.
    Event(String),
    /// Use this regular expression.
    Match(String),
    /// Run this command.
    Command(String),
    /// Do what this sentence says.
    Manual(String),
}

impl Remedy {
    /// Returns the name of the remedy in JSON.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Live => "live",
            Self::OnlyBack => "only-back",
            Self::SkipNonEmpty => "skip-non-empty",
            Self::Irreversible => "irreversible",
            Self::NoSnapshot => "no-snapshot",
            Self::Recreate => "recreate",
            Self::BeginAt => "begin-at",
            Self::WaitForMembers => "wait-for-members",
            Self::AssumeDead => "assume-dead",
            Self::Create => "create",
            Self::ByRecord => "by-record",
            Self::Accept(_) => "accept",
            Self::Event(_) => "event",
            Self::Match(_) => "match",
            Self::Command(_) => "command",
            Self::Manual(_) => "manual",
        }
    }

    /// Returns the codes, event, expression, command or sentence of a remedy that has one.
    pub fn value(&self) -> Option<&str> {
        match self {
            Self::Accept(text)
            | Self::Event(text)
            | Self::Match(text)
            | Self::Command(text)
            | Self::Manual(text) => Some(text),
            _ => None,
        }
    }
}

impl Remark {
    /// The most warnings with one code that a change keeps.
    pub(crate) const ALIKE_MAX: usize = 1_000;

    /// A note, which asks nothing of anybody.
    pub fn note(code: Code, message: impl Into<String>) -> Self {
        Self::new(code, message, Remedy::None)
    }

    /// A remark with any remedy. Only a note has none.
    pub fn new(code: Code, message: impl Into<String>, remedy: Remedy) -> Self {
        debug_assert_eq!(code.effect() == Effect::Note, remedy == Remedy::None, "{code:?}");
        Self { code, message: message.into(), remedy }
    }

    /// A remark whose remedy is a sentence.
    pub fn manual(code: Code, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(code, message, Remedy::Manual(remedy.into()))
    }

    /// Returns the refusal of a change that lacks consent for these codes, or `None` if there are none.
    pub fn not_accepted(codes: impl IntoIterator<Item = Code>) -> Option<Self> {
        let names: Vec<&str> = codes.into_iter().map(Code::name).collect();
        if names.is_empty() {
            return None;
        }
        Some(Self::new(Code::NotAccepted, "a warning needs consent", Remedy::Accept(names.join(","))))
    }

    /// Whether a script must accept the remark's code.
    pub fn needs_consent(&self) -> bool {
        self.code.effect() == Effect::Consent
    }

    /// Prepares remarks for a person: it sorts them so that notes come first, and replaces many
    /// remarks of one code by the first of them, with a count.
    pub fn fold(remarks: &[Self]) -> Vec<Self> {
        let mut sorted: Vec<&Self> = remarks.iter().collect();
        let kind = |remark: &Self| (remark.code.effect(), remark.code);
        sorted.sort_by_key(|remark| kind(remark));

        let mut folded = Vec::new();
        for alike in sorted.chunk_by(|remark, next| kind(remark) == kind(next)) {
            if alike.len() <= SHOWN_MAX {
                folded.extend(alike.iter().copied().cloned());
                continue;
            }
            let bound = if alike.len() >= Self::ALIKE_MAX { "at least " } else { "" };
            let message = format!("{} (and {bound}{} more like this)", alike[0].message, alike.len() - 1);
            folded.push(Self { message, ..alike[0].clone() });
        }
        folded
    }
}

/// Shows the message, and also the remedy if that needs neither a flag nor a button.
impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Remedy::Manual(words) => write!(f, "{}; {words}", self.message),
            Remedy::Command(command) => write!(f, "{}: {command}", self.message),
            _ => f.write_str(&self.message),
        }
    }
}
