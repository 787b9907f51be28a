//! A start after a crash, with a damaged journal, a full disk or little memory: every intact record is served.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_base::model::{FilePosition, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use corelog_base::record::header::stamp;
use corelog_io::chunk::ChunkPool;
use corelog_storage::directory::partition_metadata::PartitionMetadata;
use corelog_storage::journal::block::BlockBuilder;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::shorthands::prepare;

use crate::broker::{Broker, corelog, new_directory, until};
use crate::memory::memory_group;
use crate::produce::{batch_of, create_topic, expect_value, log_end, produce};
use crate::small_disk::SmallDisk;

const MIB: u64 = 1024 * 1024;

/// Leaves the data directory of a crashed broker: each partition of `t` has `batch_count` batches of `value`, all only in the journal.
fn crash_with_journal(data: &Path, partition_count: i32, batch_count: i64, value: &[u8]) {
    let broker = Broker::start(data, &["log.journal.bytes=0"]);
    create_topic(&mut broker.client(), "t", partition_count, &[]);
    broker.stop();
    let topic = PartitionMetadata::read(&data.join("t-0"))
        .unwrap()
        .unwrap()
        .topic_id;
    let mut batch = batch_of(&[value]).to_vec();
    let entry_count = partition_count as u64 * batch_count as u64;
    let ring_bytes = (3 * entry_count * batch.len() as u64)
        .max(16 * MIB)
        .next_multiple_of(MIB);
    let mut prepared = prepare(data, 1, ring_bytes).unwrap().remove(0);
    let file = File::options().write(true).open(&prepared.path).unwrap();
    let (mut block, pool) = (BlockBuilder::default(), ChunkPool::new(MIB as usize));
    let mut write = |block: BlockBuilder| {
        let (head, position) = prepared.ring.place(block.size_bytes());
        file.write_all_at(block.encode(head, &pool).bytes(), position.0)
            .unwrap();
        prepared.ring.on_written();
    };
    for offset in 0..batch_count {
        stamp(
            batch.first_chunk_mut().unwrap(),
            Offset(offset),
            LeaderEpoch(0),
        );
        let mut run = ByteRun::starting_at(FilePosition(offset as u64 * batch.len() as u64));
        run.push(batch.clone().into());
        for partition in (0..partition_count).map(PartitionIndex) {
            block.append(
                TopicPartition { topic, partition },
                Offset::ZERO,
                run.clone(),
            );
            if block.size_bytes() > 256 * 1024 {
                write(std::mem::take(&mut block));
            }
        }
    }
    write(block);
    file.sync_all().unwrap();
}

#[test]
fn a_shortened_journal_keeps_its_whole_batches_once_the_loss_is_accepted() {
    let data = new_directory();
    crash_with_journal(data.path(), 1, 100, b"a value");
    let path = data.path().join("__journal/0.ring");
    let ring = fs::read(&path).unwrap();
    let last_value = ring
        .windows(7)
        .rposition(|bytes| bytes == b"a value")
        .unwrap();
    fs::write(&path, &ring[..last_value]).unwrap();

    let broker = Broker::start(data.path(), &[]);
    let address = broker.address().to_string();
    let elected = corelog(&["cluster", "elect", "t", "0", "--unclean", "-b", &address]);
    assert!(elected.status.success(), "{elected:?}");
    let health = corelog(&[
        "cluster",
        "health",
        "--wait",
        "--timeout",
        "60s",
        "-b",
        &address,
    ]);
    assert!(health.status.success(), "{health:?}");
    let mut client = broker.client();
    for offset in 0..99 {
        expect_value(&mut client, "t", offset, b"a value");
    }
    assert_eq!(
        produce(&mut client, "t", batch_of(&[b"next"])).unwrap(),
        100
    );
    until("the torn batch is set aside", || {
        broker.metric("corelog_set_aside_files") == 1
    });
    broker.stop();
}

#[test]
fn a_broker_starts_on_a_full_disk_after_a_power_loss_and_serves_the_journals_records() {
    let disk = SmallDisk::new(64 * MIB);
    let (data, ballast) = (disk.path().join("data"), disk.path().join("ballast"));
    crash_with_journal(&data, 20, 100, b"a value");
    // The lock file is never synced, so a power loss can leave it without its block.
    File::create(data.join(".lock")).unwrap();
    let mut file = File::create(&ballast).unwrap();
    for _ in 0..3 {
        while file.write_all(&[0x5a; 1024]).is_ok() {}
        file.sync_all().unwrap();
    }
    drop(file);

    let broker = Broker::start(&data, &[]);
    let mut client = broker.client();
    assert_eq!(broker.metric("corelog_partitions_not_open"), 0);
    assert_eq!(log_end(&mut client, "t"), 100);
    expect_value(&mut client, "t", 99, b"a value");
    fs::remove_file(&ballast).unwrap();
    until("the broker accepts records again", || {
        produce(&mut client, "t", batch_of(&[b"next"])).is_ok()
    });
    broker.stop();
}

#[test]
fn a_broker_replays_a_journal_whose_entries_would_not_fit_into_its_memory() {
    const BATCH_COUNT: i64 = 10_000;
    let Some(group) = memory_group("replay", 200 * MIB) else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    let data = new_directory();
    crash_with_journal(data.path(), 200, BATCH_COUNT, b"v");
    let broker = group
        .start(data.path(), &["cores=0", "log.journal.bytes=0"])
        .unwrap();
    let mut client = broker.client();
    assert_eq!(log_end(&mut client, "t"), BATCH_COUNT);
    expect_value(&mut client, "t", BATCH_COUNT - 1, b"v");
    broker.kill();
}
