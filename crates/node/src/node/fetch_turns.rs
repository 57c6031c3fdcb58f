//! How fetches share the budget of a step (`fetch_budget`), and the response of one that took several steps.
//!
//! Fetches that were woken or have just arrived come first. Those that have read a part get the rest of the budget, the oldest first,
//! after the step has begun its rounds. So a consumer at the end of a log does not wait until others have caught up.

use bytes::Bytes;
use milepost_model::Now;
use milepost_wire::encode_around_records;
use milepost_wire::messages::fetch::FetchResponse;

use super::Node;
use super::fetch_waits::{FetchWaits, WaitPolicy};
use super::request::RequestKey;

impl Node {
    /// Whether fetches must wait for the next step. Without an ownership they are refused, which needs no budget.
    pub(crate) fn is_fetch_budget_spent(&self) -> bool {
        self.ownership.as_ref().is_some_and(|owned| owned.waits.fetches.budget.is_spent())
    }

    /// A fetch has worked for as long as it takes to read this many bytes from a file.
    pub(crate) fn spend_fetch_budget(&mut self, bytes: usize) {
        if let Some(fetches) = self.fetches_mut() {
            fetches.budget.spend(bytes);
        }
    }

    /// Continues the fetches that have read a part, as far as the budget allows.
    pub(super) fn continue_paused_fetches(&mut self, now: Now, done: &mut dyn FnMut(&'static str)) {
        let Some(fetches) = self.fetches_mut().filter(|fetches| fetches.has_paused()) else { return };
        fetches.budget.begin_paused();
        while let Some(wait) = self.fetches_mut().and_then(FetchWaits::take_paused) {
            wait.read_again(self, WaitPolicy::UntilDeadline);
        }
        // Requests may have waited for these responses.
        self.release_answers(now);
        done("reading for fetches");
    }

    /// As [`Node::respond`], without a copy of the records. Those in `response` are empty. `sizes` has their real size for each of its
    /// partitions, and `pieces` all of them in order. No piece belongs to two partitions.
    pub(crate) fn respond_with_records(
        &self,
        key: &RequestKey,
        response: &FetchResponse<'_>,
        sizes: &[usize],
        pieces: Vec<Bytes>,
    ) {
        self.audit_response(key, response);
        self.connections.borrow_mut().respond_with(key, response, &[], |out, response| {
            let around = encode_around_records(response, sizes, key.version, key.correlation_id)?;
            let mut sizes = sizes.iter().copied().filter(|size| *size > 0);
            let mut pieces = pieces.into_iter();
            for part in around {
                out.push(part);
                let mut left_bytes = sizes.next().unwrap_or(0);
                while left_bytes > 0 {
                    let piece = pieces.next().expect("the sizes are those of the pieces");
                    left_bytes -= piece.len();
                    out.push(piece.into());
                }
            }
            Ok(())
        });
    }
}
