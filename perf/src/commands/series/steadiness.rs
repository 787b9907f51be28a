//! Decides from the rounds of a warm-up whether a cluster's performance has stopped changing.
//!
//! Comparing adjacent rounds does not work. A JIT compiler can raise a broker's rate by a few percent per round for minutes, and a shared
//! disk changes the rate by more than that from one round to the next. So this module fits a line through several rounds, ignoring outliers.
//! Noise alone also gives that line a slope, so the slope counts as a trend only if a Mann-Kendall test finds it statistically significant.

use corelog_report::analysis::statistics::median;
use corelog_report::model::warm_up::{ROUNDS_MIN, Round, Steadiness};

/// Steadiness is judged on this many of the latest rounds, or on the later half of all rounds if that is more.
const WINDOW_ROUNDS: usize = 12;

/// A Mann-Kendall score above this counts as a trend. Pure noise exceeds it one time in ten, which usually costs only a few more rounds.
const TREND_SCORE_MAX: f64 = 1.645;

/// If the fitted trend changes by at most this share of the median over the judged warm-up rounds, it is too small to count as a trend.
const CHANGE_MAX: f64 = 0.05;

/// The last round has dropped if it is further below the median than this many times the rounds'
/// median deviation. `DROP_SHARES` bounds that distance, as a share of the median.
const DROP_DEVIATIONS: f64 = 3.0;
const DROP_SHARES: (f64, f64) = (0.2, 0.5);

/// A result that is this factor above or below the level of the warm-up shows another state.
const RESULT_FACTOR_MAX: f64 = 1.5;

/// The rounds that steadiness is judged on.
fn latest(rounds: &[Round]) -> &[Round] {
    let window = WINDOW_ROUNDS.max(rounds.len() / 2);
    &rounds[rounds.len().saturating_sub(window)..]
}

/// Whether runs of the warm-up's load confirm its level. Both lists must not be empty.
pub fn confirms(rounds: &[Round], results_mb_per_s: &[f64]) -> bool {
    let rates = latest(rounds).iter().map(|round| round.acked_mb_per_s);
    let (level, result) = (median(rates.collect()), median(results_mb_per_s.to_vec()));
    level.max(result) <= RESULT_FACTOR_MAX * level.min(result)
}

pub fn steadiness(rounds: &[Round]) -> Steadiness {
    if rounds.len() < ROUNDS_MIN {
        return Steadiness::TooFewRounds;
    }
    let latest = latest(rounds);
    let rates: Vec<f64> = latest.iter().map(|round| round.acked_mb_per_s).collect();
    if !is_level(&rates) || has_dropped(&rates) {
        return Steadiness::ThroughputChanging;
    }
    // Invert CPU-s/GB, because `is_level` expects higher values to be better.
    let gb_per_cpu_s: Option<Vec<f64>> = latest
        .iter()
        .filter(|round| round.acked_mb_per_s > 0.0)
        .map(|round| round.broker_cpu_s_per_gb.filter(|cost| *cost > 0.0))
        .map(|cost| cost.map(f64::recip))
        .collect();
    if gb_per_cpu_s.is_some_and(|values| !is_level(&values)) {
        return Steadiness::CpuChanging;
    }
    Steadiness::Steady
}

/// Whether the values have no trend. Higher values must mean better. A stalled cluster, with a median of zero, is not level.
fn is_level(values: &[f64]) -> bool {
    let (last, earlier) = values.split_last().expect("several rounds are judged");
    let middle = median(values.to_vec());
    let tolerance = CHANGE_MAX * middle;
    let change = slope(values) * earlier.len() as f64;
    let has_trend = change.abs() > tolerance && trend_score(values).abs() > TREND_SCORE_MAX;
    // Also reject a last round that is far above all earlier ones: the slope ignores it as an outlier, but it may be the start of another rise.
    let best = earlier.iter().copied().fold(0.0, f64::max);
    let has_jumped = *last > best + tolerance.max(best - middle);
    middle > 0.0 && !has_trend && !has_jumped
}

