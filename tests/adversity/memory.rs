//! A broker in a cgroup with little memory, as in a container. It must survive any amount of produce and fetch traffic.

use std::thread;

use crate::broker::{Broker, corelog, new_directory};
use crate::control_group::ControlGroup;
use crate::produce::{batch_of, create_topic, fetch, log_end, produce};

const MIB: u64 = 1024 * 1024;

pub fn memory_group(name: &str, limit_bytes: u64) -> Option<ControlGroup> {
    let group = ControlGroup::new("memory", name)?;
    group.set("memory.limit_in_bytes", limit_bytes);
    Some(group)
}

#[test]
fn a_broker_in_a_small_container_survives_however_much_is_written_and_read() {
    const LIMIT_BYTES: u64 = 400 * MIB;
    const WRITTEN_BYTES: u64 = 600 * MIB;
    const BATCH_BYTES: usize = 1_000_000;
    const WRITERS: u64 = 4;
    let Some(group) = memory_group("lives", LIMIT_BYTES) else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    let directory = new_directory();
    let broker = group.start(directory.path(), &["cores=0,1"]).unwrap();
    create_topic(&mut broker.client(), "t", 1, &[]);
    let batch = batch_of(&[&vec![b'v'; BATCH_BYTES]]);
    let batches = WRITTEN_BYTES / BATCH_BYTES as u64;
    thread::scope(|scope| {
        for _ in 0..WRITERS {
            scope.spawn(|| {
                let mut client = broker.client();
                for _ in 0..batches / WRITERS {
                    produce(&mut client, "t", batch.clone()).unwrap();
                }
            });
        }
    });
    let mut client = broker.client();
    let end = log_end(&mut client, "t");
    assert_eq!(end as u64, batches / WRITERS * WRITERS);
    for offset in 0..end {
        let records = fetch(&mut client, "t", offset).unwrap().records.unwrap();
        assert!(records.len() > BATCH_BYTES / 2);
    }
    assert!(broker.metric_sum("corelog_memory_budget_bytes", "") <= LIMIT_BYTES as f64);
    let tail_bytes = broker.metric_sum("corelog_memory_budget_bytes", "part=\"tail_cache\"");
    assert!(
        tail_bytes > 0.0 && tail_bytes < LIMIT_BYTES as f64 / 2.0,
        "{tail_bytes}"
    );
    broker.stop();
}

#[test]
fn a_container_that_is_too_small_is_refused_with_the_required_minimum() {
    let Some(group) = memory_group("small", 128 * MIB) else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    let directory = new_directory();
    let refused = group.start(directory.path(), &["cores=0,1"]);
    let refused = refused.err().expect("128 MiB are too little");
    assert_eq!(refused.code, Some(1), "{}", refused.log);
    for text in ["128 MiB", "memory.limit_in_bytes", "at least"] {
        assert!(refused.log.contains(text), "{}", refused.log);
    }
}

#[test]
fn a_tail_cache_that_does_not_fit_into_memory_is_reported() {
    let directory = new_directory();
    let setting = "log.tail.cache.bytes=9000000000000";
    let broker = Broker::start(directory.path(), &[setting]);
    broker.await_log("log.tail.cache.bytes=9000000000000 does not fit");
    broker.stop();
}

#[test]
fn preflight_shows_how_memory_and_descriptors_are_divided() {
    let directory = new_directory();
    let output = corelog(&["preflight", "--data", directory.path().to_str().unwrap()]);
    let text = String::from_utf8(output.stdout).unwrap();
    for part in ["cache", "requests", "responses", "for segment files"] {
        assert!(text.contains(part), "{text}");
    }
}
