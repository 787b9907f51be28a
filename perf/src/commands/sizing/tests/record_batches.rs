//! Tests that sizing counts whole record batches, with their framing, and the extra disk writes of each `--write-path`.

use corelog_sizing::resource::Resource;

use super::{constraint, estimate_of, plain_of, warns};

fn write_factor(flags: &str) -> f64 {
    let estimate = estimate_of(&format!("--ingest 100MB/s --disk-space 350TB {flags}"));
    (estimate.broker.written_bytes_per_mb.value as f64 / 1e4).round() / 100.0
}

#[test]
fn a_batch_of_one_small_message_takes_70_bytes_more_on_disk_and_on_the_network() {
    let load = "--ingest 10MB/s --disk-space 350TB --message-size 100B --request-size 100B --partitions 3 --cold-readers 1";
    let (framed, plain) = (estimate_of(load), plain_of(load));
    for resource in [
        Resource::DiskBandwidth,
        Resource::DiskSpace,
        Resource::NetworkIn,
        Resource::NetworkOut,
        Resource::Memory,
    ] {
        let factor = constraint(&framed, resource).cluster_needs
            / constraint(&plain, resource).cluster_needs;
        assert!((1.67..1.74).contains(&factor), "{resource:?}: {factor}");
    }
    assert_eq!(framed.cross_rack.replication_bytes_per_s, 34e6);
}

#[test]
fn small_batches_are_written_twice_only_without_the_ack_buffer() {
    for (flags, factor) in [
        ("", 1.04),
        ("--batch-bytes 16KiB", 1.04),
        ("--request-size 16KiB", 1.04),
        ("--request-size 16KiB --write-path journal", 2.08),
        ("--batch-bytes 128KiB --write-path journal", 1.07),
        ("--batch-bytes 128KiB --write-path flush", 2.07),
    ] {
        assert_eq!(write_factor(flags), factor, "{flags}");
    }
}

#[test]
fn the_write_path_decides_the_count_of_a_load_with_small_requests() {
    let load = "--ingest 300MB/s --retention 6h --disk-space 16TB --disk-rate 250MB/s --request-size 16KiB";
    assert_eq!(estimate_of(load).answer.brokers, Some(6));
    assert_eq!(
        estimate_of(&format!("{load} --write-path journal"))
            .answer
            .brokers,
        Some(12)
    );
}

#[test]
fn partitions_that_gather_too_little_are_written_twice_and_the_advice_helps() {
    assert_eq!(
        write_factor("--batch-bytes 16KiB --brokers 3 --partitions 300"),
        1.12
    );
    let many = "--batch-bytes 16KiB --brokers 3 --partitions 1000";
    assert_eq!(write_factor(many), 2.08);
    let estimate = estimate_of(&format!("--ingest 100MB/s --disk-space 350TB {many}"));
    assert!(warns(&estimate, "--ack-buffer-bytes 6MiB"));
    assert_eq!(
        write_factor(&format!("{many} --ack-buffer-bytes 6MiB")),
        1.1
    );
    assert_eq!(
        write_factor("--batch-bytes 16KiB --partitions 5000 --ack-buffer-bytes 1GiB"),
        2.08
    );
}