/// Whether the last rate is far below the others. The slope ignores it as an outlier, but the first
/// run would start in a stall, or at the beginning of a lasting drop.
fn has_dropped(rates: &[f64]) -> bool {
    let middle = median(rates.to_vec());
    let deviation = median(rates.iter().map(|rate| (rate - middle).abs()).collect());
    let share = (DROP_DEVIATIONS * deviation / middle).clamp(DROP_SHARES.0, DROP_SHARES.1);
    rates
        .last()
        .is_some_and(|last| *last < middle * (1.0 - share))
}

/// The Mann-Kendall score: rising pairs minus falling pairs, in standard deviations of a random order.
fn trend_score(values: &[f64]) -> f64 {
    let signs = pairs(values.len()).map(|(from, to)| values[to].total_cmp(&values[from]) as i32);
    let count = values.len() as f64;
    let variance = count * (count - 1.0) * (2.0 * count + 5.0) / 18.0;
    f64::from(signs.sum::<i32>()) / variance.sqrt()
}

fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(|to| (0..to).map(move |from| (from, to)))
}

/// The Theil-Sen estimate of the change per round: the median of the slopes between all pairs of values.
fn slope(values: &[f64]) -> f64 {
    let slopes =
        pairs(values.len()).map(|(from, to)| (values[to] - values[from]) / (to - from) as f64);
    median(slopes.collect())
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn at_rates(rates: impl IntoIterator<Item = f64>) -> Vec<Round> {
        let round = |acked_mb_per_s| Round {
            acked_mb_per_s,
            broker_cpu_s_per_gb: None,
        };
        rates.into_iter().map(round).collect()
    }

    fn rounds_until_steady(rounds: &[Round]) -> Option<usize> {
        (0..=rounds.len()).find(|count| steadiness(&rounds[..*count]) == Steadiness::Steady)
    }

    /// The rates of a simulated JIT warm-up: they rise from 35 to 94 MB/s over 18 rounds of 5 s, and then stay there.
    fn jit_ramp() -> impl Iterator<Item = f64> {
        (0..40).map(|round| 35.0 + 59.0 * (f64::from(round) / 18.0).min(1.0))
    }

    #[test]
    fn a_stalled_round_does_not_hide_a_falling_cpu_cost() {
        let round = |number: u8| Round {
            acked_mb_per_s: if number == 3 { 0.0 } else { 30.0 },
            broker_cpu_s_per_gb: (number != 3).then_some(f64::from(30 - 2 * number)),
        };
        let rounds: Vec<_> = (0..8).map(round).collect();
        assert_eq!(steadiness(&rounds), Steadiness::CpuChanging);
    }

    #[test]
    fn a_constant_rate_is_steady_as_soon_as_there_are_enough_rounds() {
        let rounds = at_rates([200.0; 20]);
        assert_eq!(rounds_until_steady(&rounds), Some(ROUNDS_MIN));
        assert_eq!(steadiness(&[]), Steadiness::TooFewRounds);
    }

    #[test]
    fn a_slow_ramp_is_steady_only_after_it_ends() {
        let count = rounds_until_steady(&at_rates(jit_ramp())).expect("the ramp ends");
        assert!((20..=18 + WINDOW_ROUNDS).contains(&count), "{count}");
    }

    #[test]
    fn noise_hides_neither_a_ramp_nor_its_end() {
        let noise = [1.1, 0.9, 1.0, 0.85, 1.12, 1.03, 0.95].into_iter().cycle();
        let rates = jit_ramp().zip(noise).map(|(rate, noise)| rate * noise);
        let count = rounds_until_steady(&at_rates(rates)).expect("the ramp ends");
        assert!(count > 18, "{count}");
    }

    #[test]
    fn a_disk_stall_in_an_earlier_round_is_not_a_trend() {
        for stalled in 0..ROUNDS_MIN - 1 {
            let mut rates = [200.0; ROUNDS_MIN];
            rates[stalled] = 20.0;
            assert_eq!(steadiness(&at_rates(rates)), Steadiness::Steady);
        }
    }

    #[test]
    fn a_stalled_round_does_not_end_a_warm_up() {
        let rounds = at_rates([50.0, 60.0, 70.0, 80.0, 90.0, 100.0, 95.0, 92.0, 5.0]);
        assert_eq!(rounds_until_steady(&rounds), None);
    }

    #[test]
    fn a_jump_in_the_last_round_is_not_steady() {
        let rounds = at_rates([50.0, 50.0, 50.0, 50.0, 50.0, 50.0, 50.0, 70.0]);
        assert_eq!(steadiness(&rounds), Steadiness::ThroughputChanging);
    }

    #[test]
    fn a_falling_rate_is_not_steady() {
        let rounds = at_rates((0..8).map(|round| 400.0 - 10.0 * f64::from(round)));
        assert_eq!(steadiness(&rounds), Steadiness::ThroughputChanging);
    }

    #[test]
    fn a_cluster_that_acknowledges_nothing_is_not_steady() {
        assert_eq!(rounds_until_steady(&at_rates([0.0; 20])), None);
    }

    #[test]
    fn a_fixed_rate_is_steady_only_once_the_cpu_cost_stops_falling() {
        let round = |number: u32| Round {
            acked_mb_per_s: 50.0,
            broker_cpu_s_per_gb: Some(12.0 - 0.5 * f64::from(number.min(12))),
        };
        let rounds: Vec<Round> = (0..30).map(round).collect();
        assert_eq!(steadiness(&rounds[..12]), Steadiness::CpuChanging);
        assert_eq!(steadiness(&rounds), Steadiness::Steady);
    }

    /// How many of 1,000 warm-ups of 14 rounds never become steady. Each round deviates by up to `noise` from a line.
    fn flagged_count(rise_per_round: f64, noise: f64) -> usize {
        let is_flagged = |seed: &u64| {
            let mut random = StdRng::seed_from_u64(*seed);
            let line = (0..14).map(|round| 1.0 + rise_per_round * f64::from(round));
            let rates = line.map(|rate| rate * (1.0 + random.random_range(-noise..noise)));
            rounds_until_steady(&at_rates(rates)).is_none()
        };
        (0..1000).filter(is_flagged).count()
    }

    #[test]
    fn noise_without_a_trend_is_rarely_flagged() {
        for noise in [0.05, 0.2, 0.5] {
            let count = flagged_count(0.0, noise);
            assert!(count < 20, "{count} at {noise}");
        }
    }

    #[test]
    fn a_trend_under_noise_is_nearly_always_flagged() {
        let count = flagged_count(0.1, 0.15);
        assert!(count > 900, "{count}");
    }

    /// Parses warm-up rounds from a list of MB/s. The tests' lists come from the stored `versus-kafka` reports of 2026-12-26 and 2026-12-27.
    fn recorded(rates: &str) -> Vec<Round> {
        at_rates(rates.split(' ').map(|rate| rate.parse().expect("a number")))
    }

    #[test]
    fn recorded_disk_noise_is_steady() {
        for rates in [
            "397 435 478 407 638 663 604 343 590 484 687 663 639 403 647 380 663",
            "547 437 310 460 285 485 307 498 319 421 378 454 528 447 374 475 562",
            "174 128 115 142 147 153 157 119 123 130 121",
            "55 207 142 130 56 244 48 138 80 70",
        ] {
            assert_eq!(steadiness(&recorded(rates)), Steadiness::Steady, "{rates}");
        }
    }

    #[test]
    fn a_warm_up_that_ends_far_below_its_level_is_not_steady() {
        for rates in [
            "275 229 272 182 211 314 317 332 214 253 344 18",
            "275 229 272 182 211 314 317 332 214 253 344 110",
            "200 200 200 200 200 200 200 20",
            "200 201 199 200 202 198 200 201 199 200 140 141",
        ] {
            let verdict = steadiness(&recorded(rates));
            assert_eq!(verdict, Steadiness::ThroughputChanging, "{rates}");
        }
    }

    #[test]
    fn a_recorded_jit_ramp_is_not_steady_at_any_round() {
        for rates in [
            "6 19 24 34 25 28 51 49 46 32 53 57 77 66 42 78 76",
            "9 15 25 32 34 44 52 55 49 54 47 66 64 52",
            "48 85 91 108 124 95 115 122 98 133 135 145 141",
            "194 212 207 215 367 301 362 340 302 338 368 351 478 411",
        ] {
            assert_eq!(rounds_until_steady(&recorded(rates)), None, "{rates}");
        }
    }
}
