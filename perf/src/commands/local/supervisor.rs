//! The supervisor: a second `corelog-perf` process that owns the brokers and removes them when its stdin closes.
//!
//! The kernel closes that pipe however the parent exits, so the clean-up also runs after a second Ctrl-C, a panic or `kill -9`.
//! The supervisor writes two lines of JSON to stdout: a `Started` and, after the clean-up, a list of problems.

use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::brokers::{Brokers, Ready};
use super::error::StartError;
use super::flags::LocalArgs;
use crate::input::interrupt::Interrupt;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const START_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) type Started = Result<Ready, StartError>;

/// The main function of the supervisor process.
pub fn supervise(arguments: &LocalArgs, interrupt: &Interrupt) {
    let stdin = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let must_stop = || stdin.is_finished() || interrupt.is_asked();
    let mut brokers = match Brokers::create_directories(&arguments.dir) {
        Ok(brokers) => brokers,
        Err(error) => return send(&Started::Err(error)),
    };
    let started = brokers
        .spawn(arguments)
        .and_then(|()| await_ready(&mut brokers, must_stop));
    send(&started);
    let mut problems = Vec::new();
    if started.is_ok() {
        while !must_stop() {
            thread::sleep(POLL_INTERVAL);
        }
        problems = brokers.early_exits();
    }
    problems.extend(brokers.remove());
    send(&problems);
}

fn await_ready(brokers: &mut Brokers, must_stop: impl Fn() -> bool) -> Started {
    let deadline = Instant::now() + START_TIMEOUT;
    while !must_stop() {
        if let Some(ready) = brokers.ready()? {
            return Ok(ready);
        }
        if Instant::now() > deadline {
            return Err(StartError::Failed(format!(
                "the brokers were not ready within {} s\n{}",
                START_TIMEOUT.as_secs(),
                brokers.log_tails()
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(StartError::Failed(
        "interrupted before the brokers were ready".to_owned(),
    ))
}

fn send(message: &impl Serialize) {
    // Ignore write errors: the clean-up must run even if the parent has exited.
    let line = serde_json::to_string(message).unwrap_or_default();
    let _ = writeln!(io::stdout(), "{line}");
}
