//! Kills and restarts brokers with the user's `--kill-command` and `--restart-command`, and tracks which brokers are down.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::error::StepError;
use super::flags::ReproduceArgs;

/// A kill or restart command that runs for longer than this is killed, and its step fails.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct Faults<'a> {
    flags: &'a ReproduceArgs,
    log: PathBuf,
    down: Vec<i32>,
}

impl<'a> Faults<'a> {
    pub fn new(flags: &'a ReproduceArgs, log: PathBuf) -> Self {
        Self {
            flags,
            log,
            down: Vec::new(),
        }
    }

    pub fn down(&self) -> &[i32] {
        &self.down
    }

    /// Runs `--kill-command` for these brokers. They count as down even if the command fails, because it may have killed some of them.
    pub fn kill(&mut self, nodes: &[i32]) -> Result<(), StepError> {
        assert!(self.down.is_empty(), "only one failure at a time");
        self.down = nodes.to_vec();
        self.run("--kill-command", self.flags.kill_command.as_deref())
    }

    /// Restarts the brokers that are down, if any.
    pub fn restart(&mut self) -> Result<(), StepError> {
        if !self.down.is_empty() {
            self.run("--restart-command", self.flags.restart_command.as_deref())?;
            self.down.clear();
        }
        Ok(())
    }

    fn run(&self, flag: &'static str, template: Option<&str>) -> Result<(), StepError> {
        let template = template.expect("victims are chosen only if there are commands");
        let ids: Vec<_> = self.down.iter().map(i32::to_string).collect();
        let brokers = ids.join(",");
        self.execute(flag, template, &brokers)
            .map_err(|error| StepError::Command {
                flag,
                brokers,
                reason: format!("failed: {error}"),
            })
    }

    fn execute(&self, flag: &str, template: &str, brokers: &str) -> io::Result<()> {
        let mut log = File::options().create(true).append(true).open(&self.log)?;
        // The command itself is not logged, because it may contain a secret.
        writeln!(log, "== {flag} for brokers {brokers}")?;
        // Run the command in its own process group, so that Ctrl-C does not stop it halfway.
        let mut child = Command::new("sh")
            .arg("-c")
            .arg(template.replace("{brokers}", brokers))
            .env("CORELOG_BROKERS", brokers)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()?;
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        while Instant::now() < deadline {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(io::Error::other(status.to_string())),
                None => sleep(POLL_INTERVAL),
            }
        }
        kill_process_group(Pid::from_child(&child), Signal::KILL)?;
        child.wait()?;
        Err(io::Error::other(format!(
            "it did not exit within {} s",
            COMMAND_TIMEOUT.as_secs()
        )))
    }
}
