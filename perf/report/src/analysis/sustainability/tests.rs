use corelog_perf_engine::load::timeline::Second;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::backlog::{Backlog, Level};
use super::rules::{Evidence, PRODUCE_QUOTA, Quota, QuotaChange, Replication};

use crate::model::run::{Loop, ReasonKind, StepReport, Sustainability};
use crate::sample;

const SECONDS: usize = 20;
const RECORDS_PER_MB: f64 = 1000.0;

/// A step that acknowledges these MB/s, second by second.
fn step(offered_mb_per_s: Option<f64>, rates: &[f64]) -> StepReport {
    let any = sample::report().0.steps.swap_remove(0);
    let second = |(at, rate): (usize, &f64)| Second {
        at_s: at as f64,
        acked_mb_per_s: *rate,
        ..any.timeline[0].clone()
    };
    let acked_mb_per_s = rates.iter().sum::<f64>() / rates.len() as f64;
    StepReport {
        load: offered_mb_per_s.map_or(Loop::Closed, |_| Loop::Open),
        offered_mb_per_s,
        acked_mb_per_s,
        acked_records_per_s: acked_mb_per_s * RECORDS_PER_MB,
        timeline: rates.iter().enumerate().map(second).collect(),
        ..any
    }
}

fn backlog(entering_mb_per_s: f64, leaving_mb_per_s: &[f64]) -> Backlog {
    let level = |at: usize| Level {
        at_s: at as f64,
        entered_records: entering_mb_per_s * at as f64 * RECORDS_PER_MB,
        left_records: leaving_mb_per_s[..at].iter().sum::<f64>() * RECORDS_PER_MB,
    };
    Backlog {
        levels: (0..=leaving_mb_per_s.len()).map(level).collect(),
        pending_records: 0.0,
    }
}

fn evidence() -> Evidence {
    Evidence {
        window_s: (0.0, SECONDS as f64),
        ..Evidence::default()
    }
}

fn at_fixed_rate(offered: f64, rates: &[f64]) -> Sustainability {
    let evidence = Evidence {
        producers: backlog(offered, rates),
        ..evidence()
    };
    Sustainability::of(&step(Some(offered), rates), &evidence)
}

#[track_caller]
fn assert_verdict(verdict: &Sustainability, kinds: &[ReasonKind], lasting_mb_per_s: f64) {
    let found: Vec<_> = verdict.reasons.iter().map(|reason| reason.kind).collect();
    assert_eq!(found, kinds, "{verdict}");
    assert_eq!(verdict.sustainable, kinds.is_empty());
    let rate = verdict.sustainable_mb_per_s.expect("a rate");
    assert!((rate / lasting_mb_per_s - 1.0).abs() < 0.01, "{rate}");
}

#[test]
fn producers_may_fall_behind_by_a_hundredth_of_the_load() {
    assert_verdict(&at_fixed_rate(10.0, &[9.91; SECONDS]), &[], 9.91);
    let behind = at_fixed_rate(10.0, &[9.89; SECONDS]);
    assert_verdict(&behind, &[ReasonKind::ProducersBehind], 9.89);
}

#[test]
fn unsent_records_fail_a_step_that_is_too_short_to_show_a_backlog() {
    let mut short = step(Some(300.0), &[1.3]);
    short.unsent_records = 1;
    let verdict = Sustainability::of(&short, &evidence());
    assert_verdict(&verdict, &[ReasonKind::ProducersBehind], 1.3);
}

#[test]
fn records_that_wait_by_design_are_no_backlog() {
    let mut lingering = backlog(10.0, &[9.8; SECONDS]);
    assert!(lingering.growth().is_some());
    lingering.pending_records = 2.0 * RECORDS_PER_MB;
    assert_eq!(lingering.growth(), None);
}

#[test]
fn a_short_pause_at_the_end_or_one_that_was_caught_up_is_sustainable() {
    let mut rates = [10.0; SECONDS];
    rates[SECONDS - 1] = 5.0;
    assert!(at_fixed_rate(10.0, &rates).sustainable);
    rates[..4].copy_from_slice(&[0.0, 0.0, 0.0, 40.0]);
    assert!(at_fixed_rate(10.0, &rates).sustainable);
}

#[test]
fn a_backlog_that_begins_in_the_last_seconds_is_not_sustainable() {
    let mut rates = [10.0; SECONDS];
    rates[SECONDS - 2..].fill(2.0);
    let verdict = at_fixed_rate(10.0, &rates);
    assert_verdict(&verdict, &[ReasonKind::ProducersBehind], 2.0);
}

