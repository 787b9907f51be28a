//! Runs a profile's `credential_process`.

use std::io::Read;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use reqsign_aws_v4::{Credential, ProcessCredentialProvider};
use reqsign_core::{CommandExecute, CommandOutput, Error};

use super::environment::{Environment, provide};

/// The process is killed after this time.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Further output is not read.
const OUTPUT_BYTES_MAX: u64 = 1024 * 1024;

pub(super) fn run(command: &str, environment: &Environment) -> Result<Credential, String> {
    let context = environment
        .context
        .clone()
        .with_command_execute(Shell(command.to_owned()));
    provide(
        ProcessCredentialProvider::new().with_command("sh"),
        &context,
    )
}

/// Gives the whole command to `sh`, as AWS's Java library does. `reqsign` would split it into
/// words, without single quotes, variables or pipes.
#[derive(Debug)]
struct Shell(String);

impl CommandExecute for Shell {
    async fn command_execute(&self, _: &str, _: &[&str]) -> Result<CommandOutput, Error> {
        let stdout = output_of(&self.0).map_err(Error::unexpected)?;
        Ok(CommandOutput {
            status: 0,
            stdout,
            stderr: Vec::new(),
        })
    }
}

/// The process writes its own errors to this process's stderr.
fn output_of(command: &str) -> Result<Vec<u8>, String> {
    let mut child = Command::new("sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot start sh: {error}"))?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let (sender, output) = mpsc::channel();
    // If the thread cannot start, the channel closes and reports that.
    _ = thread::Builder::new().spawn(move || {
        let mut text = Vec::new();
        let read = stdout.take(OUTPUT_BYTES_MAX).read_to_end(&mut text);
        _ = sender.send(read.map(|_| text));
    });
    let deadline = Instant::now() + TIMEOUT;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if Instant::now() < deadline => thread::sleep(POLL_INTERVAL),
            _ => {
                _ = child.kill();
                _ = child.wait();
                return Err(format!("it did not exit within {} s", TIMEOUT.as_secs()));
            }
        }
    };
    if !status.success() {
        return Err(format!("it failed ({status})"));
    }
    match output.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        Ok(Ok(text)) => Ok(text),
        _ => Err("its output cannot be read".to_owned()),
    }
}
