//! Topics are created on a disk without room for a directory. Clients get an error, other topics keep working, and the broker creates the partitions
//! by itself once there is space.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError::{
    CoordinatorLoadInProgress, CoordinatorNotAvailable, KafkaStorageError, TopicAlreadyExists,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, FindCoordinatorRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::broker::{Broker, WAIT_MAX};
use crate::groups::commit;
use crate::produce::{
    batch_of, create_topic, expect_value, fetch, log_end, produce, topic_name, try_create_topic,
};
use crate::settings::{alter_topic, try_alter_topic};
use crate::small_disk::SmallDisk;
use crate::wire::Client;

const DISK_BYTES: u64 = 64 * 1024 * 1024;

/// Fills the disk to its last block.
fn fill(ballast: &Path) {
    let mut file = File::create(ballast).unwrap();
    for piece_bytes in [1 << 20, 1 << 16, 1 << 12] {
        let piece = vec![0x5a; piece_bytes];
        while file.write_all(&piece).is_ok() {}
    }
    file.sync_all().unwrap();
    while file.write_all(&[0x5a; 4096]).is_ok() {}
}

fn until(broker: &Broker, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !holds() {
        assert!(Instant::now() < deadline, "{}", broker.log());
        thread::sleep(Duration::from_millis(50));
    }
}

/// A broker on a disk that was filled after its first topic got a record.
fn start_and_fill(data: &Path, ballast: &Path, settings: &[&str]) -> Broker {
    let broker = Broker::start(data, settings);
    let mut client = broker.client();
    create_topic(&mut client, "first", 1, &[]);
    produce(&mut client, "first", batch_of(&[b"kept"])).unwrap();
    fill(ballast);
    broker
}

/// Creates a topic that is in the metadata, but whose only partition has no room on disk. The broker may release just enough preallocated space for
/// one partition. In that case this fills the disk again and tries another topic.
fn create_without_room(client: &mut Client, ballast: &Path, name: &str) -> String {
    for attempt in 0..20 {
        let topic = format!("{name}-{attempt}");
        let code = try_create_topic(client, &topic, 1, &[]);
        if code == KafkaStorageError.code() {
            return topic;
        }
        assert_eq!(code, 0, "{topic}");
        fill(&ballast.with_extension(&topic));
    }
    panic!("the disk is never full")
}

fn empty(ballast: &Path) {
    for entry in fs::read_dir(ballast.parent().unwrap()).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            fs::remove_file(path).unwrap();
        }
    }
}

#[test]
fn a_topic_without_directories_reports_an_error_and_is_created_when_space_returns() {
    let disk = SmallDisk::new(DISK_BYTES);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    let broker = start_and_fill(&data, &ballast, &[]);
    let mut client = broker.client();
    let second = create_without_room(&mut client, &ballast, "second");
    // A client that retries gets TOPIC_ALREADY_EXISTS.
    let again = try_create_topic(&mut client, &second, 1, &[]);
    assert_eq!(again, TopicAlreadyExists.code());
    let refused = produce(&mut client, &second, batch_of(&[b"x"])).unwrap_err();
    assert_eq!(refused.error_code, KafkaStorageError.code(), "{refused:?}");
    let refused = fetch(&mut client, &second, 0).unwrap_err();
    assert_eq!(refused, KafkaStorageError.code());
    expect_value(&mut client, "first", 0, b"kept");
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("first"))
        .with_count(200)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![more])
        .with_timeout_ms(30_000);
    let answer = client.ask(3, &request);
    let answer = &answer.results[0];
    assert_eq!(answer.error_code, KafkaStorageError.code(), "{answer:?}");
    until(&broker, || broker.metric("corelog_partitions_not_open") > 0);

    empty(&ballast);
    until(&broker, || {
        produce(&mut client, &second, batch_of(&[b"new"])).is_ok()
    });
    assert_eq!(log_end(&mut client, &second), 1);
    // The broker still applies metadata changes: a new topic is usable at once.
    create_topic(&mut client, "third", 2, &[]);
    assert_eq!(produce(&mut client, "third", batch_of(&[b"x"])).unwrap(), 0);
    until(&broker, || {
        broker.metric("corelog_partitions_not_open") == 0
    });
    assert!(data.join("first-199/partition.metadata").exists());
    broker.stop();
    let broker = Broker::start(&data, &[]);
    expect_value(&mut broker.client(), &second, 0, b"new");
    broker.stop();
}

