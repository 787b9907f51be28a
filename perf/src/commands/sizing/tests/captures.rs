//! `size --load`.

use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::{constraint, estimate_of, sized, warns, words};
use crate::commands::sizing::{SizeError, Sizing};
use corelog_report::document::assert_layout;

/// 10 MB/s in 12 partitions, for 1,000 s.
fn topic(changes: Value) -> Value {
    let mut topic = json!({
        "partitions": 12, "replication_factor": 3, "retention_ms": 1_000_000, "retention_bytes": -1,
        "compacted": false, "size_bytes": 1_000_000_000, "offsets_per_s": 1e4, "records_per_s": 1e4,
        "batches_per_s": 1e3, "stored_bytes_per_s": 1e7, "payload_bytes_per_s": 1e7, "readers": 1,
    });
    topic
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    topic
}

fn try_plan(changes: &[Value], flags: &str) -> Result<Estimate, SizeError> {
    plan_of_capture(changes, &[], &format!("--disk-space 1TB {flags}"))
}

fn plan_of_capture(
    changes: &[Value],
    warnings: &[&str],
    flags: &str,
) -> Result<Estimate, SizeError> {
    let names = (0..).map(|number| format!("t{number}"));
    let topics: Value = names.zip(changes.iter().cloned().map(topic)).collect();
    let capture = json!({"schema": "corelog-perf-capture", "schema_version": 1, "complete": true, "topics": topics, "warnings": warnings});
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("capture.json"), capture.to_string()).unwrap();
    match sized(&words(&format!(
        "--load {} {flags}",
        directory.path().display()
    )))? {
        Sizing::Estimate(estimate) => Ok(*estimate),
        _ => panic!("not an estimate"),
    }
}

fn plan(changes: &[Value], flags: &str) -> Estimate {
    try_plan(changes, flags).unwrap()
}

fn space_gb(changes: &[Value], flags: &str) -> f64 {
    (constraint(&plan(changes, flags), Resource::DiskSpace).cluster_needs / 1e9).round()
}

