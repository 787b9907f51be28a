//! A segment roll fails for lack of space. Records acknowledged afterwards in the old segment must survive a restart.

use std::fs::File;
use std::path::{Path, PathBuf};

use corelog_base::record::header::RecordBatchHeader;
use kafka_protocol::ResponseError::KafkaStorageError;

use crate::broker::Broker;
use crate::produce::{batch_of, create_topic, fetch, log_end, produce};
use crate::small_disk::SmallDisk;
use crate::wire::Client;

const DISK_BYTES: u64 = 64 * 1024 * 1024;
const SEGMENT_SETTING: &str = "log.segment.bytes=16777216";
const LARGE_BYTES: usize = 200_000;
const SMALL_BYTES: usize = 500;
/// A batch that does not fit into the active segment, so it needs a roll.
const ROLLING_BYTES: usize = 10_000_000;
/// More than the disk guard keeps free, and less than `ROLLING_BYTES`.
const LEFT_BYTES: u64 = 7 * 1024 * 1024;

/// Returns a unique value for record `number`.
fn value(number: i64, size_bytes: usize) -> Vec<u8> {
    let mut value = vec![number as u8; size_bytes];
    value[..8].copy_from_slice(&number.to_be_bytes());
    value
}

fn produce_next(client: &mut Client, next: &mut i64, size_bytes: usize) -> Result<(), i16> {
    match produce(client, "t", batch_of(&[&value(*next, size_bytes)])) {
        Ok(offset) => {
            assert_eq!(offset, *next);
            *next += 1;
            Ok(())
        }
        Err(refusal) => Err(refusal.error_code),
    }
}

/// Reads the log from offset 0 and asserts that every record below `end` has its expected value.
fn expect_records(client: &mut Client, end: i64) {
    assert_eq!(log_end(client, "t"), end);
    let mut next = 0;
    while next < end {
        let mut records = fetch(client, "t", next).unwrap().records.unwrap();
        assert!(!records.is_empty(), "nothing at offset {next} of {end}");
        while !records.is_empty() {
            let header = RecordBatchHeader::parse(&records).unwrap();
            if records.len() < header.size_bytes() {
                break;
            }
            let batch = records.split_to(header.size_bytes());
            assert_eq!(header.base_offset.0, next);
            let number = next.to_be_bytes();
            assert!(
                batch.windows(8).any(|window| window == number),
                "record {next} is another one"
            );
            next += 1;
        }
    }
}

/// A broker that had no space to roll for a large batch, and then acknowledged small batches in the same active segment.
struct FailedRoll {
    disk: SmallDisk,
    data: PathBuf,
    ballast: PathBuf,
    broker: Broker,
    acked: i64,
}

impl FailedRoll {
    fn new() -> Self {
        let disk = SmallDisk::new(DISK_BYTES);
        let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
        let broker = Broker::start(&data, &[SEGMENT_SETTING]);
        let mut client = broker.client();
        create_topic(&mut client, "t", 1, &[("max.message.bytes", "16000000")]);
        let mut next = 0;
        for _ in 0..35 {
            produce_next(&mut client, &mut next, LARGE_BYTES).unwrap();
        }
        leave_free(&disk, &ballast, LEFT_BYTES);
        let refusal = produce_next(&mut client, &mut next, ROLLING_BYTES);
        assert_eq!(refusal, Err(KafkaStorageError.code()));
        let names = std::fs::read_dir(data.join("t-0")).unwrap();
        let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let segments: Vec<_> = names.filter(|name| name.ends_with(".log")).collect();
        assert_eq!(segments.len(), 1, "{segments:?}");
        for _ in 0..20 {
            let small = produce_next(&mut client, &mut next, SMALL_BYTES);
            assert_eq!(small, Ok(()), "{}", broker.log());
        }
        Self {
            disk,
            data,
            ballast,
            broker,
            acked: next,
        }
    }
}

/// Fills the disk until only `left_bytes` are free.
fn leave_free(disk: &SmallDisk, ballast: &Path, left_bytes: u64) {
    let file = File::create(ballast).unwrap();
    let take_bytes = disk.free_bytes() - left_bytes;
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, take_bytes).unwrap();
    file.sync_all().unwrap();
}

#[test]
fn records_acked_after_a_failed_roll_survive_a_clean_restart() {
    let roll = FailedRoll::new();
    expect_records(&mut roll.broker.client(), roll.acked);
    roll.broker.stop();
    let broker = Broker::start(&roll.data, &[SEGMENT_SETTING]);
    expect_records(&mut broker.client(), roll.acked);
    broker.stop();
    drop(roll.disk);
}

#[test]
fn records_acked_after_a_failed_roll_survive_a_kill() {
    let roll = FailedRoll::new();
    roll.broker.kill();
    let broker = Broker::start(&roll.data, &[SEGMENT_SETTING]);
    expect_records(&mut broker.client(), roll.acked);
    broker.stop();
    drop(roll.disk);
}

#[test]
fn a_roll_that_follows_one_that_failed_leaves_every_offset_readable() {
    let FailedRoll {
        disk,
        data,
        ballast,
        broker,
        acked,
    } = FailedRoll::new();
    std::fs::remove_file(&ballast).unwrap();
    let mut client = broker.client();
    let mut next = acked;
    for size_bytes in [ROLLING_BYTES, LARGE_BYTES, LARGE_BYTES] {
        produce_next(&mut client, &mut next, size_bytes).unwrap();
    }
    expect_records(&mut client, next);
    broker.stop();
    let broker = Broker::start(&data, &[SEGMENT_SETTING]);
    let mut client = broker.client();
    expect_records(&mut client, next);
    produce_next(&mut client, &mut next, SMALL_BYTES).unwrap();
    broker.stop();
    drop(disk);
}
