//! A broker with several disks: the fullest disk limits it, and one disk limits a partition.

use corelog_report::document::columns::Columns;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use serde_json::{Value, json};

use super::super::Sizing;
use super::saturation::{from, saturated};
use super::{constraint, estimate_of, parse, plain_of, sized, warns, words};

const ONE_BROKER: &str = "--brokers 1 --replication-factor 1 --racks 1";

fn highest_mb_per_s(estimate: Estimate) -> u64 {
    (estimate.capacity.unwrap().at_full.ingest_bytes_per_s_max + 500_000) / 1_000_000
}

fn answer(flags: &str) -> String {
    let text = sized(&words(flags)).unwrap().short_text(Columns::WIDE);
    words(&text).join(" ")
}

/// A run report of a broker with `count` disks, each saturated at 66 MB/s.
fn limited_by_disks(count: usize) -> Value {
    let (mut report, mb_per_s) = (saturated(), 66.0 * count as f64);
    let mut write = json!({"mb_per_s": mb_per_s});
    if count > 1 {
        write["disks"] = json!(vec![json!({"mb_per_s": 66.0}); count]);
    }
    for baseline in ["baseline_before", "baseline_after"] {
        report[baseline]["disk"]["measured"]["sustained_write"] = write.clone();
    }
    let volume = |disk| json!({"device": format!("vd{disk}"), "written_bytes": 660_000_000, "writes": 9, "busy_s": 9.9});
    let volumes: Vec<Value> = (0..count).map(volume).collect();
    let step = &mut report["steps"][0];
    step["cpu"]["brokers"] = json!([{"in_sum": true, "cpu_s": 1.0, "disk_written_bytes": mb_per_s * 1e7, "volumes": volumes}]);
    step["acked_mb_per_s"] = json!(mb_per_s);
    step["write_amplification"] = json!(1.0);
    report
}

#[test]
fn the_disk_with_the_most_replicas_limits_a_broker() {
    for (partitions, mb_per_s) in [(1, 100), (4, 400), (5, 250), (6, 300), (40, 400)] {
        let flags = format!("{ONE_BROKER} --disk-rate 4x100MB/s --partitions {partitions}");
        assert_eq!(highest_mb_per_s(plain_of(&flags)), mb_per_s, "{partitions}");
    }
    let one_disk = plain_of(&format!("{ONE_BROKER} --disk-rate 400MB/s --partitions 5"));
    assert!(one_disk.disks.is_none());
    assert_eq!(highest_mb_per_s(one_disk), 400);
}

#[test]
fn a_plan_without_a_partition_count_has_enough_partitions_for_all_disks() {
    let of = |disks: &str| {
        estimate_of(&format!(
            "--ingest 1GB/s --disk-rate 3GB/s --disk-space {disks}"
        ))
    };
    let (several, one) = (of("12x28TB"), of("336TB"));
    assert_eq!(several.answer.brokers, one.answer.brokers);
    assert!(several.answer.partitions > one.answer.partitions);
    assert_eq!(
        several.broker.disk_bytes.unwrap().value,
        336_000_000_000_000
    );
}

#[test]
fn a_partition_must_fit_on_one_disk() {
    let load = "--ingest 100MB/s --partitions 3 --disk-space";
    assert_eq!(estimate_of(&format!("{load} 96TB")).answer.brokers, Some(3));
    let several = estimate_of(&format!("{load} 12x8TB")).answer;
    assert!(
        several
            .problem
            .unwrap()
            .contains("the fullest disk exceeds its limit for disk space")
    );
    assert!(several.remedies[0].starts_with("--partitions"));
}

#[test]
fn the_suggested_disks_carry_the_load() {
    let load = "--ingest 2GB/s --disk-rate 4x500MB/s";
    let remedy = &estimate_of(&format!("{load} --disk-space 4x2TB"))
        .answer
        .remedies[0];
    assert!(remedy.starts_with("--disk-space 4x"), "{remedy}");
    assert!(
        estimate_of(&format!("{load} {remedy}"))
            .answer
            .brokers
            .is_some()
    );
}

