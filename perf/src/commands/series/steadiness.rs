//! Decides from the rounds of a warm-up whether a cluster's performance has stopped changing.
//!
//! Comparing adjacent rounds does not work. A JIT compiler can raise a broker's rate by a few percent per round for minutes, and a shared
//! disk moves it by more than that from one round to the next. So the rule fits a trend through several rounds, ignoring outliers.

use serde::Serialize;

/// How many of the latest rounds the rule looks at.
pub const ROUNDS_JUDGED: usize = 8;

/// The largest change across those rounds that counts as steady, as a share of their median.
const CHANGE_MAX: f64 = 0.05;

/// One measured interval of a warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Round {
    pub acked_mb_per_s: f64,
    /// None if the brokers' CPU time cannot be read.
    pub broker_cpu_s_per_gb: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Steadiness {
    Steady,
    TooFewRounds,
    ThroughputChanging,
    /// At a fixed rate, only the CPU cost shows that a broker is still warming up.
    CpuChanging,
}

pub fn steadiness(rounds: &[Round]) -> Steadiness {
    let Some(latest) = rounds.last_chunk::<ROUNDS_JUDGED>() else {
        return Steadiness::TooFewRounds;
    };
    if !is_level(&latest.map(|round| round.acked_mb_per_s)) {
        return Steadiness::ThroughputChanging;
    }
    // Inverted, so that higher is better, as with throughput.
    let gb_per_cpu_s: Option<Vec<f64>> = latest
        .iter()
        .map(|round| round.broker_cpu_s_per_gb.filter(|cost| *cost > 0.0))
        .map(|cost| cost.map(f64::recip))
        .collect();
    if gb_per_cpu_s.is_some_and(|values| !is_level(&values)) {
        return Steadiness::CpuChanging;
    }
    Steadiness::Steady
}

/// Whether values of which higher is better have no trend. A stalled cluster, with a median of zero, is not level.
fn is_level(values: &[f64]) -> bool {
    let (last, earlier) = values.split_last().expect("several rounds are judged");
    let middle = median(values.to_vec());
    let tolerance = CHANGE_MAX * middle;
    let change = slope(values) * earlier.len() as f64;
    // The slope ignores a single outlier, but a new best in the last round may be the start of another rise.
    let is_new_best = earlier.iter().all(|value| *last > value + tolerance);
    middle > 0.0 && change.abs() <= tolerance && !is_new_best
}

/// The Theil-Sen estimate of the change per round: the median of the slopes between all pairs of values.
fn slope(values: &[f64]) -> f64 {
    let pairs = (0..values.len()).flat_map(|to| (0..to).map(move |from| (from, to)));
    let slopes = pairs.map(|(from, to)| (values[to] - values[from]) / (to - from) as f64);
    median(slopes.collect())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

#[cfg(test)]
mod tests {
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

    /// Rises from 35 to 94 MB/s over 90 s, in 18 rounds of 5 s, and then stays there.
    fn jit_ramp() -> impl Iterator<Item = f64> {
        (0..40).map(|round| 35.0 + 59.0 * (f64::from(round) / 18.0).min(1.0))
    }

    #[test]
    fn a_constant_rate_is_steady_as_soon_as_there_are_enough_rounds() {
        let rounds = at_rates([200.0; 20]);
        assert_eq!(rounds_until_steady(&rounds), Some(ROUNDS_JUDGED));
        assert_eq!(steadiness(&[]), Steadiness::TooFewRounds);
    }

    #[test]
    fn a_slow_ramp_is_steady_only_after_it_ends() {
        let count = rounds_until_steady(&at_rates(jit_ramp())).expect("the ramp ends");
        assert!((20..=18 + ROUNDS_JUDGED).contains(&count), "{count}");
    }

    #[test]
    fn noise_hides_neither_a_ramp_nor_its_end() {
        let noise = [1.1, 0.9, 1.0, 0.85, 1.12, 1.03, 0.95].into_iter().cycle();
        let rates = jit_ramp().zip(noise).map(|(rate, noise)| rate * noise);
        let count = rounds_until_steady(&at_rates(rates)).expect("the ramp ends");
        assert!(count > 18, "{count}");
    }

    #[test]
    fn a_disk_stall_in_one_round_is_not_a_trend() {
        for stalled in 0..ROUNDS_JUDGED {
            let mut rates = [200.0; ROUNDS_JUDGED];
            rates[stalled] = 20.0;
            assert_eq!(steadiness(&at_rates(rates)), Steadiness::Steady);
        }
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
}
