//! Starts and controls the broker process under test.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use tempfile::{NamedTempFile, TempDir};

use crate::wire::Client;

/// The timeout that makes a stuck broker fail the test instead of hanging it.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// A start may replay millions of journal entries, in a debug build on a busy machine.
const START_WAIT_MAX: Duration = Duration::from_secs(600);

/// Creates a directory in Cargo's target directory. Tests need O_DIRECT, which /tmp may not support.
pub fn new_directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Waits until `is_so` returns true. Panics after `WAIT_MAX`.
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !is_so() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// A running broker. It is killed on drop unless the test has stopped it.
pub struct Broker {
    process: Child,
    clients: SocketAddr,
    admin: SocketAddr,
    log: NamedTempFile,
}

impl Broker {
    pub fn start(data: &Path, settings: &[&str]) -> Self {
        Self::try_start(data, settings).unwrap_or_else(|refused| panic!("not ready: {refused:?}"))
    }

    /// Returns the broker once it is ready, or its exit code and log if it fails to start.
    pub fn try_start(data: &Path, settings: &[&str]) -> Result<Self, Refused> {
        Self::try_start_with(data, settings, &[])
    }

    /// Like `try_start`, with extra environment variables.
    pub fn try_start_with(
        data: &Path,
        settings: &[&str],
        environment: &[(&str, &Path)],
    ) -> Result<Self, Refused> {
        let mut program = Command::new(env!("CARGO_BIN_EXE_corelog"));
        program.envs(environment.iter().copied());
        Self::try_start_as(program, data, settings)
    }

    /// Like `try_start`, but first runs the shell command `limits`, such as a `ulimit`.
    pub fn try_start_limited(
        limits: &str,
        data: &Path,
        settings: &[&str],
    ) -> Result<Self, Refused> {
        let mut program = Command::new("sh");
        let line = format!("{limits} && exec \"$0\" \"$@\"");
        program.args(["-c", &line, env!("CARGO_BIN_EXE_corelog")]);
        Self::try_start_as(program, data, settings)
    }

    /// Kills the broker, calls `between`, and starts a new broker on the same addresses.
    pub fn kill_and_start_again(mut self, data: &Path, between: impl FnOnce()) -> Self {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        between();
        let program = Command::new(env!("CARGO_BIN_EXE_corelog"));
        Self::try_start_at([self.clients, self.admin], program, data, &[]).unwrap()
    }

    fn try_start_as(command: Command, data: &Path, settings: &[&str]) -> Result<Self, Refused> {
        Self::try_start_at(free_addresses(), command, data, settings)
    }

