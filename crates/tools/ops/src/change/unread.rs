//! Counts the records that a plan passes, for its warning and its question.

use milepost_kafka_admin::{counted, shown_name};

use super::steps::Document;
use crate::documents::offset_change::{Change, OffsetChange};
use crate::documents::positions::changes::{Effect, Moves, Step};

/// The records that a plan passes before their reader has committed them.
#[derive(Clone, Debug)]
pub struct Unread {
    /// Such as "465 unread records".
    pub amount: String,
    /// Such as "billing orders:3 and 2 more partitions".
    pub place: String,
}

impl Unread {
    /// `None` if it passes nothing. `is_bound`: the reader may have read some of them before a rewind.
    pub(super) fn in_plan(document: &Document, is_bound: bool) -> Option<Self> {
        match document {
            Document::Offsets(plan) => Self::in_groups(plan, is_bound),
            Document::Moves(plan) => Self::in_readers(plan, is_bound),
            _ => None,
        }
    }

    fn in_groups(plan: &OffsetChange, is_bound: bool) -> Option<Self> {
        let mut places = Vec::new();
        for group in &plan.groups {
            for partition in &group.partitions {
                let records = partition.way.and_then(|way| way.records).unwrap_or(0);
                if partition.change == Change::Skips && records > 0 {
                    places.push((records, group, partition));
                }
            }
        }
        let (_, group, largest) = places.iter().max_by_key(|(records, ..)| *records)?;

        let count = plan.groups.iter().map(|group| group.skipped).fold(0, i64::saturating_add);
        let is_bound = is_bound || plan.groups.iter().any(|group| group.is_share_group);
        let first = format!("{} {}:{}", shown_name(&group.group), largest.topic, largest.partition);
        Some(Self {
            amount: format!("{}{}", up_to(is_bound), counted(count, "unread record")),
            place: with_others(first, places.len() - 1, "more partition"),
        })
    }

    fn in_readers(plan: &Moves, is_bound: bool) -> Option<Self> {
        let steps: Vec<&Step> = plan.steps().filter(|step| step.effect == Effect::Skips).collect();
        let first = steps.first()?;

        // Systems count in different units, and some cannot count at all.
        let mut sum = Some(0_u64);
        let mut is_bound = is_bound;
        let unit = first
            .amount
            .as_ref()
            .map(|amount| amount.unit)
            .filter(|unit| !matches!(*unit, "bytes" | "milliseconds"));
        for step in &steps {
            let amount = step
                .amount
                .as_ref()
                .filter(|amount| Some(amount.unit) == unit && amount.quality != "at-least");
            sum = sum.zip(amount).map(|(sum, amount)| sum.saturating_add(amount.amount));
            is_bound |= amount.is_some_and(|amount| amount.quality == "at-most");
        }
        let amount = match (sum, &steps[..], &first.amount) {
            (Some(0), ..) => return None,
            (Some(count), ..) => format!("{}{}", up_to(is_bound), counted(count, "unread record")),
            (None, [_], Some(amount)) => format!("{} of unread records", amount.message),
            (None, ..) => "unread records".to_owned(),
        };
        let place = with_others(format!("{} {}", first.address, first.lane), steps.len() - 1, "more lane");
        Some(Self { amount, place })
    }
}

pub(super) fn only_back_note(count: usize, noun: &str) -> String {
    format!("the plan leaves {} alone, because the move could skip records there", counted(count, noun))
}

const fn up_to(is_bound: bool) -> &'static str {
    if is_bound { "up to " } else { "" }
}

pub(super) fn with_others(first: String, other_count: usize, noun: &str) -> String {
    if other_count == 0 { first } else { format!("{first} and {}", counted(other_count, noun)) }
}
