//! The bounded queue between the threads that log and the thread that writes.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A queue of log lines, bounded in bytes. Its lock is never held during a write, so a blocked writer thread blocks no other thread.
pub(super) struct LineQueue {
    bytes_max: usize,
    state: Mutex<State>,
    pushed: Condvar,
    drained: Condvar,
}

struct State {
    lines: VecDeque<Vec<u8>>,
    /// The total size of `lines` and of the line that is being written.
    unwritten_bytes: usize,
}

impl LineQueue {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            state: Mutex::new(State {
                lines: VecDeque::new(),
                unwritten_bytes: 0,
            }),
            pushed: Condvar::new(),
            drained: Condvar::new(),
        }
    }

    /// Queues a line. Returns false if that would exceed `bytes_max`.
    pub(super) fn try_push(&self, line: &[u8]) -> bool {
        self.push(line, self.bytes_max)
    }

    /// Queues a line even if the queue is full. Use this for the last message of the process, which says why it exits.
    pub(super) fn push_beyond_limit(&self, line: &[u8]) {
        self.push(line, usize::MAX);
    }

    fn push(&self, line: &[u8], bytes_max: usize) -> bool {
        let mut state = self.lock();
        if state.unwritten_bytes + line.len() > bytes_max {
            return false;
        }
        state.unwritten_bytes += line.len();
        state.lines.push_back(line.to_vec());
        drop(state);
        self.pushed.notify_one();
        true
    }

    /// Waits up to `wait_max` for a line, and passes it to `write` together with whether it was the last one queued.
    pub(super) fn write_next(&self, wait_max: Duration, write: impl FnOnce(&[u8], bool)) {
        let (mut state, _) = self
            .pushed
            .wait_timeout_while(self.lock(), wait_max, |state| state.lines.is_empty())
            .unwrap_or_else(PoisonError::into_inner);
        let Some(line) = state.lines.pop_front() else {
            return;
        };
        let is_last = state.lines.is_empty();
        drop(state);
        write(&line, is_last);
        let mut state = self.lock();
        state.unwritten_bytes -= line.len();
        if state.unwritten_bytes == 0 {
            self.drained.notify_all();
        }
    }

    /// Waits up to `wait_max` until every line has been written.
    pub(super) fn flush(&self, wait_max: Duration) {
        let is_pending = |state: &mut State| state.unwritten_bytes > 0;
        drop(
            self.drained
                .wait_timeout_while(self.lock(), wait_max, is_pending),
        );
    }

    /// The panic hook uses the queue too, so a poisoned lock must not panic again.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_refuses_all_but_the_last_message_and_keeps_the_order() {
        let queue = LineQueue::new(8);
        assert!(queue.try_push(b"one\n") && queue.try_push(b"two\n"));
        assert!(!queue.try_push(b"lost\n"));
        queue.push_beyond_limit(b"last\n");
        let mut written = Vec::new();
        for _ in 0..4 {
            queue.write_next(Duration::ZERO, |line, _| written.extend_from_slice(line));
        }
        assert_eq!(written, b"one\ntwo\nlast\n");
        assert!(queue.try_push(b"again\n"));
    }
}
