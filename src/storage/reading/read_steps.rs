//! Limits how much work a read may do before it yields the core to other tasks.

/// How many batch headers and memory pieces a read processes before it yields to other tasks. That takes about 0.2 ms.
pub const READ_STEPS_PER_SLICE: usize = 4096;

/// The steps left in a read's current time slice. A step is reading one batch header or referencing one piece of memory, and takes tens
/// of nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct ReadSteps {
    left: usize,
    taken: u64,
}

impl ReadSteps {
    /// The budget for one time slice of a read that yields to other tasks between slices.
    pub fn slice() -> Self {
        Self {
            left: READ_STEPS_PER_SLICE,
            taken: 0,
        }
    }

    /// An unlimited budget, for work that is already bounded in another way.
    pub fn unbounded() -> Self {
        Self {
            left: usize::MAX,
            taken: 0,
        }
    }

    /// Resets the budget for the next slice of the same read.
    pub fn next_slice(&mut self) {
        self.left = READ_STEPS_PER_SLICE;
    }

    pub fn take(&mut self, steps: usize) {
        self.left = self.left.saturating_sub(steps);
        self.taken += steps as u64;
    }

    /// How many buffer slices a read may collect at once: about half of the remaining budget, so that the rest is left for the batch headers in them.
    pub fn pieces_max(&self) -> usize {
        self.left.clamp(2, READ_STEPS_PER_SLICE) / 2
    }

    pub fn is_used_up(&self) -> bool {
        self.left == 0
    }

    /// The steps taken in all slices.
    #[cfg(test)]
    pub(crate) fn taken(&self) -> u64 {
        self.taken
    }
}