#[test]
fn the_answer_says_what_the_loss_of_a_disk_means() {
    let flags = "--brokers 3 --ingest 100MB/s --retention 100000s --segment-bytes 1KB --partitions 8 --disk-space 4x5TB --disk-rate 4x250MB/s";
    let estimate = plain_of(flags);
    assert!((constraint(&estimate, Resource::DiskSpace).utilisation - 0.5).abs() < 1e-6);
    let disks = estimate.disks.unwrap();
    assert_eq!(
        (
            disks.replicas_max,
            disks.rebuild_bytes,
            disks.rebuild_seconds
        ),
        (2, 2.5e12, 1e4)
    );
    assert_eq!(disks.one_removed.limited_by, Resource::DiskSpace);
    assert!((disks.one_removed.utilisation - 0.75).abs() < 1e-6);
    let text = answer(flags);
    for part in [
        "The fullest disk uses",
        "of 5 TB",
        "Lost disk: a new one copies up to 2 replicas",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(answer(&format!("{flags} --replication-factor 1")).contains("are lost"));
}

#[test]
fn reads_from_disk_may_all_go_to_the_fullest_disk() {
    let flags = "--brokers 3 --partitions 12 --cold-readers 1 --disk-rate 3x1GB/s --disk-read-rate 3x10MB/s";
    assert_eq!(highest_mb_per_s(plain_of(flags)), 30);
}

#[test]
fn a_rate_without_a_count_is_that_of_all_disks_and_gets_a_warning() {
    let of = |rate: &str| {
        estimate_of(&format!(
            "--ingest 10MB/s --disk-space 12x28TB --disk-rate {rate}"
        ))
    };
    assert_eq!(of("250MB/s").broker.disk_bytes_per_s.value, 250_000_000);
    assert!(warns(&of("250MB/s"), "--disk-rate 12x250MB/s"));
    assert!(!warns(&of("12x250MB/s"), "--disk-rate"));
}

#[test]
fn invalid_and_contradictory_disk_counts_are_refused() {
    for bad in [
        "0x1TB",
        "257x1TB",
        "x1TB",
        "2x",
        "2x28",
        "1.5x1TB",
        "-2x1TB",
        "28TBx12",
        "2x2x1TB",
        "2x1TB+4x8TB",
    ] {
        assert!(parse(&["--disk-space", bad]).is_err(), "{bad}");
    }
    for good in ["12 x 28 TB", "12X28TB", "12×28TB"] {
        assert_eq!(
            parse(&["--disk-space", good]).unwrap().broker.disks(),
            Some(12)
        );
    }
    let error = sized(&words(
        "--ingest 1MB/s --disk-space 12x28TB --disk-iops 4x100",
    ))
    .unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("--disk-space has 12 disks and --disk-iops has 4")
    );
}

#[test]
fn a_plan_from_a_run_has_its_disks_or_another_number_of_the_same_kind() {
    let highest = |disks, flags: &str| {
        highest_mb_per_s(from(
            &limited_by_disks(disks),
            &format!("{ONE_BROKER} {flags}"),
        ))
    };
    assert_eq!(highest(4, "--partitions 8"), 264);
    assert_eq!(highest(4, "--partitions 1"), 66);
    assert_eq!(highest(4, "--partitions 8 --disk-space 2x1TB"), 132);
    assert_eq!(highest(1, "--partitions 8 --disk-space 4x1TB"), 264);
    let limited_by_cpu = from(&saturated(), &format!("{ONE_BROKER} --disk-space 4x1TB"));
    assert!(warns(&limited_by_cpu, "The measured broker had 1 disk"));
    assert_eq!(highest_mb_per_s(limited_by_cpu), 66);
}

#[test]
fn the_slowest_disk_of_a_run_counts_for_all() {
    let mut report = limited_by_disks(2);
    for baseline in ["baseline_before", "baseline_after"] {
        report[baseline]["disk"]["measured"]["sustained_write"]["disks"][0]["mb_per_s"] =
            json!(900.0);
    }
    assert_eq!(
        from(&report, ONE_BROKER).broker.disk_bytes_per_s.value,
        132_000_000
    );
}

#[test]
fn a_listed_machine_has_its_own_number_of_disks_and_a_volume_that_of_the_flags() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("list.csv");
    std::fs::write(
        &path,
        "name,storage,price_per_month\nd,12 x 28000 HDD,1\ns,30TB,100\nv,EBS only,10000",
    )
    .unwrap();
    let flags = format!(
        "--ingest 10MB/s --disk-space 2x16TB --disk-rate 2x200MB/s --machines {}",
        path.display()
    );
    let Sizing::Machines(ranking) = sized(&words(&flags)).unwrap() else {
        panic!("not a ranking")
    };
    let brokers = ranking.ranked.iter().map(|ranked| &ranked.estimate.broker);
    let disks: Vec<_> = brokers
        .map(|broker| {
            (
                broker.disk_count.value,
                broker.disk_bytes_per_s.value / 1_000_000,
            )
        })
        .collect();
    assert_eq!(disks, [(12, 2_400), (1, 200), (2, 400)]);
}
