//! The records around a position, and the skip of one of them.

use milepost_model::Timestamp;

/// A message, or a change of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The name of its lane.
    pub lane: String,
    /// Its place in the system's notation. The messages of a batch share one.
    pub offset: String,
    /// What the reader has done with it.
    pub progress: Progress,
    /// When it was written.
    pub time: Option<Timestamp>,
    /// When it is to be delivered, if its producer has scheduled it.
    pub due: Option<Timestamp>,
    /// Its key or subject.
    pub key: Option<String>,
    /// Its content.
    pub value: Option<Vec<u8>>,
    /// Its headers or properties.
    pub headers: Vec<(String, String)>,
}

/// What a reader has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The record is before the position. The reader may have read or skipped it.
    Before,
    /// The record is the first that is not read.
    Next,
    /// The record comes later, and is acknowledged already.
    Acknowledged,
    /// The record was delivered, and the system does not tell whether it is acknowledged.
    Delivered,
    /// The system holds the record back until it is due.
    Scheduled,
    /// The record comes later.
    Ahead,
}

impl Progress {
    /// Its name in tables and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Before => "before",
            Self::Next => "next",
            Self::Acknowledged => "acknowledged",
            Self::Delivered => "delivered",
            Self::Scheduled => "scheduled",
            Self::Ahead => "ahead",
        }
    }
}

/// How many records of each lane to read.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The number of records before the position.
    pub before: u32,
    /// The number of records from the position on.
    pub after: u32,
}

/// The records in a window.
#[derive(Clone, Debug, Default)]
pub struct Excerpt {
    /// The records, by lane, in the order in which the reader gets them.
    pub records: Vec<Record>,
    /// What else the user should know.
    pub notes: Vec<String>,
}

/// The part of a plan that passes over one record, and does not repeat the later records that are finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip {
    /// The place of the record.
    pub offset: String,
    /// The record, or all of its batch.
    pub records: Vec<Record>,
    /// How the record is skipped.
    pub method: SkipMethod,
}

/// How a record is skipped, and what shows that it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipMethod {
    /// The position moves to the target of the step.
    Move,
    /// The first open message is closed, and the position moves at least past it. The request names the
    /// message, so a program may read meanwhile.
    CloseFirst,
    /// A later message is closed. The position stays, and one message less is open.
    CloseLater {
        /// How many messages are open before the skip.
        open: u64,
    },
}
