//! The disk has no room for a cleaned segment. The log stays unchanged, and is compacted once there is room.

use std::fs::File;
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Buf;
use corelog_base::record::header::RecordBatchHeader;
use corelog_storage::checkpoint::CHECKPOINT_FILE;

use crate::broker::{Broker, new_directory, until};
use crate::produce::{batch_of, create_topic, fetch, log_end, produce};
use crate::small_disk::SmallDisk;
use crate::wire::Client;

const DISK_BYTES: u64 = 64 * 1024 * 1024;
const SEGMENT_BYTES: usize = 4 * 1024 * 1024;
const VALUE_BYTES: usize = 200_000;
const RECORD_COUNT: i64 = 60;
/// Longer than the cleaner's back-off after a failure.
const WAIT_MAX: Duration = Duration::from_secs(60);

const FAILURES: &str = "corelog_cleaner_failures_total";
const RUNS: &str = "corelog_cleaner_runs_total";

fn wait_for(broker: &Broker, metric: &str) {
    let deadline = Instant::now() + WAIT_MAX;
    while broker.metric_sum(metric, "") == 0.0 {
        assert!(
            Instant::now() < deadline,
            "{metric} stays 0\n{}",
            broker.log()
        );
        thread::sleep(Duration::from_millis(50));
    }
}

/// The base offsets of all batches that have records.
fn offsets(client: &mut Client) -> Vec<i64> {
    let (mut offsets, mut next, end) = (Vec::new(), 0, log_end(client, "t"));
    while next < end {
        let mut records = fetch(client, "t", next).unwrap().records.unwrap();
        assert!(!records.is_empty(), "nothing at offset {next}");
        while let Ok(header) = RecordBatchHeader::parse(&records) {
            if header.size_bytes() > records.len() {
                break;
            }
            if header.record_count > 0 {
                offsets.push(header.base_offset.0);
            }
            next = header.next_offset().0;
            records.advance(header.size_bytes());
        }
    }
    offsets
}

#[test]
fn a_log_stays_whole_where_the_disk_has_no_room_to_compact_it_and_is_compacted_later() {
    let disk = SmallDisk::new(DISK_BYTES);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    let cleaner = [
        "log.cleaner.backoff.ms=100",
        "log.cleaner.min.cleanable.ratio=1",
        // The next start would delete the buffers, which frees enough space.
        "log.ack.buffer.bytes=0",
    ];
    let broker = Broker::start(&data, &cleaner);
    let mut client = broker.client();
    let segment_bytes = SEGMENT_BYTES.to_string();
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", segment_bytes.as_str()),
    ];
    create_topic(&mut client, "t", 1, &settings);
    for number in 0..RECORD_COUNT {
        let value = vec![number as u8; VALUE_BYTES];
        produce(&mut client, "t", batch_of(&[&value])).unwrap();
    }
    let all: Vec<i64> = (0..RECORD_COUNT).collect();
    assert_eq!(offsets(&mut client), all);
    broker.stop();

    // Leave too little space for a segment, but enough for a checkpoint.
    let mut file = File::create(&ballast).unwrap();
    while disk.free_bytes() > SEGMENT_BYTES as u64 / 2 {
        file.write_all(&[0x5a; 256 * 1024]).unwrap();
        file.sync_all().unwrap();
    }
    let broker = Broker::start(
        &data,
        &[
            "log.cleaner.backoff.ms=100",
            "log.cleaner.min.cleanable.ratio=0",
        ],
    );
    wait_for(&broker, FAILURES);
    let mut client = broker.client();
    assert_eq!(offsets(&mut client), all);
    broker.await_log("compaction failed");

    drop(file);
    std::fs::remove_file(&ballast).unwrap();
    wait_for(&broker, RUNS);
    // A segment holds 20 records. Only the newest record of the two sealed segments remains, and the active segment is untouched.
    let left: Vec<i64> = (39..RECORD_COUNT).collect();
    assert_eq!(offsets(&mut client), left);
    broker.stop();
}

#[test]
fn a_log_compacted_after_a_roll_that_created_no_file_survives_the_loss_of_its_checkpoint() {
    let data = new_directory();
    let start = |dirty_ratio: u8| {
        let ratio = format!("log.cleaner.min.cleanable.ratio={dirty_ratio}");
        Broker::start(data.path(), &["log.cleaner.backoff.ms=100", &ratio])
    };
    let broker = start(1);
    let mut client = broker.client();
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "1000")];
    create_topic(&mut client, "t", 1, &settings);
    for _ in 0..3 {
        produce(&mut client, "t", batch_of(&[b"value"])).unwrap();
    }
    let active = data.path().join("t-0/00000000000000000003.log");
    until("the segment is rolled", || active.exists());
    broker.stop();
    // A roll on a full disk leaves this state.
    std::fs::remove_file(&active).unwrap();

    let broker = start(0);
    wait_for(&broker, RUNS);
    broker.stop();
    std::fs::remove_file(active.with_file_name(CHECKPOINT_FILE)).unwrap();

    let broker = start(1);
    assert_eq!(offsets(&mut broker.client()), [2]);
    broker.stop();
}
