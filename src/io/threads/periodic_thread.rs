//! A thread for periodic work that belongs to the process and must not wait for any executor.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{io, thread};

/// A handle to a thread that runs a function periodically. The thread exits when the handle is dropped.
pub struct PeriodicThread {
    waker: mpsc::SyncSender<()>,
}

impl PeriodicThread {
    /// Starts a thread that calls `step` immediately and then repeatedly. Each call returns how long to sleep before the next one.
    pub fn start(
        name: &str,
        mut step: impl FnMut() -> Duration + Send + 'static,
    ) -> io::Result<Self> {
        let (waker, woken) = mpsc::sync_channel(1);
        let run =
            move || while woken.recv_timeout(step()) != Err(RecvTimeoutError::Disconnected) {};
        thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { waker })
    }

    /// Makes the thread call `step` now, or right after the current call if one is running. Does not block.
    pub fn wake(&self) {
        // Ignore a full channel: it already holds a wake-up.
        let _ = self.waker.try_send(());
    }
}
