//! A broker from its operator's view: it becomes ready, exposes metrics, stops on a signal and restarts.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::broker::free_addresses;

/// The timeout that makes a stuck broker fail the test instead of hanging it.
const WAIT_MAX: Duration = Duration::from_secs(120);

struct Broker {
    process: Option<Child>,
    clients: SocketAddr,
    admin: SocketAddr,
}

impl Broker {
    fn start(data: &Path, more: &[&str]) -> Self {
        let [clients, admin] = free_addresses();
        let process = Command::new(env!("CARGO_BIN_EXE_corelog"))
            .args([
                "broker",
                "--data",
                data.to_str().unwrap(),
                "--set",
                "cores.pinned=false",
            ])
            .args([
                "--set",
                &format!("listeners=PLAINTEXT://{clients}"),
                "--set",
                &format!("admin.listener={admin}"),
            ])
            .args(more)
            .current_dir(env!("CARGO_TARGET_TMPDIR"))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        Self {
            process: Some(process),
            clients,
            admin,
        }
    }

    fn start_and_wait(data: &Path, more: &[&str]) -> Self {
        let mut broker = Self::start(data, more);
        let deadline = Instant::now() + WAIT_MAX;
        while !broker
            .get("/readyz")
            .is_some_and(|reply| reply.starts_with("HTTP/1.1 200 "))
        {
            let ended = broker.process.as_mut().unwrap().try_wait().unwrap();
            if ended.is_some() || Instant::now() > deadline {
                panic!("not ready: {}", text(&broker.output().stderr));
            }
            thread::sleep(Duration::from_millis(20));
        }
        broker
    }

    /// Returns the whole HTTP response, or `None` if the admin listener is not up.
    fn get(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(self.admin).ok()?;
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        )
        .ok()?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).ok()?;
        Some(reply)
    }

    fn stop(mut self, signal: Signal) -> Output {
        kill_process(Pid::from_child(self.process.as_ref().unwrap()), signal).unwrap();
        self.output()
    }

    /// Waits for the process to exit. Kills it after a timeout, so that the test fails instead of hanging.
    fn output(&mut self) -> Output {
        let process = self.process.take().unwrap();
        let pid = Pid::from_child(&process);
        let (ended, end) = mpsc::channel::<()>();
        thread::spawn(move || {
            if end.recv_timeout(WAIT_MAX) == Err(RecvTimeoutError::Timeout) {
                // The kill fails if the process has just exited.
                let _ = kill_process(pid, Signal::KILL);
            }
        });
        let output = process.wait_with_output().unwrap();
        drop(ended);
        output
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("output is text")
}

#[test]
fn a_broker_becomes_ready_stops_when_asked_and_starts_again() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for signal in [Signal::TERM, Signal::INT] {
        let broker = Broker::start_and_wait(data.path(), &[]);
        assert!(
            TcpStream::connect(broker.clients).is_ok(),
            "ready means that clients are served"
        );
        let (clients, admin) = (broker.clients, broker.admin);
        let stopped = broker.stop(signal);
        let log = text(&stopped.stderr);
        assert_eq!(stopped.status.code(), Some(0), "{log}");
        let ready = log
            .lines()
            .find(|line| line.contains("ready: "))
            .expect(log);
        for named in [
            clients.to_string(),
            format!("http://{admin}/"),
            data.path().display().to_string(),
            "node=1".to_owned(),
            "shards=".to_owned(),
        ] {
            assert!(ready.contains(&named), "{named}: {ready}");
        }
        assert!(log.trim_end().ends_with("stopped cleanly"), "{log}");
        // The kernel tears down io_uring instances after the process has exited, and only then closes the listening sockets.
        let deadline = Instant::now() + WAIT_MAX;
        while TcpStream::connect(clients).is_ok() {
            assert!(
                Instant::now() < deadline,
                "{clients} still takes connections"
            );
            thread::sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn the_admin_listener_shows_metrics_and_health_of_a_running_broker() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let broker = Broker::start_and_wait(data.path(), &["--set", "cores=0"]);
    let metrics = broker.get("/metrics").unwrap();
    for family in [
        concat!(
            "corelog_build_info{version=\"",
            env!("CARGO_PKG_VERSION"),
            "\",commit=\"",
            env!("CORELOG_BUILD_COMMIT"),
            "\"} 1"
        ),
        "corelog_partitions{shard=\"0\"} 0",
        "process_open_fds",
    ] {
        assert!(metrics.contains(family), "{family} in {metrics}");
    }
    assert!(broker.get("/healthz").unwrap().ends_with("ok\n"));
    let console = broker.get("/").unwrap();
    assert!(console.contains("ready"));
    let commit = format!("{:.7}", env!("CORELOG_BUILD_COMMIT"));
    assert!(console.contains(&format!("commit {commit}")), "{console}");
    let stopped = broker.stop(Signal::TERM);
    assert!(text(&stopped.stderr).contains(&format!("commit={commit}")));
}

#[test]
fn a_second_broker_on_the_same_data_is_refused_and_the_first_continues() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let first = Broker::start_and_wait(data.path(), &[]);
    let refused = Broker::start(data.path(), &[]).output();
    assert_eq!(refused.status.code(), Some(1), "{}", text(&refused.stderr));
    assert!(
        text(&refused.stderr).contains(data.path().to_str().unwrap()),
        "{}",
        text(&refused.stderr)
    );
    assert!(first.get("/readyz").unwrap().starts_with("HTTP/1.1 200 "));
    first.stop(Signal::TERM);
}

