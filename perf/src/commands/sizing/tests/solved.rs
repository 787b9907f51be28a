//! `size` solves for the inputs that are missing, and its answers hold when they are typed back.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{estimate_of, plain_of, properties, sized, words};

fn headline(line: &str) -> String {
    let text = sized(&words(line)).unwrap().short_text(Columns::WIDE);
    text.lines().next().unwrap().to_owned()
}

#[test]
fn the_text_and_the_page_open_with_the_missing_input() {
    for (line, answer) in [
        (
            "--brokers 3 --ingest 500MB/s --disk-space 15TB",
            "3 brokers can hold a retention of 5.7",
        ),
        (
            "--brokers 3 --ingest 50MB/s --disk-space 15TB",
            "can hold a retention of 2.38 days at 50 MB/s",
        ),
        (
            "--brokers 3 --ingest 100MB/s --retention 3d",
            "for 3 days with 37.6 TB of disk each",
        ),
        (
            "--brokers 3 --ingest 100MB/s",
            "for the default of 7 days with",
        ),
        (
            "--brokers 3 --ingest 100MB/s --disk-rate 4x200MB/s",
            "with 4 x 2",
        ),
        (
            "--brokers 3 --retention 1d",
            "and hold it for 24 hours with",
        ),
        (
            "--brokers 3 --rebuild-within 1d",
            "and hold it for 11.1 hours with",
        ),
        (
            "--brokers 3 --ingest 100MB/s --local-retention 6h",
            "for 6 hours with 3.",
        ),
        (
            "--ingest 100MB/s --retention 3d",
            "Each broker needs 37.6 TB of disk",
        ),
        (
            "--ingest 1GB/s --disk-space 20TB",
            "9 brokers can carry 1 GB/s, with room for a retention of",
        ),
    ] {
        let headline = headline(line);
        assert!(
            headline.contains(answer) && !headline.contains("No cluster"),
            "{line}: {headline}"
        );
        assert!(
            sized(&words(line)).unwrap().html().contains(&headline),
            "{line}"
        );
    }
}

#[test]
fn the_disk_holds_the_retention_and_the_active_segments_within_the_reserve() {
    let plan = plain_of("--brokers 6 --ingest 100MB/s --retention 139400s --partitions 60");
    assert_eq!(plan.answer.solved.disk_bytes, Some(10_000_000_000_000));
    assert_ne!(plan.binding, Resource::DiskSpace);
    let json = serde_json::to_value(&plan).unwrap();
    assert_eq!(
        json["answer"]["solved"]["disk_bytes"],
        json["broker"]["disk_bytes"]["value"]
    );
}

#[test]
fn a_cluster_that_is_too_slow_gets_its_retention_and_a_remedy_that_works() {
    let line = "--brokers 3 --ingest 500MB/s --disk-space 15TB";
    let answer = estimate_of(line).answer;
    assert!(answer.solved.retention_s.is_some() && answer.brokers.is_none());
    assert_eq!(
        (answer.limited_by, answer.brokers_needed),
        (Resource::DiskBandwidth, 6)
    );
    let remedied = estimate_of(&format!("{line} {}", answer.remedies[0]));
    assert_eq!(remedied.answer.brokers, Some(3));
}

#[test]
fn the_plan_keeps_the_default_retention_if_it_fits() {
    let plan = estimate_of("--brokers 3 --ingest 10MB/s --disk-space 20TB");
    assert_eq!(plan.demand.retention_s.value, 7 * 86_400);
    assert_eq!(plan.answer.solved.retention_s, Some(1_373_760));
}

#[test]
fn a_disk_size_beyond_64_bits_is_not_an_answer() {
    let answer = estimate_of("--brokers 3 --ingest 100GB/s --retention 100y").answer;
    assert!(answer.solved.disk_bytes.is_none() && answer.problem.is_some());
}

#[test]
fn a_disk_that_the_active_segments_fill_has_no_retention() {
    let answer =
        estimate_of("--brokers 3 --ingest 10MB/s --partitions 100 --disk-space 10GB").answer;
    assert!(answer.solved.retention_s.is_none() && answer.problem.is_some());
}

#[test]
fn a_small_disk_gets_a_layout_whose_active_segments_fit() {
    let answer = estimate_of("--brokers 3 --disk-space 50GB").answer;
    assert_eq!(answer.problem, None);
    assert!(answer.solved.retention_s > Some(1));
}

#[test]
fn a_solved_value_fits_when_it_is_typed_back_and_three_percent_beyond_it_does_not() {
    let fits = |line: String| properties::sized(&line).answer.problem.is_none();
    let mut checked_count = 0;
    for (flags, rate) in properties::loads() {
        let flags = words(&flags)[2..].join(" ");
        let load = format!("{flags} --brokers 6 --ingest {rate}KB/s");
        let answer = properties::sized(&format!("{load} --retention 6h")).answer;
        if answer.problem.is_some() {
            continue;
        }
        checked_count += 1;
        let size = answer.solved.disk_bytes.unwrap();
        let with_disk = |size| fits(format!("{load} --retention 6h --disk-space {size}B"));
        assert_eq!(
            [size, size * 97 / 100].map(with_disk),
            [true, false],
            "{load}"
        );
        let load = format!("{load} --disk-space 16TB");
        if let Some(time) = properties::sized(&load).answer.solved.retention_s {
            let with_retention = |time| fits(format!("{load} --retention {time}s"));
            assert_eq!(
                [time, time * 103 / 100].map(with_retention),
                [true, false],
                "{load}"
            );
        }
    }
    assert!(checked_count > 5);
}

#[test]
fn a_measured_disk_that_is_too_small_is_sized_instead() {
    let mut report = super::saturation::saturated();
    report["provenance"]["broker"]["machines"] =
        serde_json::json!([{"cores": 4, "memory_bytes": 16e9 as u64, "disk_bytes": 50e9 as u64}]);
    for brokers in ["", "--brokers 3"] {
        let from = |retention| {
            super::saturation::from(
                &report,
                &format!("--ingest 10MB/s --retention {retention} {brokers}"),
            )
        };
        assert_eq!(from("1m").answer.solved.disk_bytes, None);
        let plan = from("30d");
        assert!(
            plan.answer.problem.is_none() && super::warns(&plan, "50 GB of disk are too small")
        );
    }
}

#[test]
fn a_disk_that_is_sized_for_the_plan_does_not_raise_the_lower_bound() {
    let answer = headline("--ingest 1GB/s --retention 7d --disk-rate 600MB/s");
    assert!(answer.contains("reserve, is 6 brokers."), "{answer}");
}

#[test]
fn a_plan_leads_with_what_to_buy_and_the_lower_bound() {
    let line = "--ingest 1GB/s --disk-space 350TB --racks 1";
    assert!(headline(line).starts_with("You need 9 brokers"));
    assert!(headline(line).ends_with("The lower bound, without any reserve, is 7 brokers."));
    let reference = headline("--reference");
    assert!(
        reference.starts_with("6 brokers are the lower bound")
            && reference.ends_with("you need 9.")
    );
}
