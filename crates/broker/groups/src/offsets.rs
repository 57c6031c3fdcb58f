//! Committed offsets: OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete, and what happens to them
//! when a topic is deleted or gets more partitions.

mod commit;
mod delete;
mod deleted_topics;
mod fetch;
mod guard;
mod limits;
mod starts;
mod transactional;

pub(crate) use commit::{offset_commit, offset_record};
pub(crate) use delete::offset_delete;
pub(crate) use deleted_topics::remove_offsets_of_topics;
pub(crate) use fetch::offset_fetch;
pub(crate) use limits::check_offset;
pub(crate) use starts::{commit_starts, is_leftover_start};
pub(crate) use transactional::txn_offset_commit;
