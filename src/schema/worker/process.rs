//! The broker's handle on a worker process: starts it, watches its CPU time, and kills it.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use procfs::FromRead;
use procfs::process::Stat;
use rustix::process::Signal;

use super::messages::{read_frame, write_frame};
use super::{WORKER_COMMAND, unavailable};
use crate::error::SchemaError;
use crate::limits::{WORKER_CPU_SECONDS, WORKER_MEMORY_BYTES};

/// How often a waiting caller reads the process's CPU time.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The wall-clock timeout of a request, for a process that gets no CPU time. Unlike the CPU limit, reaching it is not blamed on the request.
const WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    socket: UnixStream,
}

/// After either failure, the process must be dropped.
pub(super) enum Failure {
    NotReceived(io::Error),
    NotAnswered(SchemaError),
}

/// Reads from the worker process until the request reaches `WORKER_CPU_SECONDS` or `WAIT_MAX`.
struct Watched<'a> {
    process: &'a Process,
    started: Instant,
    /// The process's CPU time at the first check. It is read only then, so that a quick request never reads `/proc`.
    first_cpu_time: Option<Duration>,
    exceeded: Option<SchemaError>,
}

impl Process {
    pub(super) fn start() -> io::Result<Self> {
        let (socket, childs_end) = UnixStream::pair()?;
        socket.set_read_timeout(Some(CHECK_INTERVAL))?;
        socket.set_write_timeout(Some(WAIT_MAX))?;
        // This path is the running executable even after an upgrade has replaced its file.
        let child = Command::new("/proc/self/exe")
            .arg0("corelog")
            .arg(WORKER_COMMAND)
            .stdin(OwnedFd::from(childs_end))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self { child, socket })
    }

    pub(super) fn exchange(&mut self, request: &[u8]) -> Result<Vec<u8>, Failure> {
        write_frame(&mut self.socket, request).map_err(Failure::NotReceived)?;
        let mut watched = Watched {
            process: self,
            started: Instant::now(),
            first_cpu_time: None,
            exceeded: None,
        };
        watched.read_exact(&mut [0]).map_err(Failure::NotReceived)?;
        let response = read_frame(&mut watched);
        let exceeded = watched.exceeded;
        response
            .map_err(|error| Failure::NotAnswered(exceeded.unwrap_or_else(|| self.explain(&error))))
    }

    fn explain(&mut self, error: &io::Error) -> SchemaError {
        // The kill does not change the exit status of a process that is already exiting, so a crash is still recognized below.
        let _ = self.child.kill();
        let signal = self.child.wait().ok().and_then(|status| status.signal());
        match signal.and_then(Signal::from_named_raw) {
            Some(Signal::ABORT | Signal::SEGV) => SchemaError::OverLimit(format!(
                "the parser failed on this input, or needed more than {} MiB of memory",
                WORKER_MEMORY_BYTES.max >> 20
            )),
            _ => unavailable(error),
        }
    }

    fn cpu_time(&self) -> Option<Duration> {
        let stat = Stat::from_file(format!("/proc/{}/stat", self.child.id())).ok()?;
        let millis = (stat.utime + stat.stime) * 1000 / procfs::ticks_per_second();
        Some(Duration::from_millis(millis))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match (&self.process.socket).read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            if let Some(cpu_time) = self.process.cpu_time() {
                let used = cpu_time.saturating_sub(*self.first_cpu_time.get_or_insert(cpu_time));
                if used.as_secs() >= WORKER_CPU_SECONDS.max as u64 {
                    self.exceeded = Some(WORKER_CPU_SECONDS.exceeded());
                }
            }
            if self.exceeded.is_some() || self.started.elapsed() >= WAIT_MAX {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }
}
