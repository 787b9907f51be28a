//! Kills and restarts brokers through the caller's commands, and remembers which are down.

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

/// A command that takes longer is killed, and its step fails.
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

    /// The brokers count as down even if the command fails, because it may have killed some of them.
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
        // In its own process group, Ctrl-C does not stop the command halfway.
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
