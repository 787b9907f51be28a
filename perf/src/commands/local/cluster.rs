//! The parent process's handle on the supervisor: the child process that starts the temporary brokers and cleans them up.

use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;

use super::brokers::Ready;
use super::error::LocalError;
use super::flags::SUBCOMMAND;
use super::supervisor::{POLL_INTERVAL, Started};
use crate::input::interrupt::Interrupt;

/// A running temporary cluster. Dropping it waits until the brokers and their data are gone.
pub struct TemporaryCluster {
    supervisor: Child,
    lines: Receiver<String>,
}

impl TemporaryCluster {
    /// Starts the supervisor and waits until all brokers serve clients. `argv` is the whole command line, `corelog-perf local ...`.
    pub fn start(argv: &[String], interrupt: &Interrupt) -> Result<(Self, Ready), LocalError> {
        let mut supervisor = Command::new(std::env::current_exe()?)
            .args([SUBCOMMAND, "--supervisor"])
            .args(argv.iter().skip(2))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Use a separate process group, so that Ctrl-C does not reach the brokers: an interrupted run still reads its records back.
            .process_group(0)
            .spawn()?;
        let stdout = supervisor.stdout.take().expect("stdout is piped");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        let cluster = Self { supervisor, lines };
        while !interrupt.is_asked() {
            match cluster.lines.recv_timeout(POLL_INTERVAL) {
                Ok(line) => {
                    let started: Started = serde_json::from_str(&line).map_err(io::Error::from)?;
                    return Ok((cluster, started?));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(io::Error::other("it exited early").into());
                }
            }
        }
        Err(LocalError::Interrupted)
    }

    /// Kills the brokers and deletes their data. Returns the problems that occurred after they became ready.
    pub fn remove(mut self) -> Vec<String> {
        drop(self.supervisor.stdin.take());
        let line = self.lines.recv().unwrap_or_default();
        serde_json::from_str(&line).unwrap_or_else(|_| {
            let group = self.supervisor.id();
            vec![format!(
                "the supervisor exited early: stop the brokers with 'kill -- -{group}' and delete the corelog-local-* directory"
            )]
        })
    }
}

impl Drop for TemporaryCluster {
    fn drop(&mut self) {
        // `wait` first closes the supervisor's stdin, which tells the supervisor to clean up and exit.
        let _ = self.supervisor.wait();
    }
}