    fn try_start_at(
        [clients, admin]: [SocketAddr; 2],
        mut command: Command,
        data: &Path,
        settings: &[&str],
    ) -> Result<Self, Refused> {
        // Not in the data directory: some tests make it unusable.
        let log = NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        command.arg("broker").arg("--data").arg(data);
        let listeners = [
            format!("listeners=PLAINTEXT://{clients}"),
            format!("admin.listener={admin}"),
        ];
        let listeners = listeners.iter().map(String::as_str);
        for setting in listeners
            .chain(["cores.pinned=false"])
            .chain(settings.iter().copied())
        {
            command.args(["--set", setting]);
        }
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.reopen().unwrap())
            .spawn()
            .expect("the program starts");
        let mut broker = Self {
            process,
            clients,
            admin,
            log,
        };
        let deadline = Instant::now() + START_WAIT_MAX;
        while !is_ready(admin) {
            let ended = broker.process.try_wait().unwrap();
            if let Some(status) = ended {
                let code = status.code();
                return Err(Refused {
                    code,
                    log: broker.log(),
                });
            }
            assert!(
                Instant::now() < deadline,
                "neither ready nor ended: {}",
                broker.log()
            );
            thread::sleep(Duration::from_millis(20));
        }
        Ok(broker)
    }

    pub fn address(&self) -> SocketAddr {
        self.clients
    }

    pub fn client(&self) -> Client {
        Client::connect(self.clients)
    }

    /// The sum of a counter over the shards.
    pub fn metric(&self, name: &str) -> u64 {
        let mut stream = TcpStream::connect(self.admin).unwrap();
        let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request).unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        let prefix = format!("{name}{{");
        let lines = page.lines().filter(|line| line.starts_with(&prefix));
        let values: Vec<u64> = lines
            .map(|line| line.rsplit_once(' ').unwrap().1.parse().unwrap())
            .collect();
        assert!(!values.is_empty(), "no {name} in {page}");
        values.iter().sum()
    }

    /// Returns everything that the broker has logged so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    /// Waits until the log contains `text`. A line reaches the file a moment after the event that it reports.
    pub fn await_log(&self, text: &str) {
        until(text, || self.log().contains(text));
    }

    /// Fetches a page from the admin listener.
    pub fn page(&self, path: &str) -> String {
        ask(self.admin, path).unwrap()
    }

    /// Sums the samples of the metric `name` whose line contains `label`.
    pub fn metric_sum(&self, name: &str, label: &str) -> f64 {
        let page = self.page("/metrics");
        let lines = page.lines().filter(|line| {
            line.strip_prefix(name)
                .is_some_and(|rest| rest.starts_with(['{', ' ']))
        });
        let values = lines.filter(|line| line.contains(label)).map(|line| {
            let (_, value) = line.rsplit_once(' ').unwrap();
            value.parse::<f64>().unwrap()
        });
        values.sum()
    }

    /// Returns the resident memory once it has stopped changing. A background thread pre-faults memory that the broker will use next.
    pub fn settled_resident_bytes(&self) -> u64 {
        let deadline = Instant::now() + WAIT_MAX;
        let mut last_bytes = self.resident_bytes();
        let mut same_count = 0;
        while same_count < 10 && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(20));
            let bytes = self.resident_bytes();
            same_count = if bytes == last_bytes && !self.is_prefaulting() {
                same_count + 1
            } else {
                0
            };
            last_bytes = bytes;
        }
        last_bytes
    }

    /// The thread that pre-faults memory gets only idle CPU time, so on a busy machine it can have
    /// work left although the memory has not changed for seconds.
    fn is_prefaulting(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.process.id())).unwrap();
        threads.flatten().any(|thread| {
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            status.contains("Name:\tpage-toucher") && !status.contains("State:\tS")
        })
    }

    /// Counts the process's open file descriptors in `/proc`.
    pub fn open_descriptors(&self) -> usize {
        let directory = format!("/proc/{}/fd", self.process.id());
        fs::read_dir(directory).unwrap().count()
    }

    /// Lowers or raises the file descriptor limit of the running process.
    pub fn limit_descriptors(&self, count: u64) {
        let limit = Rlimit {
            current: Some(count),
            maximum: Some(20_000),
        };
        let process = Some(Pid::from_child(&self.process));
        prlimit(process, Resource::Nofile, limit).unwrap();
    }

    /// Returns the resident memory without the pages of the executable, which are loaded on demand.
    pub fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let lines = status
            .lines()
            .filter(|line| line.starts_with("RssAnon:") || line.starts_with("RssShmem:"));
        let kib = lines.map(|line| {
            let kib = line.split_ascii_whitespace().nth(1).unwrap();
            kib.parse::<u64>().unwrap()
        });
        kib.sum::<u64>() * 1024
    }

    /// Freezes the process: its sockets stay open and it answers nothing.
    pub fn freeze(&self) {
        kill_process(Pid::from_child(&self.process), Signal::STOP).unwrap();
        // One thread takes the signal, and the others run on until that thread has had the CPU.
        let threads = format!("/proc/{}/task", self.process.id());
        until("every thread has stopped", || {
            fs::read_dir(&threads).unwrap().all(|thread| {
                let status = fs::read_to_string(thread.unwrap().path().join("status"));
                status.is_ok_and(|status| status.contains("State:\tT"))
            })
        });
    }

    pub fn kill(mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    /// Stops the broker with SIGTERM and waits for it to exit.
    pub fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            if let Some(status) = self.process.try_wait().unwrap() {
                assert_eq!(status.code(), Some(0), "{}", self.log());
                return;
            }
            assert!(
                Instant::now() < deadline,
                "it does not stop: {}",
                self.log()
            );
            thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
        if thread::panicking() {
            eprintln!("--- what the broker said\n{}---", self.log());
        }
    }
}

/// The exit code and log of a broker that failed to start.
#[derive(Debug)]
pub struct Refused {
    pub code: Option<i32>,
    pub log: String,
}

/// Runs another subcommand of the program.
pub fn corelog(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_corelog"))
        .args(arguments)
        .output()
        .unwrap()
}

fn is_ready(admin: SocketAddr) -> bool {
    ask(admin, "/readyz").is_ok_and(|reply| reply.starts_with("HTTP/1.1 200 "))
}

fn ask(admin: SocketAddr, path: &str) -> std::io::Result<String> {
    let mut reply = String::new();
    let mut stream = TcpStream::connect(admin)?;
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )?;
    stream.read_to_string(&mut reply)?;
    Ok(reply)
}

/// Reserves two loopback addresses for a minute, by leaving a connection in TIME_WAIT on each. A
/// broker can bind such a port, but the kernel does not choose it for another test's socket.
pub fn free_addresses() -> [SocketAddr; 2] {
    [0, 1].map(|_| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        drop(listener.accept().unwrap());
        client.read_to_end(&mut Vec::new()).unwrap();
        address
    })
}
