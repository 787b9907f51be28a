//! Handles SIGTERM and SIGINT: the first signal stops cleanly, and the second exits immediately.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;

use signal_hook::consts::signal::{SIGINT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;

const STOP_SIGNALS: [i32; 2] = [SIGTERM, SIGINT];

/// Calls `stop` on a separate thread at the first SIGTERM or SIGINT. A second signal exits the process from within the signal handler, so
/// a hung thread cannot delay the exit.
pub(super) fn on_stop_signal(stop: impl FnOnce() + Send + 'static) -> io::Result<()> {
    on_first_signal(|signal| {
        let name = if signal == SIGTERM {
            "SIGTERM"
        } else {
            "SIGINT"
        };
        tracing::info!("{name}: shutting down; a second signal exits immediately");
        stop();
    })
}

/// Like `on_stop_signal`, without logging. `stop` receives the number of the signal.
pub(super) fn on_first_signal(stop: impl FnOnce(i32) + Send + 'static) -> io::Result<()> {
    let asked_before = Arc::new(AtomicBool::new(false));
    for signal in STOP_SIGNALS {
        // Register the check of `asked_before` ahead of the handler that sets it. In the other order, the first signal would already exit.
        flag::register_conditional_shutdown(signal, 128 + signal, asked_before.clone())?;
        flag::register(signal, asked_before.clone())?;
    }
    let mut signals = Signals::new(STOP_SIGNALS)?;
    let wait = move || {
        if let Some(signal) = signals.forever().next() {
            stop(signal);
        }
    };
    thread::Builder::new()
        .name("signals".to_owned())
        .spawn(wait)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};
    use std::time::Duration;

    use rustix::process::{Pid, Signal, kill_process};

    /// Set in the process that the test below starts.
    const CHILD: &str = "CORELOG_TEST_STOP_HANGS";

    /// Not a real test: this is the child process that the test below sends signals to. Its shutdown hangs.
    #[test]
    fn a_process_whose_stop_hangs() {
        if std::env::var_os(CHILD).is_none() {
            return;
        }
        on_stop_signal(|| {
            println!("\nstopping");
            thread::sleep(Duration::MAX);
        })
        .unwrap();
        println!("\nrunning");
        thread::sleep(Duration::MAX);
    }

    #[test]
    fn the_first_signal_starts_a_shutdown_and_the_second_exits_even_if_it_hangs() {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--nocapture", "a_process_whose_stop_hangs"])
            .env(CHILD, "1")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let pid = Pid::from_child(&child);
        let mut lines = BufReader::new(child.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        assert!(lines.any(|line| line == "running"));
        kill_process(pid, Signal::TERM).unwrap();
        assert!(lines.any(|line| line == "stopping"));
        kill_process(pid, Signal::INT).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(128 + SIGINT));
    }
}