#[test]
fn an_address_in_use_ends_the_start_and_is_named() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = held.local_addr().unwrap();
    for setting in [
        format!("listeners=PLAINTEXT://{taken}"),
        format!("admin.listener={taken}"),
    ] {
        let refused = Broker::start(data.path(), &["--set", &setting]).output();
        assert_eq!(refused.status.code(), Some(1), "{}", text(&refused.stderr));
        assert!(
            text(&refused.stderr).contains(&taken.to_string()),
            "{}",
            text(&refused.stderr)
        );
    }
}

#[test]
fn a_kill_is_logged_in_one_line_however_many_partitions_there_are() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut broker = Broker::start_and_wait(data.path(), &[]);
    let bootstrap = broker.clients.to_string();
    let corelog = |arguments: &[&str], input: &str| {
        let mut process = Command::new(env!("CARGO_BIN_EXE_corelog"))
            .args(arguments)
            .args(["--bootstrap", &bootstrap])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        process
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        assert!(process.wait().unwrap().success(), "{arguments:?}");
    };
    corelog(&["topic", "create", "t", "--partitions", "6"], "");
    for partition in 0..6 {
        corelog(
            &["produce", "t", "-p", &partition.to_string()],
            "a record\n",
        );
    }
    broker.process.as_mut().unwrap().kill().unwrap();
    broker.output();
    let stopped = Broker::start_and_wait(data.path(), &[]).stop(Signal::TERM);
    let log = text(&stopped.stderr);
    let warned: Vec<&str> = log
        .lines()
        .filter(|line| line.contains(" WARN ") && !line.contains("preflight"))
        .collect();
    assert_eq!(warned.len(), 1, "{log}");
    assert!(warned[0].contains("logs_read_whole=6"), "{}", warned[0]);
    assert!(!log.contains("loaded groups"), "{log}");
}

#[test]
fn kafkas_own_server_properties_start_a_broker() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let file = data.path().join("server.properties");
    // Kafka 4's default config/server.properties, with this test's ports and directory.
    let [clients, controller] = free_addresses();
    let kafkas = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers={controller}\n\
         listeners=PLAINTEXT://{clients},CONTROLLER://{controller}\n\
         inter.broker.listener.name=PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://{clients},CONTROLLER://{controller}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL\n\
         num.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=102400\n\
         socket.request.max.bytes=104857600\nlog.dirs={}\nnum.partitions=1\nnum.recovery.threads.per.data.dir=2\n\
         offsets.topic.replication.factor=1\nshare.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
         log.retention.hours=168\nlog.segment.bytes=1073741824\nlog.retention.check.interval.ms=300000\n",
        data.path().join("logs").display()
    );
    std::fs::write(&file, kafkas).unwrap();
    let config = ["--config", file.to_str().unwrap()];
    let broker = Broker::start_and_wait(data.path(), &config);
    assert!(
        TcpStream::connect(controller).is_ok(),
        "the controller listener is the peer listener"
    );
    let stopped = broker.stop(Signal::TERM);
    let log = text(&stopped.stderr);
    let warned: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("have no effect in Corelog"))
        .collect();
    assert_eq!(warned.len(), 1, "{log}");
    assert!(warned[0].contains("num.network.threads"), "{}", warned[0]);
}

#[test]
fn logs_are_json_if_configured() {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let broker = Broker::start_and_wait(data.path(), &["--log-format", "json"]);
    let stopped = broker.stop(Signal::TERM);
    let lines = text(&stopped.stderr).lines();
    let parsed: Vec<serde_json::Value> = lines
        .map(|line| serde_json::from_str(line).expect(line))
        .collect();
    assert!(parsed.iter().any(|line| {
        line["message"]
            .as_str()
            .is_some_and(|message| message.starts_with("SIGTERM"))
    }));
}

#[test]
fn the_data_directory_may_be_a_relative_path() {
    let above = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let name = Path::new(above.path().file_name().unwrap());
    for data in [name.join("new/data"), name.to_owned()] {
        for _ in 0..2 {
            let stopped = Broker::start_and_wait(&data, &[]).stop(Signal::TERM);
            assert!(stopped.status.success(), "{}", text(&stopped.stderr));
        }
    }
}