#[test]
fn a_window_with_one_level_is_judged_from_the_start_of_the_step() {
    let levels = backlog(4.0, &[0.9; 3]).levels;
    for window_s in [(0.0, 1.0), (2.5, 3.0), (6.0, 10.0)] {
        let producers = Backlog {
            levels: Level::within(window_s, levels[1..].iter().copied()),
            pending_records: 0.0,
        };
        let evidence = Evidence {
            producers,
            ..evidence()
        };
        let verdict = Sustainability::of(&step(Some(4.0), &[0.9]), &evidence);
        assert_verdict(&verdict, &[ReasonKind::ProducersBehind], 0.9);
    }
}

fn with_consumers(read: &[f64], quotas: Vec<Quota>) -> Sustainability {
    let evidence = Evidence {
        consumers: backlog(4.0, read),
        quotas,
        ..evidence()
    };
    Sustainability::of(&step(Some(4.0), &[4.0; SECONDS]), &evidence)
}

#[test]
fn consumers_that_slow_down_are_judged_by_their_later_rate() {
    let mut read = [4.0; SECONDS];
    read[12..].fill(0.2);
    assert_verdict(
        &with_consumers(&read, Vec::new()),
        &[ReasonKind::ConsumersBehind],
        0.2,
    );
}

#[test]
fn a_fetch_that_is_in_flight_at_the_end_does_not_lower_the_rate() {
    let mut read = [0.0; SECONDS];
    (read[1], read[10]) = (1.0, 4.5);
    assert_verdict(
        &with_consumers(&read, Vec::new()),
        &[ReasonKind::ConsumersBehind],
        0.5,
    );
}

#[test]
fn a_producer_quota_does_not_hide_slower_consumers() {
    let quota = Quota {
        name: PRODUCE_QUOTA,
        throttled_s: 15.0,
        bytes_per_s: Some(1e6),
        change: None,
        counted_share: 1.0,
    };
    let kinds = [ReasonKind::Quota, ReasonKind::ConsumersBehind];
    assert_verdict(&with_consumers(&[0.2; SECONDS], vec![quota]), &kinds, 0.2);
}

#[test]
fn a_drop_gives_both_rates_and_its_time_and_only_the_later_rate_lasts() {
    let mut rates = [1.5; SECONDS];
    rates[..9].fill(5.9);
    let verdict = Sustainability::of(&step(None, &rates), &evidence());
    assert_verdict(&verdict, &[ReasonKind::RateDropped], 1.5);
    assert_eq!(
        verdict.why(),
        "the rate dropped from 5.90 to 1.50 MB/s after 9 s"
    );
    let kinds = [ReasonKind::RateDropped, ReasonKind::ProducersBehind];
    assert_verdict(&at_fixed_rate(5.9, &rates), &kinds, 1.5);
}

#[test]
fn after_two_drops_only_the_last_rate_lasts() {
    let mut rates = [10.0; SECONDS];
    rates[..3].fill(500.0);
    rates[12..].fill(4.0);
    let verdict = Sustainability::of(&step(None, &rates), &evidence());
    assert_verdict(&verdict, &[ReasonKind::RateDropped], 4.0);
}

#[test]
fn noise_around_one_rate_is_rarely_taken_for_a_drop() {
    let mut random = StdRng::seed_from_u64(108);
    let drops = (0..1000).filter(|_| {
        let rates = [(); SECONDS].map(|()| random.random_range(80.0..120.0));
        !Sustainability::of(&step(None, &rates), &evidence()).sustainable
    });
    assert!(drops.count() < 10);
}

#[test]
fn the_load_must_slow_down_until_the_lagging_partitions_keep_up() {
    let verdict = |lagging_share| {
        let replication = Replication {
            backlog: backlog(15.0, &[11.0; SECONDS]),
            lagging_share,
            ..Replication::default()
        };
        let evidence = Evidence {
            replication: Some(replication),
            ..evidence()
        };
        Sustainability::of(&step(Some(15.0), &[15.0; SECONDS]), &evidence)
    };
    assert_verdict(&verdict(1.0), &[ReasonKind::ReplicationBehind], 11.0);
    assert_verdict(&verdict(2.0 / 3.0), &[ReasonKind::ReplicationBehind], 9.0);
}

#[test]
fn a_replica_that_leaves_the_isr_is_behind_although_the_high_watermark_keeps_up() {
    let replication = Replication {
        dropped_replicas: 2,
        ..Replication::default()
    };
    let evidence = Evidence {
        replication: Some(replication),
        ..evidence()
    };
    let verdict = Sustainability::of(&step(None, &[15.0; SECONDS]), &evidence);
    assert_eq!(
        verdict.why(),
        "replication fell behind, and 2 replicas left the ISR"
    );
    assert_eq!(verdict.sustainable_mb_per_s, None);
}

#[test]
fn only_the_rate_that_consumers_read_lasts() {
    let verdict = with_consumers(&[0.5; SECONDS], Vec::new());
    assert_verdict(&verdict, &[ReasonKind::ConsumersBehind], 0.5);
}

