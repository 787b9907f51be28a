//! Rules that hold for every load, tried on random ones.

use corelog_report::analysis::sizing::reported::Reported;
use corelog_sizing::estimate::Estimate;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{parse, words};
use crate::commands::sizing::{Known, estimate};

const CASES: usize = 24;
const CHOICES: [(&str, &[&str]); 14] = [
    ("partitions", &["24", "100", "250"]),
    ("replication-factor", &["1", "2", "4"]),
    ("racks", &["1", "2", "4"]),
    ("batch-bytes", &["1KiB", "32KiB", "1MB"]),
    ("message-size", &["100B", "10KB"]),
    ("compression-ratio", &["2", "7"]),
    ("transaction-interval", &["100ms", "5s"]),
    ("write-path", &["journal", "flush"]),
    ("disk-rate", &["60MB/s", "125MB/s", "250MB/s"]),
    ("disk-iops", &["3000", "16000"]),
    ("nic", &["2Gbit/s"]),
    ("cores", &["2", "64"]),
    ("lost-broker", &["heal"]),
    ("local-retention", &["1h"]),
];

/// Random flags, each with an ingest in KB/s. `CORELOG_SEED` chooses other ones.
pub fn loads() -> impl Iterator<Item = (String, u64)> {
    let seed = std::env::var("CORELOG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = SmallRng::seed_from_u64(seed);
    (0..CASES).map(move |_| {
        let mut flags = format!(
            "--disk-space {}",
            ["16TB", "4x2TB"].choose(&mut random).unwrap()
        );
        for (flag, values) in CHOICES {
            if random.random_bool(0.35) {
                flags += &format!(" --{flag} {}", values.choose(&mut random).unwrap());
            }
        }
        (flags, 10f64.powf(random.random_range(3.7..5.4)) as u64)
    })
}

/// Skips the search for assumptions, which would take most of the time.
pub fn sized(line: &str) -> Estimate {
    let flags = parse(&words(line)).unwrap();
    estimate(
        &flags,
        &flags.broker,
        Known {
            reports: &Reported::default(),
            capture: None,
        },
    )
    .unwrap()
}

#[test]
fn every_advised_plan_is_deployable_and_accepted_as_a_given_cluster() {
    let mut plan_count = 0;
    for (flags, rate) in loads() {
        let line = format!("{flags} --ingest {rate}KB/s --retention 6h");
        let plan = sized(&line);
        let (Some(brokers), Some(partitions)) = (plan.answer.brokers, plan.answer.partitions)
        else {
            assert!(!plan.answer.remedies.is_empty(), "{line}");
            continue;
        };
        plan_count += 1;
        let (replicas, racks) = (
            plan.demand.replication_factor.value,
            plan.demand.racks.value,
        );
        assert!(
            (replicas..=64).contains(&brokers) && partitions * replicas >= brokers,
            "{line}"
        );
        assert!(racks != replicas || brokers.is_multiple_of(racks), "{line}");
        for used in &plan.constraints {
            let worst = used.utilisation_rack_lost.or(used.utilisation_one_lost);
            assert!(
                worst.unwrap_or(used.utilisation) <= 0.700_001,
                "{line}: {used:?}"
            );
        }
        let mut given = vec![format!("{line} --brokers {brokers}")];
        if !flags.contains("--partitions") {
            assert!(partitions.is_multiple_of(brokers), "{line}");
            given.push(format!("{} --partitions {partitions}", given[0]));
        }
        for line in given {
            let checked = sized(&line);
            assert_eq!(checked.answer.problem, None, "{line}");
            assert!(
                checked.capacity.unwrap().planned.ingest_bytes_per_s_max >= rate * 1_000,
                "{line}"
            );
        }
    }
    assert!(plan_count > CASES / 2);
}

#[test]
fn more_load_never_needs_fewer_brokers() {
    for (flags, rate) in loads() {
        let needed = |rate: u64, more: &str| {
            sized(&format!("{flags} --ingest {rate}KB/s {more}"))
                .answer
                .brokers
                .unwrap_or(u64::MAX)
        };
        let counts = [
            needed(rate, "--retention 6h"),
            needed(rate * 5 / 4, "--retention 6h"),
            needed(rate * 5 / 4, "--retention 6h --peak-factor 1.3"),
            needed(rate * 5 / 4, "--retention 9h --peak-factor 1.3 --readers 2"),
        ];
        assert!(counts.is_sorted(), "{flags} at {rate}KB/s: {counts:?}");
    }
}

#[test]
fn the_count_does_not_fall_at_the_rate_where_partitions_bypass_the_journal() {
    let needed = |rate| {
        sized(&format!(
            "--ingest {rate}MB/s --partitions 200 --disk-rate 10MB/s --disk-space 99TB --racks 1"
        ))
        .answer
        .brokers_needed
    };
    let counts = [5, 6, 7, 9, 12, 16].map(needed);
    assert!(counts.is_sorted() && counts[0] < counts[5], "{counts:?}");
}
