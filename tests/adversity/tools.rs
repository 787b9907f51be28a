//! `corelog produce` and `corelog consume` when the broker dies, freezes or removes them from their group.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{DescribeGroupsRequest, GroupId, LeaveGroupRequest};
use kafka_protocol::protocol::StrBytes;
use rustix::process::{Pid, Signal, kill_process};

use crate::broker::{Broker, WAIT_MAX, new_directory};
use crate::groups::{commit, committed, find_coordinator};
use crate::produce::{batch_of, create_topic, log_end, produce};
use crate::wire::Client;

/// A running command, which is killed if the test ends before it does.
struct Tool {
    process: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<String>,
}

impl Tool {
    fn start(broker: &Broker, arguments: &[&str]) -> Self {
        let address = broker.address().to_string();
        let mut process = Command::new(env!("CARGO_BIN_EXE_corelog"))
            .args(arguments)
            .args(["--bootstrap", &address])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (printed, lines) = channel();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                let _unread_output = printed.send(line);
            }
        });
        let stdin = process.stdin.take();
        Self {
            process,
            stdin,
            lines,
        }
    }

    fn write_line(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn terminate(&self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
    }

    fn next_line(&mut self) -> String {
        match self.lines.recv_timeout(WAIT_MAX) {
            Ok(line) => line,
            Err(_) => panic!("it prints nothing more; {}", self.end().1),
        }
    }

    /// Waits for the command to exit, and kills it after a timeout. Returns its exit code and stderr.
    fn end(&mut self) -> (Option<i32>, String) {
        drop(self.stdin.take());
        let deadline = Instant::now() + WAIT_MAX;
        while self.process.try_wait().unwrap().is_none() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(10));
        }
        let _it_may_have_ended = self.process.kill();
        let status = self.process.wait().unwrap();
        let mut said = String::new();
        let mut stderr = self.process.stderr.take().unwrap();
        stderr.read_to_string(&mut said).unwrap();
        (status.code(), said)
    }
}

impl Drop for Tool {
    fn drop(&mut self) {
        let _it_may_have_ended = self.process.kill();
        let _it_may_have_ended = self.process.wait();
    }
}

fn await_log_end(client: &mut Client, topic: &str, end: i64) {
    let deadline = Instant::now() + WAIT_MAX;
    while log_end(client, topic) != end {
        assert!(Instant::now() < deadline, "{topic} never ends at {end}");
        thread::yield_now();
    }
}

fn string(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Returns the member ids of a stable group, or an empty list if the group is in another state.
fn members_of(client: &mut Client, group: &str) -> Vec<String> {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(string(group))]);
    let described = client.ask(4, &request).groups.remove(0);
    match described.group_state.as_str() {
        "Stable" => {
            let members = described.members.iter();
            members.map(|member| member.member_id.to_string()).collect()
        }
        _ => Vec::new(),
    }
}

#[test]
fn produce_and_consume_survive_a_broker_kill_without_duplicates() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    let mut producer = Tool::start(&broker, &["produce", "t"]);
    let mut member = Tool::start(&broker, &["consume", "t", "--group", "g", "-n", "3"]);
    let mut reader = Tool::start(&broker, &["consume", "t", "-n", "3"]);
    producer.write_line("before");
    await_log_end(&mut client, "t", 1);
    for consumer in [&mut member, &mut reader] {
        assert_eq!(consumer.next_line(), "before");
    }
    let broker = broker.kill_and_start_again(data.path(), || producer.write_line("meanwhile"));
    producer.write_line("after");
    let mut client = broker.client();
    await_log_end(&mut client, "t", 3);
    let (code, said) = producer.end();
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.contains("retrying") && said.contains("reachable again"),
        "{said}"
    );
    assert_eq!(producer.next_line(), "t: 3 records acknowledged");
    for consumer in [&mut member, &mut reader] {
        assert_eq!(consumer.next_line(), "meanwhile");
        assert_eq!(consumer.next_line(), "after");
        let (code, said) = consumer.end();
        assert_eq!(code, Some(0), "{said}");
        assert!(
            said.contains("retrying") && said.contains("reachable again"),
            "{said}"
        );
    }
    assert_eq!(log_end(&mut client, "t"), 3);
    assert_eq!(committed(&mut client, "g", "t"), 3);
    broker.stop();
}

#[test]
fn consume_does_not_count_an_outage_as_idle_time() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    produce(&mut client, "t", batch_of(&[b"before"])).unwrap();
    let mut reader = Tool::start(&broker, &["consume", "t", "--idle-timeout", "3s"]);
    assert_eq!(reader.next_line(), "before");
    // The outage lasts longer than the consumer's idle timeout.
    let outage = || thread::sleep(Duration::from_secs(4));
    let broker = broker.kill_and_start_again(data.path(), outage);
    produce(&mut broker.client(), "t", batch_of(&[b"after"])).unwrap();
    assert_eq!(reader.next_line(), "after");
    let (code, said) = reader.end();
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("reachable again"), "{said}");
    broker.stop();
}