/// Deleting a topic must work on a full disk, because it may be the way to free space. So the metadata log must keep its preallocated space after a
/// change that was too large for it.
#[test]
fn a_change_that_finds_no_room_leaves_room_for_a_deletion() {
    let was_full = (0..5).any(|_| delete_after_refused_change());
    assert!(was_full, "the large change always finds room");
}

/// False if the large change succeeded, because the broker or the file system had released space after the disk was filled.
fn delete_after_refused_change() -> bool {
    let disk = SmallDisk::new(DISK_BYTES);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    let broker = start_and_fill(&data, &ballast, &[]);
    let mut client = broker.client();
    let number = format!("{:032000}", 2_000_000);
    let names = [
        "delete.retention.ms",
        "file.delete.delay.ms",
        "flush.ms",
        "max.compaction.lag.ms",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
        "retention.bytes",
        "retention.ms",
        "segment.ms",
        "segment.bytes",
    ];
    let settings = names.map(|name| (name, &number[..]));
    let answer = try_alter_topic(&mut client, "first", &settings);
    if answer.error_code == 0 {
        broker.kill();
        return false;
    }
    assert_eq!(answer.error_code, KafkaStorageError.code(), "{answer:?}");
    fill(&ballast.with_extension("more"));
    // This change needs more than the rest of the metadata log's last block.
    alter_topic(&mut client, "first", &settings[..1]);
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("first")])
        .with_timeout_ms(30_000);
    let code = client.ask(5, &request).responses[0].error_code;
    assert_eq!(code, 0, "{}", broker.log());
    broker.stop();
    true
}

#[test]
fn a_broker_starts_though_the_disk_has_no_room_for_a_topics_directories() {
    const TOPICS: usize = 100;
    let disk = SmallDisk::new(DISK_BYTES);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    let broker = start_and_fill(&data, &ballast, &[]);
    let mut client = broker.client();
    let topics: Vec<String> = (0..TOPICS)
        .map(|number| create_without_room(&mut client, &ballast, &format!("t{number}")))
        .collect();
    broker.kill();
    // The killed broker's preallocated space is free again, so fill that too.
    fill(&ballast.with_extension("more"));
    let broker = Broker::start(&data, &[]);
    let mut client = broker.client();
    expect_value(&mut client, "first", 0, b"kept");
    broker.await_log("returning KAFKA_STORAGE_ERROR for them");
    empty(&ballast);
    for topic in &topics {
        until(&broker, || {
            produce(&mut client, topic, batch_of(&[b"new"])).is_ok()
        });
    }
    until(&broker, || {
        broker.metric("corelog_partitions_not_open") == 0
    });
    broker.stop();
}

#[test]
fn groups_wait_for_the_offsets_topic_on_a_full_disk_and_continue_when_space_returns() {
    let was_full = (0..5).any(|_| commit_without_offsets_topic());
    assert!(was_full, "the group's partition always finds room");
}

/// False if the group's partition was created, because the broker or the file system had released
/// space after the disk was filled.
fn commit_without_offsets_topic() -> bool {
    /// The partition of the group `group`, out of four.
    const GROUP_PARTITION: &str = "__consumer_offsets-3";

    let disk = SmallDisk::new(DISK_BYTES);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    let broker = start_and_fill(&data, &ballast, &["offsets.topic.num.partitions=4"]);
    let mut client = broker.client();
    let find = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("group"));
    let found = client.ask(2, &find).error_code;
    assert!(
        [0, CoordinatorNotAvailable.code()].contains(&found),
        "{found}\n{}",
        broker.log()
    );
    let waits = [
        CoordinatorNotAvailable.code(),
        CoordinatorLoadInProgress.code(),
    ];
    let code = commit(&mut client, "group", "first", 0, 1);
    let is_created = fs::metadata(data.join(GROUP_PARTITION).join("partition.metadata"))
        .is_ok_and(|file| file.len() > 0);
    if code == 0 && is_created {
        broker.stop();
        return false;
    }
    assert!(waits.contains(&code), "{code}\n{}", broker.log());

    empty(&ballast);
    until(&broker, || {
        let code = commit(&mut client, "group", "first", 0, 1);
        assert!(code == 0 || waits.contains(&code), "{code}");
        code == 0
    });
    assert_eq!(client.ask(2, &find).error_code, 0);
    broker.stop();
    true
}
