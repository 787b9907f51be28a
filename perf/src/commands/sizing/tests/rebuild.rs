//! `--rebuild-within`, and the warning about a long rebuild.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{estimate_of, plain_of, sized, warns, words};

const LOAD: &str = "--ingest 200MB/s --retention 7d --disk-space 350TB";

fn rebuild_s(line: &str) -> f64 {
    estimate_of(line).rebuild.seconds_beside_new_writes.unwrap()
}

#[test]
fn a_rebuild_of_more_than_a_day_gets_a_warning_in_the_summary() {
    let sizing = sized(&words(LOAD)).unwrap();
    for shown in [sizing.short_text(Columns::OF_A_FILE), sizing.html()] {
        assert!(shown.contains("Rebuilding a lost broker takes"), "{shown}");
    }
    for flags in [
        "--rebuild-within 30d",
        "--local-retention 6h",
        "--replication-factor 1",
    ] {
        assert!(
            !warns(&estimate_of(&format!("{LOAD} {flags}")), "Rebuilding"),
            "{flags}"
        );
    }
    assert!(!warns(
        &estimate_of("--ingest 200MB/s --retention 1h"),
        "Rebuilding"
    ));
}

#[test]
fn a_deadline_gives_the_fewest_brokers_that_are_rebuilt_in_time() {
    let plan = estimate_of(&format!("{LOAD} --rebuild-within 24h"));
    assert_eq!(plan.binding, Resource::RebuildTime);
    assert!(plan.rebuild.seconds_beside_new_writes.unwrap() <= 86_400.0);
    let fewer = plan.answer.brokers.unwrap() - 3;
    assert!(rebuild_s(&format!("{LOAD} --brokers {fewer}")) > 86_400.0);
    assert_eq!(plan.answer.brokers_lower_bound, 3);
}

#[test]
fn a_missed_deadline_is_named_and_each_remedy_meets_it() {
    let cluster = "--ingest 200MB/s --disk-space 350TB --brokers 6";
    let answer = estimate_of(&format!("{cluster} --retention 7d --rebuild-within 6h")).answer;
    assert!(
        answer
            .problem
            .unwrap()
            .contains("hours to rebuild a broker")
    );
    let [deadline, retention, tiered] = &answer.remedies[..] else {
        panic!("{:?}", answer.remedies);
    };
    assert!(tiered.starts_with("tiered storage"));
    for flags in [
        format!("--retention 7d {deadline}"),
        format!("--rebuild-within 6h {retention}"),
    ] {
        assert_eq!(
            estimate_of(&format!("{cluster} {flags}")).answer.brokers,
            Some(6),
            "{flags}"
        );
    }
    let hopeless = estimate_of(&format!("{LOAD} --rebuild-within 1m")).answer;
    assert!(
        hopeless
            .problem
            .unwrap()
            .contains("to rebuild one within 60 s")
    );
}

#[test]
fn a_deadline_limits_a_solved_retention_and_a_solved_ingest() {
    for flags in ["--ingest 200MB/s", "--retention 7d", ""] {
        let time_s = rebuild_s(&format!(
            "--brokers 6 --disk-space 350TB --rebuild-within 6h {flags}"
        ));
        assert!(
            (0.98..=1.000_001).contains(&(time_s / 21_600.0)),
            "{flags}: {time_s}"
        );
    }
}

#[test]
fn a_rebuild_that_never_finishes_misses_every_deadline() {
    let line =
        "--brokers 3 --ingest 500MB/s --retention 1h --max-utilization 100% --rebuild-within 100y";
    let answer = plain_of(line).answer;
    assert!(answer.problem.unwrap().contains("never finishes"));
    assert_eq!(answer.remedies[0], "without --rebuild-within");
}
