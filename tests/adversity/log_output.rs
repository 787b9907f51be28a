//! Logging when stderr is full, closed or not read, and when many partitions cause the same warning.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::{CWD, Mode, mkfifoat};

use crate::broker::{Broker, new_directory, until};
use crate::produce::{create_topic, expect_to_store_records};

const DROPPED: &str = "corelog_log_lines_dropped_total";

fn start_with_stderr(redirection: &str, data: &Path) -> Broker {
    Broker::try_start_limited(&format!("exec {redirection}"), data, &[]).unwrap()
}

fn expect_dropped_lines(broker: &Broker) {
    until("lines are dropped", || broker.metric_sum(DROPPED, "") > 0.0);
}

/// A named pipe that is open at both ends, and the redirection of stderr into it.
fn pipe_in(directory: &Path, flags: i32) -> (File, String) {
    let path = directory.join("pipe");
    mkfifoat(CWD, &path, Mode::RWXU).unwrap();
    let mut options = File::options();
    let pipe = options.read(true).write(true).custom_flags(flags);
    (pipe.open(&path).unwrap(), format!("2>{}", path.display()))
}

#[test]
fn a_broker_works_and_counts_dropped_lines_when_stderr_is_full() {
    let directory = new_directory();
    let broker = start_with_stderr("2>/dev/full", directory.path());
    expect_to_store_records(&broker);
    expect_dropped_lines(&broker);
    broker.stop();
}

#[test]
fn a_broker_works_when_its_standard_descriptors_are_closed() {
    let directory = new_directory();
    let broker = start_with_stderr("<&- >&- 2>&-", directory.path());
    expect_to_store_records(&broker);
    broker.stop();
}

#[test]
fn a_broker_works_when_its_log_file_has_reached_the_file_size_limit() {
    let directory = new_directory();
    let log = directory.path().join("log");
    File::create(&log).unwrap().set_len(4 << 30).unwrap();
    // 2 or 4 GiB, depending on the shell.
    let limits = format!("ulimit -f 4194304 && exec 2>>{}", log.display());
    let broker = Broker::try_start_limited(&limits, &directory.path().join("data"), &[]).unwrap();
    expect_to_store_records(&broker);
    expect_dropped_lines(&broker);
    broker.stop();
}

#[test]
fn a_broker_works_after_the_reader_of_its_log_has_exited() {
    let directory = new_directory();
    let (pipe, redirection) = pipe_in(directory.path(), 0);
    let broker = start_with_stderr(&redirection, &directory.path().join("data"));
    BufReader::new(pipe).read_line(&mut String::new()).unwrap();
    // A shard logs the connection that it closes. One line may not be enough: a process that
    // another test is just starting holds the pipe open until its `exec`.
    until("lines are dropped", || {
        broker.client().send(&[0xff; 8]);
        broker.metric_sum(DROPPED, "") > 0.0
    });
    expect_to_store_records(&broker);
    broker.stop();
}

#[test]
fn a_broker_starts_works_and_exits_while_nothing_reads_its_log() {
    let directory = new_directory();
    let (mut pipe, redirection) = pipe_in(directory.path(), libc::O_NONBLOCK);
    while pipe.write(b"\n").is_ok() {}
    let data = directory.path().join("data");
    let broker = start_with_stderr(&redirection, &data);
    expect_to_store_records(&broker);

    let limits = format!("exec {redirection}");
    let second = Broker::try_start_limited(&limits, &data, &[]);
    assert_eq!(second.err().expect("the directory is locked").code, Some(1));
    broker.stop();
}

#[test]
fn a_line_for_each_of_many_partitions_is_rate_limited_and_the_rest_is_counted() {
    const PARTITIONS: usize = 30;
    let directory = new_directory();
    let (data, log) = (directory.path().join("data"), directory.path().join("log"));
    let broker = Broker::start(&data, &[]);
    create_topic(&mut broker.client(), "t", PARTITIONS as i32, &[]);
    broker.stop();
    for partition in 0..PARTITIONS {
        let (from, to) = (format!("t-{partition}"), format!("renamed-{partition}"));
        fs::rename(data.join(from), data.join(to)).unwrap();
    }

    let broker = start_with_stderr(&format!("2>{}", log.display()), &data);
    let suppressed = broker.metric_sum("corelog_log_lines_suppressed_total", "");
    broker.stop();
    let log = fs::read_to_string(log).unwrap();
    let (summaries, warnings): (Vec<&str>, Vec<&str>) = log
        .lines()
        .filter(|line| line.contains("files of a different partition"))
        .partition(|line| line.contains("suppressed="));
    assert_eq!((warnings.len(), summaries.len()), (10, 1), "{log}");
    assert!(summaries[0].contains("suppressed=20 "), "{log}");
    assert!(suppressed >= 20.0, "{suppressed}");
}

#[test]
fn rust_log_and_json_logs_name_modules_by_their_public_paths() {
    let directory = new_directory();
    // With plenty of memory, that module logs nothing at the level info.
    let filter = "export RUST_LOG=off,corelog::broker=debug";
    let broker = Broker::try_start_limited(filter, directory.path(), &["log.format=json"]).unwrap();
    broker.await_log(r#""target":"corelog::broker"#);
    for line in broker.log().lines().filter(|line| line.ends_with('}')) {
        assert!(line.contains(r#""target":"corelog::broker"#), "{line}");
    }
    broker.stop();
}
