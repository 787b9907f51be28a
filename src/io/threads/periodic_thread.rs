//! A thread for periodic work that belongs to the process and must not wait for any executor.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{io, thread};

/// The thread ends when this is dropped.
pub struct PeriodicThread {
    _stop: mpsc::Sender<()>,
}

impl PeriodicThread {
    /// Calls `step` at once, and again after each pause that it returns.
    pub fn start(
        name: &str,
        mut step: impl FnMut() -> Duration + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let run = move || while stopped.recv_timeout(step()) == Err(RecvTimeoutError::Timeout) {};
        thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { _stop: stop })
    }
}