#[test]
fn space_is_the_sum_of_each_topics_own_rule() {
    let cases = [
        (json!({}), 66.0),
        (json!({"replication_factor": 1}), 22.0),
        (json!({"payload_bytes_per_s": 4e7}), 66.0),
        (json!({"retention_bytes": 500_000_000}), 54.0),
        (
            json!({"retention_ms": -1, "retention_bytes": 2_000_000_000}),
            108.0,
        ),
        (json!({"retention_ms": -1}), 3.0),
        (json!({"compacted": true}), 3.0),
        (
            json!({"records_per_s": 0, "stored_bytes_per_s": 0, "payload_bytes_per_s": 0}),
            3.0,
        ),
        (json!({"size_bytes": 50_000_000_000_u64}), 150.0),
    ];
    let (topics, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(
        Vec::from_iter(topics.chunks(1).map(|one| space_gb(one, ""))),
        expected
    );
    assert_eq!(space_gb(&topics, ""), expected.iter().sum::<f64>());
    assert!(warns(&plan(&topics, ""), "grow by 2.59 TB a day"));
}

#[test]
fn flags_override_the_capture() {
    for (flags, expected) in [
        ("--ingest 20MB/s", 96.0),
        ("--retention 3000s", 126.0),
        ("--replication-factor 2", 44.0),
        ("--partitions 24", 102.0),
        ("--local-retention 100s", 39.0),
    ] {
        assert_eq!(space_gb(&[json!({})], flags), expected, "{flags}");
    }
}

#[test]
fn small_topics_keep_their_totals_when_they_are_merged() {
    let small = json!({"partitions": 1, "stored_bytes_per_s": 1e5, "payload_bytes_per_s": 1e5});
    assert_eq!(space_gb(&vec![small; 300], ""), 990.0);
}

#[test]
fn an_even_topic_needs_what_its_flags_need_and_a_hot_partition_needs_more() {
    let with = |share: f64| {
        plan(
            &[json!({"retention_ms": 120_000_000, "hottest_partition_share": share})],
            "",
        )
    };
    let by_flags =
        estimate_of("--ingest 10MB/s --retention 120000s --partitions 12 --disk-space 1TB");
    assert_eq!(with(0.0).answer.brokers, by_flags.answer.brokers);
    let hot = with(0.4);
    assert!(hot.answer.brokers > by_flags.answer.brokers && warns(&hot, "above all in t0"));
    assert!(
        with(0.7)
            .answer
            .problem
            .unwrap()
            .contains("hottest partition of t0")
    );
}

#[test]
fn the_peak_is_the_busiest_hour_of_all_topics_together() {
    let busy_at = |hour: usize| {
        let mut hours = [1e4; 24];
        hours[hour] = 5e4;
        json!({"history": {"hourly_offsets_per_s": hours}})
    };
    let peak = |hours: [usize; 2]| plan(&hours.map(busy_at), "").demand.peak_bytes_per_s();
    assert_eq!((peak([3, 3]), peak([3, 9])), (100_000_000, 60_000_000));
}

#[test]
fn an_unknown_is_never_sized_as_zero() {
    let unread = json!({"stored_bytes_per_s": null, "payload_bytes_per_s": null, "batches_per_s": null, "readers": null});
    let topics = [unread, json!({})];
    assert!(
        try_plan(&topics[..1], "")
            .unwrap_err()
            .to_string()
            .contains("unknown")
    );
    let mixed = plan(&topics, "");
    assert_eq!(mixed.demand.ingest_bytes_per_s.value, 20_000_000);
    assert!(warns(&mixed, "byte rate of t0 is unknown") && warns(&mixed, "readers of t0"));
}

#[test]
fn an_impossible_topic_is_refused() {
    for change in [
        json!({"partitions": 0}),
        json!({"replication_factor": 0}),
        json!({"readers": -1}),
        json!({"stored_bytes_per_s": 1e300}),
    ] {
        assert!(
            try_plan(&[change], "")
                .unwrap_err()
                .to_string()
                .contains("topic 't0'")
        );
    }
}

#[test]
fn the_page_opens_with_the_answer_and_the_deciding_topics() {
    let plan = plan(&[json!({}), json!({"retention_ms": 120_000_000})], "");
    assert_eq!(plan.topics[0].name, "t1");
    assert_layout(
        &Sizing::Estimate(Box::new(plan)).html(),
        "Topics by disk space",
    );
}

/// 60 partitions that keep batches of 100 KB for a day.
fn daily(mb_per_s: f64, changes: Value) -> Value {
    let (bytes, records) = (mb_per_s * 1e6, mb_per_s * 1e3);
    let mut topic = json!({
        "partitions": 60, "retention_ms": 86_400_000, "size_bytes": 0,
        "offsets_per_s": records, "records_per_s": records, "batches_per_s": bytes / 1e5,
        "stored_bytes_per_s": bytes, "payload_bytes_per_s": bytes,
    });
    topic
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    topic
}

fn on_10_tb(topics: &[Value], flags: &str) -> Estimate {
    plan_of_capture(topics, &[], &format!("--disk-space 10TB {flags}")).unwrap()
}

/// The planned size of one replica.
fn replica_tb(topic: &Value, flags: &str) -> f64 {
    let flags = format!("--disk-space 200TB {flags}");
    let plan = plan_of_capture(std::slice::from_ref(topic), &[], &flags).unwrap();
    (plan.demand.disk_bytes() as f64 / 1e12).round()
}

const TB: u64 = 1_000_000_000_000;

#[test]
fn the_highest_replication_factor_is_only_a_minimum_count() {
    let idle = daily(0.0, json!({"partitions": 1, "replication_factor": 4}));
    for (rate, limit) in [
        (100.0, Resource::DiskSpace),
        (1.0, Resource::ReplicationFactor),
    ] {
        let topics = [daily(rate, json!({})), idle.clone()];
        let plan = on_10_tb(&topics, "");
        assert_eq!((plan.answer.brokers, plan.binding), (Some(6), limit));
        assert_eq!(plan.demand.replication_factor.value, 3);
        assert!(try_plan(&topics, "--brokers 3").is_err());
    }
}

#[test]
fn adding_a_topic_never_lowers_the_count() {
    for seed in 0..40 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (mut topics, mut before) = (Vec::new(), 0);
        for _ in 0..4 {
            let partitions = [1, 12, 60][random.random_range(0..3)];
            let rate = [0.0, 0.1, 1.0, 1.0][random.random_range(0..4)]
                * random.random_range(1.0..2.5)
                * f64::from(partitions);
            let changes = json!({
                "partitions": partitions,
                "replication_factor": random.random_range(1..=5),
                "readers": random.random_range(0..=5),
            });
            topics.push(daily(rate, changes));
            let brokers = on_10_tb(&topics, "").answer.brokers.unwrap();
            assert!(
                brokers >= before,
                "seed {seed}: from {before} to {brokers} with {}",
                json!(topics)
            );
            before = brokers;
        }
    }
}

