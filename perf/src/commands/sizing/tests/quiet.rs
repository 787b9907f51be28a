//! Most partitions of a real cluster are quiet, and a few carry the traffic.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{constraint, estimate_of, parse, sized, words};

const BROKER: &str = "--disk-space 100TB --disk-iops 3000 --retention 1d";

fn operations_of_broker(flags: &str) -> f64 {
    let estimate = estimate_of(&format!("{BROKER} --brokers 3 --ingest 2.2MB/s {flags}"));
    constraint(&estimate, Resource::DiskIops).cluster_needs / 3.0
}

#[test]
fn quiet_partitions_cost_operations_for_each_shard_and_not_for_each_partition() {
    let of = |quiet_count: u64, cores: u64| {
        let partitions = quiet_count + 8;
        operations_of_broker(&format!(
            "--partitions {partitions} --quiet-partitions {quiet_count} --cores {cores}"
        ))
    };
    assert!((of(2_000, 2) - of(500, 2)).abs() <= 2.0);
    // Each further shard writes and syncs a journal block and a header about once a second.
    let per_shard = (of(2_000, 16) - of(2_000, 2)) / 13.0;
    assert!((3.5..=4.5).contains(&per_shard), "{per_shard}");
}

/// The counts are from `scripts/benchmark server` on ext4 and XFS. `test_server_disks.py` repeats
/// that comparison with real brokers.
#[test]
fn the_operations_of_a_mostly_quiet_load_are_within_a_quarter_of_the_counted_ones() {
    for (cores, partitions, hot_kb_per_s, counted) in [
        (2, 2_000, 2_000, 53.8),
        (2, 200, 500, 44.5),
        (2, 100, 400, 41.8),
        (16, 300, 500, 85.9),
    ] {
        let quiet_count = partitions - 8;
        let ingest = 1_000 * hot_kb_per_s + quiet_count * 1_024 / 15;
        let estimate = estimate_of(&format!(
            "{BROKER} --brokers 3 --cores {cores} --ingest {ingest}B/s --message-size 1KiB --batch-bytes 2KiB \
             --partitions {partitions} --quiet-partitions {quiet_count} --quiet-gap 15s"
        ));
        let predicted = constraint(&estimate, Resource::DiskIops).cluster_needs / 3.0;
        println!("{partitions} partitions: {predicted} predicted, {counted} counted");
        assert!((0.75..=1.25).contains(&(predicted / counted)));
    }
}

#[test]
fn the_busy_partitions_write_their_bytes_once_beside_any_number_of_quiet_ones() {
    let written = |flags: &str| {
        let estimate = estimate_of(&format!(
            "{BROKER} --ingest 10MB/s --partitions 2000 {flags}"
        ));
        constraint(&estimate, Resource::DiskBandwidth).cluster_needs / 30e6
    };
    assert!(written("") > 2.0);
    assert!(written("--quiet-partitions 1992") < 1.1);
}

#[test]
fn quiet_partitions_do_not_spread_the_traffic_of_the_busy_ones() {
    let brokers = |flags: &str| {
        let load = "--ingest 300MB/s --consumer-rate 500MB/s --write-factor 1 --disk-rate 250MB/s";
        estimate_of(&format!("--disk-space 100TB --retention 1h {load} {flags}"))
            .answer
            .brokers
    };
    assert!(brokers("--partitions 2000").is_some());
    assert_eq!(brokers("--partitions 1"), None);
    assert_eq!(brokers("--partitions 2000 --quiet-partitions 1999"), None);
}

#[test]
fn a_quiet_partition_takes_space_for_its_own_messages_and_not_for_a_whole_segment() {
    let space = |flags: &str| {
        let estimate = estimate_of(&format!("{BROKER} --ingest 10MB/s {flags}"));
        constraint(&estimate, Resource::DiskSpace).cluster_needs
    };
    let more = space("--partitions 1008 --quiet-partitions 1000") - space("--partitions 8");
    // Three replicas of 100 KB/s, until their segments roll after 7 days.
    assert!(
        (more / (3.0 * 100e3 * 7.0 * 86_400.0) - 1.0).abs() < 0.02,
        "{more}"
    );
}

#[test]
fn the_highest_ingest_is_found_beside_quiet_partitions_and_the_inputs_show_them() {
    let flags =
        format!("{BROKER} --brokers 3 --partitions 2000 --quiet-partitions 1900 --quiet-gap 1min");
    let sizing = sized(&words(&flags)).unwrap();
    assert!(sizing.html().contains("quiet partitions"));
    assert!(!sizing.text(Columns::WIDE).contains("NaN"));
    assert!(estimate_of(&flags).demand.ingest_bytes_per_s.value > 50_000_000);
}

#[test]
fn quiet_partitions_must_leave_partitions_and_ingest_for_the_busy_ones() {
    for (flags, message) in [
        (
            "1MB/s --partitions 10 --quiet-partitions 10",
            "must be below --partitions",
        ),
        (
            "1KB/s --partitions 99 --quiet-partitions 90",
            "must be less than --ingest",
        ),
        ("200MB/s --partitions 10 --quiet-partitions 9", "require 13"),
        (
            "1MB/s --partitions 10 --quiet-partitions 9 --quiet-gap 10ms",
            "at least 1s",
        ),
    ] {
        let error = sized(&words(&format!("--ingest {flags}"))).unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
    for flags in ["--quiet-partitions 9", "--partitions 10 --quiet-gap 5s"] {
        assert!(parse(&words(flags)).is_err(), "{flags}");
    }
}
