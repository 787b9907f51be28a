//! Tests the highest ingest and retention that `size --brokers N` reports.

use corelog_sizing::capacity::Capacity;
use corelog_sizing::resource::Resource;

use super::plain_of;

fn capacity(line: &str) -> Capacity {
    plain_of(line).capacity.expect("--brokers is set")
}

#[test]
fn the_six_brokers_of_the_reference_estimate_saturate_at_one_gigabyte_per_second() {
    let six = capacity("--brokers 6");
    assert_eq!(six.at_full.ingest_bytes_per_s_max, 1_000_000_000);
    assert_eq!(six.at_full.limited_by, Resource::DiskBandwidth);
    assert_eq!(six.planned.ingest_bytes_per_s_max, 700_000_000);
    // With self-healing, the surviving broker of a two-broker rack takes over that rack's whole load, so the capacity halves.
    let healing = capacity("--brokers 6 --lost-broker heal");
    assert_eq!(healing.planned.ingest_bytes_per_s_max, 350_000_000);
    assert_eq!((six.retention_s, six.planned.retention_s_max), (None, None));
}

#[test]
fn five_brokers_in_three_racks_saturate_as_early_as_three() {
    let saturation = |flags| {
        let capacity = capacity(&format!("--partitions 10 {flags}"));
        capacity.at_full.ingest_bytes_per_s_max
    };
    assert_eq!(saturation("--brokers 3"), 500_000_000);
    assert_eq!(saturation("--brokers 5"), 500_000_000);
    assert_eq!(saturation("--brokers 5 --racks 1"), 833_333_333);
}

#[test]
fn the_highest_ingest_fits_the_cluster_and_one_percent_more_does_not() {
    let cluster = "--brokers 9 --disk-space 20TB --retention 3d --partitions 72 --compression-ratio 2 --peak-factor 1.5";
    let planned = capacity(cluster).planned;
    assert_eq!(planned.limited_by, Resource::DiskSpace);
    assert!(planned.throughput_bytes_per_s_max > planned.ingest_bytes_per_s_max);
    let brokers = |ingest: u64| {
        plain_of(&format!("{cluster} --ingest {ingest}B/s"))
            .answer
            .brokers
    };
    let highest = planned.ingest_bytes_per_s_max;
    assert_eq!(
        [highest, highest + highest / 100].map(brokers),
        [Some(9), None]
    );
}

#[test]
fn the_longest_retention_fits_the_cluster_and_one_percent_more_does_not() {
    let cluster = "--brokers 6 --disk-space 20TB --ingest 100MB/s --partitions 24";
    let longest = capacity(cluster).planned.retention_s_max.unwrap();
    let brokers = |time: u64| {
        plain_of(&format!("{cluster} --retention {time}s"))
            .answer
            .brokers
    };
    assert_eq!(
        [longest, longest + longest / 100].map(brokers),
        [Some(6), None]
    );
}

#[test]
fn without_ingest_and_retention_the_retention_is_that_of_the_highest_ingest() {
    let estimate = plain_of("--brokers 3 --disk-space 10TB --partitions 12");
    let planned = estimate.capacity.unwrap().planned;
    assert_eq!(planned.ingest_bytes_per_s_max, 350_000_000);
    assert_eq!(planned.retention_s_max, Some((7_000_000 - 12_000) / 350));
    assert_eq!(estimate.answer.brokers, Some(3));
}
