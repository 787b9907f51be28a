//! Tiered storage moves the retained bytes from the brokers to a bucket.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{Sizing, constraint, parse, plain_of, sized, walkthrough, words};

const LOAD: &str = "--ingest 100MB/s --retention 90d --disk-space 4TB --partitions 60";

#[test]
fn the_disks_hold_the_local_retention_and_the_bucket_holds_each_record_once() {
    assert_eq!(plain_of(LOAD).answer.brokers, None);
    let tiered = plain_of(&format!("{LOAD} --local-retention 6h"));
    assert_eq!(tiered.answer.brokers, Some(3));
    let space = constraint(&tiered, Resource::DiskSpace).cluster_needs;
    assert_eq!(space, 3.0 * (100e6 * 21_600.0 + 60e9));
    assert_eq!(tiered.bucket.unwrap().bytes, 100e6 * 90.0 * 86_400.0);
    assert_eq!(tiered.rebuild.broker_bytes, 60e9);
}

#[test]
fn leaders_read_and_send_the_uploads_and_receive_the_downloads() {
    let needs = |flags: &str| {
        let estimate = plain_of(&format!("{LOAD} --cold-readers 1 {flags}"));
        [
            Resource::DiskBandwidth,
            Resource::NetworkIn,
            Resource::NetworkOut,
        ]
        .map(|resource| constraint(&estimate, resource).cluster_needs / 100e6)
    };
    assert_eq!(needs(""), [4.0, 3.0, 3.0]);
    assert_eq!(needs("--local-retention 6h"), [5.0, 3.0, 4.0]);
    assert_eq!(needs("--local-retention 6h --cached 1h"), [4.0, 3.0, 4.0]);
    assert_eq!(
        needs("--local-retention 6h --remote-readers 1"),
        [4.0, 4.0, 4.0]
    );
}

#[test]
fn the_cost_follows_the_prices() {
    let prices = "--bucket-price 0.01 --put-price 1 --get-price 2";
    let flags = format!("{LOAD} --local-retention 6h --cold-readers 1 --remote-readers 1 {prices}");
    let bucket = plain_of(&flags).bucket.unwrap();
    let segment_count = 100e6 * 730.0 * 3_600.0 / 1e9;
    assert_eq!(bucket.gets_per_month, segment_count * 121.0);
    let cost = bucket.cost_per_month;
    assert_eq!(cost.storage.round(), 7_776.0);
    assert_eq!(
        cost.requests,
        (bucket.puts_per_month + 2.0 * bucket.gets_per_month) / 1e3
    );
}

#[test]
fn a_segment_of_one_part_needs_no_multipart_upload() {
    for (size, size_bytes, put_count) in [("8MB", 8e6, 4.0), ("10MB", 10e6, 8.0)] {
        let flags = format!("{LOAD} --local-retention 6h --segment-bytes {size}");
        let segment_count = 100e6 * 730.0 * 3_600.0 / size_bytes;
        let bucket = plain_of(&flags).bucket.unwrap();
        assert_eq!(bucket.puts_per_month, segment_count * put_count);
    }
}

#[test]
fn a_given_cluster_is_limited_by_its_local_retention() {
    let line = "--brokers 3 --ingest 100MB/s --disk-space 4TB --partitions 60 --local-retention 1h";
    let longest_s = plain_of(line).capacity.unwrap().planned.retention_s_max;
    assert_eq!(longest_s, Some((2.8e12 - 60e9) as u64 / 100_000_000));
    let text = sized(&words(line)).unwrap().text(Columns::OF_A_FILE);
    assert!(text.contains("Longest local retention"), "{text}");
}

#[test]
fn the_reference_estimate_has_a_part_with_tiered_storage() {
    let value = |flags: &[&str], what: &str| {
        let lines = walkthrough(flags).text.tiered;
        lines.iter().find(|line| line.what == what).unwrap().value
    };
    assert_eq!(value(&[], "brokers with tiered storage"), 6.0);
    assert_eq!(value(&[], "size of the bucket"), 604.8e12);
    assert_eq!(value(&[], "local disk space per broker"), 10.81e12);
    assert_eq!(value(&[], "refilling a lost broker"), 20.0);
    assert_eq!(
        value(&["--local-retention", "1h"], "local disk space per broker"),
        1.81e12
    );
}

#[test]
fn the_bucket_counts_in_the_cost_of_a_cluster() {
    let list = concat!(env!("CARGO_MANIFEST_DIR"), "/machines.example.csv");
    let flags = words("--ingest 100MB/s --retention 90d --local-retention 6h --machines");
    let Sizing::Machines(ranking) = sized(&[&flags[..], &[list]].concat()).unwrap() else {
        panic!("not a ranking");
    };
    let cheapest = &ranking.ranked[0];
    let (cost, bucket) = (cheapest.cost_per_month, &cheapest.estimate.bucket);
    let bucket_cost = bucket.as_ref().unwrap().cost_per_month.total;
    assert_eq!(cost.bucket, Some(bucket_cost));
    assert!(cost.total >= cost.machines + bucket_cost);
}

#[test]
fn flags_that_contradict_each_other_are_refused() {
    for (flags, named) in [
        ("--local-retention 91d", "must not exceed --retention"),
        ("--local-retention 1h --remote-readers 1", "--cold-readers"),
        ("--put-price 1", "--local-retention is required"),
    ] {
        let error = sized(&words(&format!("{LOAD} {flags}"))).unwrap_err();
        assert!(error.to_string().contains(named), "{error}");
    }
    for price in ["-1", "NaN", "cheap"] {
        assert!(parse(&["--reference", "--bucket-price", price]).is_err());
    }
}

#[test]
fn a_load_that_lacks_disk_space_gets_a_tiered_remedy_that_gives_a_plan() {
    for load in [
        LOAD,
        "--ingest 1GB/s --retention 30d --disk-space 500GB",
        "--ingest 8GB/s --retention 30d --disk-space 20TB",
        "--ingest 100MB/s --disk-space 20TB --partitions 2",
    ] {
        let remedies = plain_of(load).answer.remedies;
        let mut tiered = remedies
            .iter()
            .filter_map(|remedy| remedy.strip_prefix("tiered storage with "));
        let flags = tiered
            .next()
            .unwrap_or_else(|| panic!("{load}: {remedies:?}"));
        let flags = flags.split(',').next().unwrap();
        assert!(
            plain_of(&format!("{load} {flags}"))
                .answer
                .brokers
                .is_some(),
            "{load} {flags}"
        );
    }
    let too_fast = plain_of("--ingest 20GB/s --retention 1h --disk-space 100TB").answer;
    assert!(too_fast.brokers.is_none() && !too_fast.remedies.concat().contains("tiered"));
}