#[test]
fn other_topics_do_not_dilute_the_readers_of_a_hot_partition() {
    let topics = [
        daily(
            50.0,
            json!({"partitions": 1, "readers": 30, "retention_ms": 3_600_000}),
        ),
        daily(400.0, json!({})),
    ];
    let problem = on_10_tb(&topics, "").answer.problem.unwrap();
    assert!(
        problem.contains("t0 exceeds its limit for network out"),
        "{problem}"
    );
    assert_eq!(on_10_tb(&topics, "--readers 1").answer.problem, None);
}

#[test]
fn the_present_size_scales_both_ways_up_to_retention_bytes() {
    let mut quiet = daily(10.0, json!({"size_bytes": 12 * TB}));
    for (flags, expected) in [
        ("", 12.0),
        ("--retention 7d", 84.0),
        ("--retention 12h", 6.0),
        ("--ingest 20MB/s", 24.0),
    ] {
        assert_eq!(replica_tb(&quiet, flags), expected, "{flags}");
    }
    quiet["retention_bytes"] = json!(TB / 2);
    assert_eq!(replica_tb(&quiet, "--retention 7d"), 30.0);
}

#[test]
fn a_compacted_topic_follows_the_flags_if_it_also_deletes() {
    let with = |policy| {
        daily(
            100.0,
            json!({"size_bytes": 4 * TB, "compacted": true, "cleanup_policy": policy}),
        )
    };
    for (flags, expected) in [
        ("", 4.0),
        ("--retention 7d", 28.0),
        ("--retention 6h", 2.0),
        ("--ingest 200MB/s", 8.0),
    ] {
        assert_eq!(
            replica_tb(&with("compact,delete"), flags),
            expected,
            "{flags}"
        );
        assert_eq!(replica_tb(&with("compact"), flags), 4.0, "{flags}");
    }
}

#[test]
fn a_paused_topic_has_the_rate_that_its_size_implies() {
    let plan = on_10_tb(&[daily(0.0, json!({"size_bytes": 5 * TB}))], "");
    assert_eq!(plan.demand.ingest_bytes_per_s.value / 1_000_000, 56);
    assert!(warns(&plan, "peak of t0 is unknown"));
}

#[test]
fn the_plan_repeats_the_warnings_of_the_capture() {
    let warning = "1 broker did not answer every request.";
    let plan = plan_of_capture(&[json!({})], &[warning], "--disk-space 1TB").unwrap();
    assert!(warns(&plan, warning));
}

#[test]
fn a_limit_that_no_partition_can_reach_is_unlimited() {
    for (ms, bytes) in [(-1, i64::MAX), (i64::MAX - 1, -1)] {
        assert_eq!(
            space_gb(&[json!({"retention_ms": ms, "retention_bytes": bytes})], ""),
            3.0
        );
    }
}

#[test]
fn a_plan_says_that_it_omits_remote_records() {
    let plan = plan(&[json!({"tiered": true, "retention_ms": -1})], "");
    assert!(warns(&plan, "can omit remote records"));
}

#[test]
fn captured_consumers_count_as_the_flag_does() {
    let flags = "--request-size 200KB --cores 2";
    let cores =
        |changes: &[Value], more| plan(changes, &format!("{flags} {more}")).cpu.cluster_cores;
    let of = |count: Value| [json!({"partitions": 120, "consumers_per_group": count})];
    assert_eq!(
        cores(&of(json!(60)), ""),
        cores(&of(json!(null)), "--consumers 60")
    );
    assert!(cores(&of(json!(60)), "") > cores(&of(json!(60)), "--consumers 1"));
    let mixed = [
        json!({"consumers_per_group": 60, "readers": 3}),
        json!({"consumers_per_group": 20}),
        json!({"consumers_per_group": 1, "readers": 0}),
        json!({}),
    ];
    assert_eq!(
        plan(&mixed, "").demand.consumers_per_group.unwrap().value,
        50
    );
}
