//! Translates a group's position into a mirrored log, by the content of the records around the position.
//!
//! A mirror gives records other offsets, may repeat some after a restart, and may lag. A translation may make
//! the group read records again. But under the assumptions of its [`Proof`], it never passes a record that
//! the group has not read. Without a proof, the result is a [`Refusal`]. Records are compared by fingerprint:
//! the timestamp, and a hash of key and value. There are two rules.
//!
//! **By marks.** A mark is the fingerprints of a few consecutive records before the position. The search
//! finds the first occurrence of the mark in the target, and answers with the offset after it. If the mirror
//! has not copied these records yet, it tries marks from further back. This rule needs no access to the
//! source, so an export can store the [`Marks`]. But it is safe only if the target has the original of the
//! mark. Otherwise the first match could be equal records further on. So the rule refuses a target that is
//! compacted, that replaces timestamps, or that does not begin before the mark.
//!
//! **By unread records.** If the marks give no exact answer and the source can be read, the search collects
//! the fingerprints of all records that the group has not read, and of the records that it read last. It goes
//! through the target up to the first record that equals an unread one, and answers with the offset after the
//! last read record before that.
//!
//! In this example each letter is a fingerprint, and a mark has two records, not the usual eight. The group
//! is at 103, so it has read A, B and C.
//!
//! ```text
//! source      100 A   101 B   102 C | 103 D   104 E
//! target       40 A    41 B    42 C |  43 D    44 E
//! compacted    40 A    41 B |          43 D    44 E
//! ```
//!
//! In the complete target, the mark B C matches at 41 and 42, so the answer is 43. The compacted target has
//! lost C, and marks do not apply. There the second rule passes A and B, stops at the unread D, and answers
//! 42, from where a consumer gets D first. If D were equal to B, that rule would stop at 41, and the group
//! would read B again: [`Precision::Ambiguous`].
//!
//! `search` has the rules, and sees logs only through a trait. `remote` runs the searches in real
//! clusters, where `waves` lets them advance together. `ops` calls this module for copies and exports.

mod answer;
mod log;
mod marks;
#[cfg(test)]
mod model_tests;
mod remote;
mod search;
mod waves;

pub use answer::{Located, Match, Precision, Proof, Refusal};
pub use marks::Marks;
pub use remote::{Limits, MarksByPosition, Sought, locate, read_marks};
