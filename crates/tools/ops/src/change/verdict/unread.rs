//! Adds up what the moves of a plan pass, for its warnings and its question.

use std::collections::BTreeSet;

use milepost_kafka_admin::counted;
use milepost_kafka_admin::recorded::passage::{Passage, Start};
use milepost_positions::{Measure, Quality, Unit};

use super::Named;
use crate::change::words::with_others;
use crate::log::Kind;
use crate::{Code, Effect, Remark, Remedy};

/// One move forward, with its verdict.
pub(in crate::change) struct Judged {
    /// The group or address.
    pub(super) reader: String,
    /// The partition or lane.
    pub(super) lane: String,
    /// What further lanes are called.
    pub(super) noun: &'static str,
    /// How much it passes that is not known to be read, if the system tells that.
    pub(in crate::change) amount: Option<Measure>,
    /// The partition and the offsets that a history shows as missed or not checked.
    pub(super) doubtful: Option<String>,
    pub(super) passage: Passage,
    pub(super) named: Named,
    pub(super) code: Option<Code>,
}

impl Judged {
    /// Whether the plan and its question count the move as a skip.
    pub(super) fn is_skip(&self) -> bool {
        self.code.is_some() || (self.named == Named::End && self.passage.start != Start::NewGroup)
    }
}

/// The records that a plan passes before their reader has committed them.
#[derive(Clone, Debug)]
pub struct Unread {
    /// Such as "465 unread records".
    pub amount: String,
    /// Such as "billing orders:3 and 2 more partitions".
    pub place: String,
}

/// Words the verdicts of one plan. Only the words depend on the kind of its request.
pub(in crate::change) struct Totals<'a> {
    pub(in crate::change) moves: &'a [Judged],
    pub(in crate::change) kind: Kind,
}

impl Totals<'_> {
    /// Returns all that the plan skips, or `None` if it skips nothing.
    pub(in crate::change) fn unread(&self) -> Option<Unread> {
        self.sum(&self.select(Judged::is_skip))
    }

    /// Returns one warning for each code.
    pub(in crate::change) fn warnings(&self) -> Vec<Remark> {
        let codes: BTreeSet<Code> = self.moves.iter().filter_map(|judged| judged.code).collect();
        codes.into_iter().filter_map(|code| self.warning(code)).collect()
    }

    /// Tells of the offsets that the plan passes without a warning, although nothing shows them as read.
    pub(in crate::change) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        // An undo gives a group its own offsets back.
        let starts = self.select(|judged| {
            judged.passage.start == Start::NewGroup && judged.named != Named::Undo && !judged.is_skip()
        });
        if !starts.is_empty() {
            let records =
                counted(starts.iter().map(|judged| judged.passage.passed.total()).sum::<u64>(), "record");
            notes.push(format!("the plan starts after up to {records}"));
        }

        let assumed = self.select(|judged| {
            judged.passage.start == Start::Valid && judged.passage.passed.assumed > 0 && !judged.is_skip()
        });
        for moves in assumed.chunk_by(|judged, next| judged.reader == next.reader) {
            let records =
                counted(moves.iter().map(|judged| judged.passage.passed.assumed).sum::<u64>(), "record");
            let reader = &moves[0].reader;
            notes.push(format!("{reader}: the undo passes {records} that the history does not show as read"));
        }
        notes
    }

    /// The reader has read the records before such a rewind, also if no history shows that.
    fn may_take_back_rewind(&self) -> bool {
        matches!(self.kind, Kind::Undo | Kind::Restore)
    }

    fn select(&self, is_wanted: impl Fn(&Judged) -> bool) -> Vec<&Judged> {
        self.moves.iter().filter(|judged| is_wanted(judged)).collect()
    }

    fn warning(&self, code: Code) -> Option<Remark> {
        let moves = self.select(|judged| judged.code == Some(code));
        let Unread { amount, place } = self.sum(&moves)?;
        let subject = if self.kind == Kind::Undo { "undo" } else { "move" };
        let has_start = |start| moves.iter().any(|judged| judged.passage.start == start);
        let why = if code == Code::EndsReplay {
            ", and so ends a replay"
        } else if has_start(Start::BeyondEnd) {
            ", because an offset beyond the end of the log does not show what the group has read"
        } else if has_start(Start::Missing) {
            ", because a partition without an offset counts from the start of its log"
        } else {
            ""
        };

        let mut message = format!("the {subject} SKIPS {amount} in {place}{why}");
        // The group has read most of what an undo passes, so the other offsets are worth naming.
        if self.may_take_back_rewind()
            && let Some(doubtful) = moves.iter().find_map(|judged| judged.doubtful.as_ref())
        {
            message += &format!("; the group may never have read {doubtful}");
        }
        let remedy = if code.effect() == Effect::Note {
            Remedy::None
        } else if self.kind == Kind::Reset {
            Remedy::OnlyBack
        } else {
            Remedy::Manual("check that nobody needs them".to_owned())
        };
        Some(Remark::new(code, message, remedy))
    }

    fn sum(&self, moves: &[&Judged]) -> Option<Unread> {
        let place = place(moves)?;
        let Some(unread) = sum_records(moves) else {
            // A single lane can still name its amount in its own unit.
            let amount = match moves {
                [Judged { amount: Some(amount), .. }] => format!("{amount} of unread records"),
                _ => "unread records".to_owned(),
            };
            return Some(Unread { amount, place });
        };

        let is_bound = unread.quality == Quality::AtMost || self.may_take_back_rewind();
        let up_to = if is_bound { "up to " } else { "" };
        let unread_records = format!("{up_to}{}", counted(unread.amount, "unread record"));
        let read: u64 = moves.iter().map(|judged| judged.passage.passed.read).sum();
        let replay = format!("the replay of {}", counted(read, "record"));
        let amount = match (unread.amount, read) {
            (_, 0) => unread_records,
            (0, _) => replay,
            _ => format!("{unread_records} and {replay}"),
        };
        Some(Unread { amount, place })
    }
}

/// Names the move that passes the most, and counts the others. Returns `None` if there is no move.
fn place(moves: &[&Judged]) -> Option<String> {
    let size =
        |judged: &&&Judged| judged.amount.map_or(0, |amount| amount.amount) + judged.passage.passed.read;
    let largest = moves.iter().max_by_key(size)?;
    Some(with_others(format!("{} {}", largest.reader, largest.lane), moves.len() - 1, largest.noun))
}

/// Adds up the records that these moves skip. Returns `None` if that is not possible: systems count in
/// different units, some count bytes or time, some know only a lower bound, and some cannot count at all.
fn sum_records(moves: &[&Judged]) -> Option<Measure> {
    let (first, others) = moves.split_first()?;
    let mut sum = first.amount?;
    for judged in others {
        sum = sum.combined_with(judged.amount?)?;
    }
    if matches!(sum.unit, Unit::Bytes | Unit::Milliseconds) || sum.quality == Quality::AtLeast {
        return None;
    }
    Some(sum)
}
