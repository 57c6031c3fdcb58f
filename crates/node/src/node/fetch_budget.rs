//! How much all fetches together may read in a step.

/// The budget from the beginning of one step to that of the next: about a millisecond.
const STEP_BYTES: usize = 1 << 20;
/// What fetches that have read a part get if the others have used everything, so that none waits for ever.
const PAUSED_BYTES_MIN: usize = STEP_BYTES / 8;

/// The work that fetches may still do. The unit is the time that it takes to read one byte from a file into new memory.
#[derive(Debug)]
pub(super) struct ReadBudget {
    left_bytes: usize,
}

impl Default for ReadBudget {
    fn default() -> Self {
        Self { left_bytes: STEP_BYTES }
    }
}

impl ReadBudget {
    pub(super) fn refill(&mut self) {
        *self = Self::default();
    }

    pub(super) fn is_spent(&self) -> bool {
        self.left_bytes == 0
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.left_bytes = self.left_bytes.saturating_sub(bytes);
    }

    /// The fetches that have read a part have their turn.
    pub(super) fn begin_paused(&mut self) {
        self.left_bytes = self.left_bytes.max(PAUSED_BYTES_MIN);
    }
}
