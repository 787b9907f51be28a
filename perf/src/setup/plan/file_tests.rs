//! Every setting of a user's file is applied or reported.

use std::time::Duration;

use super::tests::plan;
use super::*;

const SHAPE: &str =
    "topics: 1\npartitionsPerTopic: 4\nsubscriptionsPerTopic: 1\nproducersPerTopic: 1\n";
const PRODUCER: &str = "acks=all\ncompression.type=zstd\nbatch.size=65536\nlinger.ms=20\n";

/// Builds a plan from `flags` and temporary files, each given as a flag prefix and the file's text. A workload file has an empty prefix.
fn plan_with(files: &[(&str, &str)], flags: &str) -> Result<LoadPlan, PlanError> {
    let directory = tempfile::tempdir().unwrap();
    let mut words: Vec<_> = flags.split_whitespace().map(str::to_owned).collect();
    for (number, (flag, text)) in files.iter().enumerate() {
        let path = directory.path().join(number.to_string());
        std::fs::write(&path, text).unwrap();
        words.push(format!("{flag}{}", path.display()));
    }
    plan(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

fn with_properties(text: &str, flags: &str) -> Result<LoadPlan, PlanError> {
    plan_with(&[("--command-config=", text)], flags)
}

fn assert_reported(plan: &LoadPlan, names: &[&str]) {
    let ignored = plan.ignored.iter();
    let reported: Vec<_> = ignored
        .flat_map(|file| file.not_applied.iter().chain(&file.without_effect))
        .filter_map(|entry| entry.split(" (").next())
        .collect();
    assert_eq!(reported, names);
}

#[test]
fn a_producers_file_sets_the_load_under_the_names_of_java_or_librdkafka() {
    let librdkafka = "request.required.acks=all\ncompression.codec=zstd\nbatch.size=65536\nqueue.buffering.max.ms=20";
    for text in [PRODUCER, librdkafka] {
        let plan = with_properties(text, "").unwrap();
        assert_eq!(
            (plan.acks, plan.compression),
            (Acks::All, Compression::Zstd)
        );
        assert_eq!(plan.batch_bytes_max, 65_536);
        assert_eq!(plan.linger, Duration::from_millis(20));
        assert_eq!(plan.command_properties.len(), 4);
        assert_reported(&plan, &[]);
    }
}

#[test]
fn flags_override_properties_then_the_file_then_the_driver() {
    let driver = "producerConfig: {acks: 0, batch.size: 1, linger.ms: 1, max.request.size: 7000}";
    let files = [("--command-config=", PRODUCER), ("--driver=", driver)];
    let plan = plan_with(&files, "--acks 1 --command-property linger.ms=3").unwrap();
    assert_eq!(
        (plan.acks, plan.linger),
        (Acks::Leader, Duration::from_millis(3))
    );
    assert_eq!(
        (plan.batch_bytes_max, plan.request_bytes_max),
        (65_536, 7000)
    );
    assert_reported(&plan, &["acks"]);
}

#[test]
fn a_linger_may_be_a_fraction_of_a_millisecond() {
    for (text, linger_us) in [("0.5", 500), ("7", 7000), ("59999", 59_999_000)] {
        let plan = with_properties(&format!("linger.ms={text}"), "").unwrap();
        assert_eq!(plan.linger, Duration::from_micros(linger_us));
        assert_eq!(plan.producer_config()["linger.ms"], text);
    }
    for text in ["-1", "NaN", "1e300"] {
        assert!(with_properties(&format!("linger.ms={text}"), "").is_err());
    }
}

#[test]
fn a_file_that_only_connects_changes_no_default() {
    let [with_file, without] = [
        with_properties("security.protocol=PLAINTEXT", ""),
        plan(&[]),
    ];
    let (with_file, without) = (with_file.unwrap(), without.unwrap());
    assert_eq!(with_file.producer_config(), without.producer_config());
    assert!(with_file.notices().is_empty());
}

#[test]
fn idempotence_and_retries_of_a_file_work_without_further_properties() {
    let plan = with_properties("enable.idempotence=true", "").unwrap();
    assert!(plan.idempotence && plan.acks == Acks::All);
    let plan = with_properties("retries=3", "").unwrap();
    assert_eq!(plan.producer_config()["retries"], "2147483647");
    assert_reported(&plan, &["the number of retries"]);
}

#[test]
fn flags_override_the_properties_that_contradict_their_idempotence() {
    for (text, flags, is_idempotent) in [
        ("enable.idempotence=true", "--acks 1", false),
        ("enable.idempotence=true", "--in-flight 8", false),
        ("enable.idempotence=false", "--transaction-records 5", true),
        ("acks=1", "--transaction-duration 1s", true),
        ("retries=0", "--idempotence --acks all", true),
        (
            "max.in.flight.requests.per.connection=9",
            "--idempotence --acks all",
            true,
        ),
    ] {
        let plan = with_properties(text, flags).unwrap();
        assert_eq!(plan.idempotence, is_idempotent, "{text}");
        assert_reported(&plan, &[text.split_once('=').unwrap().0]);
    }
}

#[test]
fn the_other_properties_are_reported_without_their_values() {
    let text = "ACKS=all\nbasic.auth.user.info=a:hunter2\nsession.timeout.ms=9000\n\
                partition.assignment.strategy=CooperativeStickyAssignor\ntransactional.id=a";
    for flags in ["", "--group-protocol consumer"] {
        let plan = with_properties(text, flags).unwrap();
        let names = [
            "ACKS",
            "basic.auth.user.info",
            "partition.assignment.strategy",
            "transactional.id",
            "session.timeout.ms",
        ];
        assert_reported(&plan, &names);
        assert!(!format!("{plan:?}").contains("hunter2"));
        assert!(plan.command_properties.is_empty());
    }
}

#[test]
fn an_invalid_value_and_a_secret_on_the_command_line_are_refused() {
    let message = with_properties("acks=two", "").unwrap_err().to_string();
    assert!(message.ends_with(": acks must be 0, 1, all or -1, not 'two'"));
    let refused = plan(&["--command-property", "sasl.password=hunter2"]);
    let message = refused.unwrap_err().to_string();
    assert!(message.contains("sasl.password") && !message.contains("hunter2"));
}

#[test]
fn a_commit_linger_is_the_commit_interval_of_groups_without_auto_commit() {
    for text in [
        "consumerConfig: {enable.auto.commit: false, offsetCommitLingerMs: 700}",
        "consumerConfig: {enable.auto.commit: false}\noffsetCommitLingerMs: 700",
    ] {
        let plan = plan_with(&[("--driver=", text)], "").unwrap();
        assert_eq!(
            plan.groups.unwrap().commit_interval,
            Duration::from_millis(700)
        );
        let config = plan.consumer_config();
        assert_eq!(config["offsetCommitLingerMs"], "700");
        assert_eq!(config["enable.auto.commit"], "false");
        assert_reported(&plan, &[]);
    }
    let text = "consumerConfig: {enable.auto.commit: false, offsetCommitLingerMs: -1}";
    let plan = plan_with(&[("--driver=", text)], "").unwrap();
    assert!(plan.groups.unwrap().commit_interval.is_zero());
    assert_reported(&plan, &["a negative offsetCommitLingerMs"]);
}

#[test]
fn the_unused_settings_of_a_driver_are_reported() {
    let text = "reset: true\nproducerConfig: {max.block.ms: 1, transaction.timeout.ms: 9}\n\
                consumerConfig: {enable.auto.commit: true, offsetCommitLingerMs: 9, auto.offset.reset: latest}";
    let names = [
        "transaction.timeout.ms",
        "offsetCommitLingerMs",
        "auto.offset.reset",
        "max.block.ms",
        "reset",
    ];
    assert_reported(&plan_with(&[("--driver=", text)], "").unwrap(), &names);
}

#[test]
fn the_unused_settings_of_a_workload_are_reported() {
    for (lines, names) in [
        (
            "payloadFile: a\nuseRandomizedPayloads: true",
            &["payloadFile"][..],
        ),
        ("payloadFile: a\nrandomBytesRatio: 1", &["randomBytesRatio"]),
        (
            "messageSizeDistribution: {0-256: 1}\npayloadFile: a",
            &["messageSize", "payloadFile"],
        ),
        (
            "warmupProducerRate: 5\nbacklogDrainRatio: 1\nsampleRateMillis: 9",
            &[
                "backlogDrainRatio",
                "warmupProducerRate",
                "sampleRateMillis",
            ],
        ),
    ] {
        let text = format!("{SHAPE}messageSize: 100\n{lines}");
        assert_reported(&plan_with(&[("", &text)], "").unwrap(), names);
    }
}

#[test]
fn a_distribution_sets_the_mean_size_unless_a_flag_sets_one_size() {
    let text = format!("{SHAPE}messageSizeDistribution: {{0-200: 3, 1KB-1KB: 1}}");
    let plan = plan_with(&[("", &text)], "").unwrap();
    assert_eq!(
        (plan.message_bytes, plan.largest_message_bytes()),
        (331, 1024)
    );
    let plan = plan_with(&[("", &text)], "--message-size 64").unwrap();
    assert_eq!((plan.message_bytes, plan.size_mix), (64, None));
    let huge = format!("{SHAPE}messageSizeDistribution: {{0-200: 999, 100MB-200MB: 1}}");
    let refused = plan_with(&[("", &huge)], "");
    assert!(matches!(refused, Err(PlanError::TooLarge { .. })));
}

#[test]
fn a_topic_accepts_the_largest_size_of_a_distribution_unless_a_limit_is_set() {
    let limit = |ranges: &str, flags| {
        let text = format!("{SHAPE}messageSizeDistribution: {ranges}");
        let configs = plan_with(&[("", &text)], flags).unwrap().topic_settings;
        configs.first().map(|(_, bytes)| bytes.parse().unwrap())
    };
    assert_eq!(limit("{0-1MB: 1}", ""), None);
    assert!(limit("{1MB-5MB: 1}", "") > Some(3 << 20));
    let flag = "--topic-config max.message.bytes=9000";
    assert_eq!(limit("{1MB-5MB: 1}", flag), Some(9000));
}

#[test]
fn producers_and_consumers_use_the_client_ids_of_their_files() {
    let ids = |text, flags| {
        let plan = plan_with(&[("--driver=", text)], flags).unwrap();
        assert!(!plan.notices().concat().contains("depend on"));
        [plan.client_id, plan.fetch.client_id].map(|id| id.name())
    };
    let both = "commonConfig: client.id=tenant\nconsumerConfig: client.id=reader";
    assert_eq!(ids(both, ""), ["tenant", "reader"]);
    assert_eq!(ids(both, "--command-property client.id=a"), ["a", "a"]);
    assert_eq!(ids("producerConfig: client.id=", ""), ["corelog-perf"; 2]);
}

#[test]
fn a_drivers_topic_prefix_starts_the_temporary_names_and_reset_to_latest_is_accepted() {
    let plan = |text| plan_with(&[("--driver=", text)], "");
    let accepted = plan("topicPrefix: team.a\nresetToLatest: true").unwrap();
    assert_eq!(accepted.topic_prefix, "team.a-corelog-perf-");
    assert_reported(&accepted, &["resetToLatest"]);
    assert_eq!(
        plan("topicPrefix: ''").unwrap().topic_prefix,
        "corelog-perf-"
    );
    assert!(plan("topicPrefix: a/b").is_err());
}

#[test]
fn batches_stay_within_what_the_topic_accepts() {
    for (flags, described, expected) in [
        ("", Some(500_000), 500_000),
        ("", Some(3_000_000), 2_097_152),
        ("", None, 1_048_588),
        ("--topic-config max.message.bytes=9000", None, 9_000),
        ("--compression lz4", Some(1_000_000), 900_000),
    ] {
        let driver = [("--driver=", "producerConfig: batch.size=2097152")];
        let mut plan = plan_with(&driver, flags).unwrap();
        plan.limit_batches(&[described]);
        assert_eq!(plan.batch_bytes_max, expected, "{flags} {described:?}");
    }
}

#[test]
fn a_record_rate_keeps_its_fraction() {
    let text = format!("{SHAPE}messageSize: 100\nproducerRate: 2.5");
    for (flags, expected) in [
        ("", &[2.5][..]),
        ("--scale 0.1", &[0.25]),
        ("--rate 0.5msg/s,90msg/min", &[0.5, 1.5]),
        ("--rate ramp:0.5msg/s..1.5msg/s:3", &[0.5, 1.0, 1.5]),
    ] {
        let plan = plan_with(&[("", &text)], flags).unwrap();
        let expected = expected
            .iter()
            .copied()
            .map(crate::input::quantity::Rate::Records);
        assert_eq!(plan.offer.rates(), Vec::from_iter(expected), "{flags}");
    }
}
