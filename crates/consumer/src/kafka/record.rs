//! A record in the hands of a worker.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Instant;

use rdkafka::message::OwnedMessage;

use super::dispatch::{Delivered, Lease};
use super::error::Cause;
use super::shared::Shared;

/// A record to process. It derefs to rdkafka's message, and can move to any thread or task.
///
/// Dropping it unfinished counts as a failure, unless its partition is being revoked or the consumer is stopping.
#[must_use = "call `finish` after the work"]
pub struct Record {
    shared: Arc<Shared>,
    /// `None` only while the record is consumed.
    work: Option<(Lease, Delivered)>,
}

impl Record {
    pub(super) fn new(shared: &Arc<Shared>, work: (Lease, Delivered)) -> Self {
        Self { shared: Arc::clone(shared), work: Some(work) }
    }

    /// Reports that the record needs no more work, so that a commit may pass it.
    pub fn finish(mut self) {
        if let Some((lease, record)) = self.work.take() {
            record.token.finish();
            self.shared.report(|dispatch| dispatch.finished(&lease, None));
        }
    }

    /// Reports that the work failed. [`crate::OnFailure`] decides what follows.
    pub fn fail(mut self, cause: impl Into<Cause>) {
        self.give_back(Some(cause.into()));
    }

    /// Whether the consumer has given the partition up. The next owner gets the record again, so long work can stop.
    pub fn is_revoked(&self) -> bool {
        self.delivered().token.is_revoked()
    }

    fn delivered(&self) -> &Delivered {
        &self.work.as_ref().expect("only the methods that consume a record take its work").1
    }

    fn give_back(&mut self, cause: Option<Cause>) {
        if let Some((lease, record)) = self.work.take() {
            self.shared.report(|dispatch| dispatch.record_failed(lease, record, cause, Instant::now()));
        }
    }
}

impl Deref for Record {
    type Target = OwnedMessage;

    fn deref(&self) -> &OwnedMessage {
        &self.delivered().message
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Record").field(&self.delivered().message).finish()
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.give_back(None);
    }
}
