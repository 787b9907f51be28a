//! A thread for periodic work that belongs to the process and must not wait for any executor.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{io, thread};

/// The thread ends when this is dropped.
pub struct PeriodicThread {
    waker: mpsc::SyncSender<()>,
}

impl PeriodicThread {
    /// Calls `step` at once, and again after each pause that it returns.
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

    /// Ends the current pause, or the next one if a step is running. Does not block.
    #[doc(hidden)]
    pub fn wake(&self) {
        // A full channel already holds a wake-up.
        let _ = self.waker.try_send(());
    }
}
