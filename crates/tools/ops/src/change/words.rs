//! Phrases that the messages of several changes share.

use milepost_kafka_admin::counted;

/// Returns the note about the partitions or lanes that a reset leaves alone because it may only go back.
pub(super) fn only_back_note(count: usize, noun: &str) -> String {
    format!("the plan leaves {} alone, because the move could skip records there", counted(count, noun))
}

/// Names one thing and counts the rest, as in "orders:3 and 2 more partitions".
pub(super) fn with_others(first: String, other_count: usize, noun: &str) -> String {
    if other_count == 0 { first } else { format!("{first} and {}", counted(other_count, noun)) }
}
