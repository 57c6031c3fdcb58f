//! Finds the sequence of a time or of a shift. Filters and deletions leave gaps, so only the stream can tell.

use milepost_model::Timestamp;
use milepost_positions::Problem;

use super::answers::Message;
use super::reader::Log;

/// The most messages that a shift counts one by one.
pub(super) const COUNTED_MAX: usize = 10_000;

/// A function that returns the first message from a sequence on.
pub(super) type Lookup<'a> = dyn FnMut(u64) -> Result<Option<Message>, Problem> + 'a;

/// Returns the first sequence of this time or later. It bisects, because old servers cannot search by time.
pub(super) fn since(log: &Log, time: Timestamp, lookup: &mut Lookup<'_>) -> Result<u64, Problem> {
    let mut low = log.start();
    let mut high = log.end();
    while low < high {
        let middle = low + (high - low) / 2;
        match lookup(middle)? {
            // After a gap, the message lies beyond `middle`, and the search goes on after it.
            Some(message) if message.time.0 < time => low = message.seq.clamp(middle, high - 1) + 1,
            _ => high = middle,
        }
    }
    Ok(low)
}

/// Returns the sequence that is `count` of the consumer's messages away from `next`, or `None` if the stream
/// does not have that many.
pub(super) fn shifted(
    log: &Log,
    next: u64,
    count: i64,
    lookup: &mut Lookup<'_>,
) -> Result<Option<u64>, Problem> {
    let start = log.start();
    let end = log.end();
    let next = next.clamp(start, end);

    // Without a filter or a gap, each sequence is one message, and nothing needs to be looked up.
    if log.is_dense() || count == 0 {
        return Ok(next.checked_add_signed(count).filter(|to| (start..=end).contains(to)));
    }

    let mut wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    let mut counter = Counter { lookup, lookups_left: COUNTED_MAX };
    if count > 0 {
        let passed = counter.sequences_between(next, end, wanted)?;
        return Ok(passed.get(wanted - 1).map(|last| last + 1));
    }

    // A stream can only be searched forwards. So a shift back searches windows before `next`, each twice as
    // wide as the last.
    let mut until = next;
    let mut width = count.unsigned_abs();
    while until > start {
        let from = until.saturating_sub(width).max(start);
        let found = counter.sequences_between(from, until, usize::MAX)?;
        if found.len() >= wanted {
            return Ok(Some(found[found.len() - wanted]));
        }
        wanted -= found.len();
        until = from;
        width = width.saturating_mul(2);
    }
    Ok(None)
}

/// Returns how many of `expected` messages are missing in `from..until`. The caller keeps `expected` within
/// [`COUNTED_MAX`].
pub(super) fn missing_between(
    from: u64,
    until: u64,
    expected: u64,
    lookup: &mut Lookup<'_>,
) -> Result<u64, Problem> {
    let mut counter = Counter { lookup, lookups_left: COUNTED_MAX };
    let found = counter.sequences_between(from, until, usize::try_from(expected).unwrap_or(usize::MAX))?;
    Ok(expected.saturating_sub(found.len() as u64))
}

/// Finds messages one by one, and fails after [`COUNTED_MAX`] lookups.
struct Counter<'a, 'b> {
    lookup: &'a mut Lookup<'b>,
    lookups_left: usize,
}

impl Counter<'_, '_> {
    /// Returns the sequences of the first `count_max` messages in `from..until`.
    fn sequences_between(
        &mut self,
        mut from: u64,
        until: u64,
        count_max: usize,
    ) -> Result<Vec<u64>, Problem> {
        let mut found = Vec::new();
        while from < until && found.len() < count_max {
            if self.lookups_left == 0 {
                return Err(Problem::other(format!(
                    "with a filter or deleted messages, a shift counts at most {COUNTED_MAX} messages; give a sequence or a time"
                )));
            }
            self.lookups_left -= 1;

            let Some(message) = (self.lookup)(from)?.filter(|message| message.seq < until) else { break };
            found.push(message.seq);
            from = message.seq + 1;
        }
        Ok(found)
    }
}