#[test]
fn only_the_quota_lasts_whatever_a_step_measured_between_its_bursts() {
    let verdict = |offered, rate, throttled_s| {
        let quota = Quota {
            name: "producer_byte_rate",
            throttled_s,
            bytes_per_s: Some(2e6),
            change: None,
            counted_share: 0.5,
        };
        let evidence = Evidence {
            quotas: vec![quota],
            ..evidence()
        };
        Sustainability::of(&step(offered, &[rate; SECONDS]), &evidence)
    };
    assert_verdict(&verdict(Some(6.0), 6.0, 0.0), &[ReasonKind::Quota], 4.0);
    assert_verdict(&verdict(None, 1.0, 15.0), &[ReasonKind::Quota], 4.0);
    assert_verdict(&verdict(None, 1.0, 0.0), &[], 1.0);
    let at_quota = verdict(None, 4.0, 15.0);
    assert_verdict(&at_quota, &[], 4.0);
    assert!(at_quota.throttled_by.is_some());
}

#[test]
fn a_step_that_request_time_may_have_throttled_shows_no_rate_that_lasts() {
    let verdict = |offered, bytes_per_s, throttled_s| {
        let quota = Quota {
            name: PRODUCE_QUOTA,
            throttled_s,
            bytes_per_s,
            change: None,
            counted_share: 1.0,
        };
        let evidence = Evidence {
            quotas: vec![quota],
            may_have_request_quota: true,
            ..evidence()
        };
        Sustainability::of(&step(offered, &[1.0; SECONDS]), &evidence)
    };
    for offered in [None, Some(1.0)] {
        for bytes_per_s in [None, Some(0.5e6), Some(100e6)] {
            let throttled = verdict(offered, bytes_per_s, 15.0);
            assert!(!throttled.sustainable && throttled.why().contains("request_percentage"));
            assert_eq!(throttled.sustainable_mb_per_s, None);
        }
    }
    assert_verdict(&verdict(None, Some(1e6), 15.0), &[], 1.0);
    assert_verdict(&verdict(None, None, 0.0), &[], 1.0);
}

#[test]
fn a_step_with_errors_or_without_acks_shows_no_rate_that_lasts() {
    let mut failing = step(None, &[10.0; SECONDS]);
    failing.errors.insert("REQUEST_TIMED_OUT".to_owned(), 1);
    for step in [failing, step(None, &[0.0; SECONDS])] {
        let verdict = Sustainability::of(&step, &evidence());
        assert!(verdict.reason(ReasonKind::Errors).is_some());
        assert_eq!(verdict.sustainable_mb_per_s, None);
    }
}

/// A step at the maximum rate, throttled by a quota that had these MB/s from these seconds on.
fn under_quota(readings: &[(f64, Option<f64>)], rates: &[f64]) -> Sustainability {
    let readings = Vec::from_iter(
        readings
            .iter()
            .map(|(at_s, quota)| (*at_s, quota.map(|rate| rate * 1e6))),
    );
    let (bytes_per_s, change) = QuotaChange::lowest(&readings, 0.0);
    let quota = Quota {
        name: PRODUCE_QUOTA,
        throttled_s: 15.0,
        bytes_per_s,
        change,
        counted_share: 1.0,
    };
    Sustainability::of(
        &step(None, rates),
        &Evidence {
            quotas: vec![quota],
            ..evidence()
        },
    )
}

#[test]
fn of_a_quota_that_changes_the_lowest_rate_lasts_and_the_verdict_says_when() {
    let mut rates = [1.5; SECONDS];
    rates[..10].fill(6.0);
    for (earlier, later, change) in [
        (
            Some(6.0),
            Some(1.5),
            "from 6.00 MB/s to 1.50 MB/s after 10 s",
        ),
        (None, Some(1.5), "from unlimited to 1.50 MB/s after 10 s"),
        (
            Some(1.5),
            Some(6.0),
            "from 1.50 MB/s to 6.00 MB/s after 10 s",
        ),
    ] {
        let verdict = under_quota(
            &[(0.0, earlier), (9.0, earlier), (10.0, later), (11.0, later)],
            &rates,
        );
        assert_verdict(&verdict, &[ReasonKind::Quota], 1.5);
        assert!(verdict.why().contains(change), "{verdict}");
    }
}

#[test]
fn a_quota_does_not_hide_a_drop_to_far_below_it() {
    let mut rates = [1.5; SECONDS];
    rates[..8].fill(6.0);
    let verdict = under_quota(&[(0.0, Some(6.0))], &rates);
    assert_verdict(&verdict, &[ReasonKind::Quota], 1.5);
    assert!(
        verdict.why().ends_with("to 1.50 MB/s after 8 s"),
        "{verdict}"
    );
}