#[test]
fn a_removed_member_does_not_commit_its_old_position() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    produce(&mut client, "t", batch_of(&[b"first"])).unwrap();
    let mut member = Tool::start(&broker, &["consume", "t", "--group", "g"]);
    assert_eq!(member.next_line(), "first");
    let members = loop {
        match members_of(&mut client, "g") {
            none if none.is_empty() => thread::yield_now(),
            members => break members,
        }
    };
    // An operator removes the member, and then resets the offsets of the empty group.
    let members = members
        .iter()
        .map(|id| MemberIdentity::default().with_member_id(string(id)));
    let request = LeaveGroupRequest::default()
        .with_group_id(GroupId(string("g")))
        .with_members(members.collect());
    assert_eq!(client.ask(3, &request).error_code, 0);
    assert_eq!(commit(&mut client, "g", "t", 0, 0), 0);
    // The consumer rejoins as a new member and reads from the reset offset, instead of committing its old position.
    assert_eq!(member.next_line(), "first");
}

#[test]
fn no_partition_starves_while_others_are_behind() {
    const PARTITIONS: usize = 24;
    const RECORDS: usize = 3;
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    // A fetch returns at most 1 MiB per partition and 8 MiB in total, so three fetches should cover every partition once.
    let value = vec![b'v'; 700_000];
    let topic_of = |number: usize| format!("t{number:02}");
    for partition in 0..PARTITIONS {
        let topic = topic_of(partition);
        create_topic(&mut client, &topic, 1, &[]);
        for _ in 0..RECORDS {
            produce(&mut client, &topic, batch_of(&[&value])).unwrap();
        }
    }
    let topics: Vec<String> = (0..PARTITIONS).map(topic_of).collect();
    let mut arguments = vec!["consume", "--until-end", "--format", "%t"];
    arguments.extend(topics.iter().map(String::as_str));
    let mut reader = Tool::start(&broker, &arguments);
    let printed: Vec<String> = (0..PARTITIONS * RECORDS)
        .map(|_| reader.next_line())
        .collect();
    let seen_at = |topic: &String| printed.iter().position(|it| it == topic).unwrap();
    let last_first = topics.iter().map(seen_at).max().unwrap();
    assert!(
        last_first < 2 * PARTITIONS,
        "a partition had to wait for {last_first} records of others: {printed:?}"
    );
    assert_eq!(reader.end().0, Some(0));
}

#[test]
fn commands_time_out_or_stop_at_the_first_signal_while_the_broker_is_frozen() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &["group.initial.rebalance.delay.ms=0"]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    let mut producer = Tool::start(&broker, &["produce", "t", "--timeout", "3s"]);
    producer.write_line("before");
    let mut reader = Tool::start(&broker, &["consume", "t", "--timeout", "3s"]);
    let mut member = Tool::start(&broker, &["consume", "t", "-g", "g", "--timeout", "1h"]);
    for consumer in [&mut reader, &mut member] {
        assert_eq!(consumer.next_line(), "before");
    }
    broker.freeze();
    producer.write_line("after");
    for (tool, api) in [(&mut producer, "Produce"), (&mut reader, "Fetch")] {
        let (code, said) = tool.end();
        assert_eq!(code, Some(1), "{said}");
        let awaited = format!("waiting for {} to answer {api}", broker.address());
        assert!(said.contains(&format!("still {awaited}")), "{said}");
        assert!(
            said.contains(&format!("timed out after 3s {awaited}")),
            "{said}"
        );
    }
    member.terminate();
    let (code, said) = member.end();
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("without leaving the group"), "{said}");
}

#[test]
fn a_member_that_waits_for_a_rebalance_times_out_or_stops_at_the_first_signal() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &["group.initial.rebalance.delay.ms=50000"]);
    create_topic(&mut broker.client(), "t", 1, &[]);
    // Creating `__consumer_offsets` must not use up the timeout.
    find_coordinator(&mut broker.client(), "g");
    let mut patient = Tool::start(&broker, &["consume", "t", "-g", "g"]);
    let (code, said) = Tool::start(&broker, &["consume", "t", "-g", "g", "--timeout", "4s"]).end();
    assert_eq!(code, Some(1), "{said}");
    assert!(
        said.contains("to answer JoinGroup, to join group 'g'"),
        "{said}"
    );
    patient.terminate();
    let (code, said) = patient.end();
    assert_eq!(code, Some(0), "{said}");
}

#[test]
fn consume_stops_at_the_first_signal_while_its_output_is_blocked() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    produce(&mut client, "t", batch_of(&[&vec![b'v'; 700_000]])).unwrap();
    let process = Command::new(env!("CARGO_BIN_EXE_corelog"))
        .args(["consume", "t", "-b", &broker.address().to_string()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut reader = Tool {
        process,
        stdin: None,
        lines: channel().1,
    };
    reader
        .process
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    reader.terminate();
    let (code, said) = reader.end();
    assert_eq!(code, Some(143), "{said}");
    assert!(said.contains("writing to stdout"), "{said}");
}

#[test]
fn produce_reads_windows_text_unless_raw_bytes_are_requested() {
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    create_topic(&mut broker.client(), "t", 1, &[]);
    let keyed = ["produce", "t", "-k", ":", "--null-marker", "NULL"];
    for (flags, input) in [
        (&[][..], "\u{feff}k:v\r\nk:NULL\r\n\r"),
        (&["--raw"], "\u{feff}k:NULL\r"),
    ] {
        let mut producer = Tool::start(&broker, &[&keyed, flags].concat());
        producer.write_line(input);
        let (code, said) = producer.end();
        assert_eq!(code, Some(0), "{said}");
    }
    let mut reader = Tool::start(&broker, &["consume", "t", "-e", "-f", "%k=%v."]);
    let printed = [(); 3].map(|()| reader.next_line());
    assert_eq!(printed, ["k=v.", "k=null.", "\u{feff}k=NULL\r."]);
}
