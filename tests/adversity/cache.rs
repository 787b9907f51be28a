//! The cache of a real broker: what it serves without the disk, and how it gives memory back.

use std::ops::Range;

use crate::broker::{Broker, new_directory, until};
use crate::memory::memory_group;
use crate::produce::{batch_of, create_topic, expect_value, produce};

const MIB: u64 = 1024 * 1024;

/// A record value of 1 MB.
fn value(offset: i64) -> Vec<u8> {
    vec![offset as u8; 1_000_000]
}

fn write(broker: &Broker, offsets: Range<i64>) {
    let mut client = broker.client();
    for offset in offsets {
        produce(&mut client, "t", batch_of(&[&value(offset)])).unwrap();
    }
}

fn read(broker: &Broker, offsets: Range<i64>) {
    let mut client = broker.client();
    offsets.for_each(|offset| expect_value(&mut client, "t", offset, &value(offset)));
}

fn sum(broker: &Broker, name: &str) -> u64 {
    broker.metric_sum(&format!("corelog_{name}"), "") as u64
}

#[test]
fn recent_writes_and_blocks_that_were_read_once_are_served_from_memory() {
    let directory = new_directory();
    let broker = Broker::start(directory.path(), &[]);
    create_topic(
        &mut broker.client(),
        "t",
        1,
        &[("segment.bytes", "10000000")],
    );
    write(&broker, 0..40);
    read(&broker, 0..40);
    assert_eq!(sum(&broker, "cache_misses_total"), 0);
    assert!(sum(&broker, "cache_tail_hits_total") >= 40);
    broker.stop();

    let broker = Broker::start(directory.path(), &[]);
    read(&broker, 0..40);
    let misses = sum(&broker, "cache_misses_total");
    assert!(misses > 0);
    read(&broker, 0..40);
    assert_eq!(sum(&broker, "cache_misses_total"), misses);
    assert!(sum(&broker, "disk_read_bytes_total") < 41_000_000);
    assert!(sum(&broker, "cache_block_read_bytes_total") > 80_000_000);
    broker.stop();
}

#[test]
fn a_scan_of_old_records_does_not_evict_the_newest() {
    let directory = new_directory();
    let broker = Broker::start(directory.path(), &["log.tail.cache.bytes=33554432"]);
    create_topic(&mut broker.client(), "t", 1, &[]);
    write(&broker, 0..120);
    read(&broker, 0..80);
    let tail_bytes = sum(&broker, "tail_read_bytes_total");
    read(&broker, 110..120);
    assert!(sum(&broker, "tail_read_bytes_total") > tail_bytes + 10_000_000);
    broker.stop();
}

#[test]
fn the_cache_returns_memory_to_the_kernel_when_its_cgroup_runs_short() {
    let Some(group) = memory_group("shrinks", 1024 * MIB) else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    let directory = new_directory();
    let broker = group.start(directory.path(), &["cores=0,1"]).unwrap();
    create_topic(&mut broker.client(), "t", 1, &[]);
    write(&broker, 0..300);
    read(&broker, 0..300);
    assert!(broker.resident_bytes() > 250 * MIB);
    // The broker keeps an eighth of its first limit available. Each step leaves it less than that.
    while broker.resident_bytes() > 200 * MIB {
        let limit_bytes = broker.resident_bytes().max(200 * MIB) + 96 * MIB;
        group.set("memory.limit_in_bytes", limit_bytes);
        until("the broker shrinks", || {
            broker.resident_bytes() < limit_bytes - 112 * MIB
        });
    }
    broker.await_log("memory is short");
    read(&broker, 0..300);
    broker.stop();
}
