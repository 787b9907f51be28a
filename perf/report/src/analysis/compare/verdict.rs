//! Decides whether two sides differ in a metric. The rule looks at the lower and the higher side,
//! so it cannot depend on which side was named first.

use super::sample::Sample;
use crate::model::comparison::Verdict;
use crate::model::metric::Metric;
use crate::notation::number;

/// Sides whose nearest runs are this factor apart differ, however far an outlier lies beyond them.
const CLEAR_FACTOR: f64 = 2.0;
/// Reports show about three digits. Medians within this share are equal, however steady the runs.
const RESOLUTION: f64 = 0.01;

impl Verdict {
    /// Judges `sample` against `first`.
    pub fn of(metric: Metric, first: &Sample, sample: &Sample) -> Self {
        let is_higher = sample.median() > first.median();
        let (lower, higher) = if is_higher {
            (first, sample)
        } else {
            (sample, first)
        };
        let winner = if metric.more_is_better() {
            higher
        } else {
            lower
        };
        let excess = higher.median() / lower.median() - 1.0;
        if excess > 0.0 && winner.caveats().is_optimistic {
            return Self::NotSustainable;
        }
        // Only latencies can be upper bounds. The true value may then be below the other side's.
        if excess > 0.0 && higher.caveats().is_lagged {
            return Self::UpperBound;
        }
        let Some((one, other)) = lower.spread().zip(higher.spread()) else {
            return Self::SpreadUnknown;
        };
        let gap = higher.min() / lower.max();
        let differs = gap >= CLEAR_FACTOR || (gap > 1.0 && excess > one.max(other));
        if !differs {
            Self::WithinSpread
        } else if excess < RESOLUTION || number(lower.median()) == number(higher.median()) {
            Self::Equal
        } else if is_higher == metric.more_is_better() {
            Self::Better
        } else {
            Self::Worse
        }
    }
}

#[cfg(test)]
mod tests {

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::model::comparison::Caveats;

    fn sample(values: &[f64]) -> Sample {
        let mut sample = Sample::default();
        for value in values {
            sample.push(*value, None);
        }
        sample
    }

    fn both_ways(metric: Metric, one: &Sample, other: &Sample) -> [Verdict; 2] {
        [(one, other), (other, one)].map(|(first, sample)| Verdict::of(metric, first, sample))
    }

    #[test]
    fn a_noisy_side_that_is_far_slower_in_every_run_is_worse() {
        let fast = sample(&[1.6, 2.0, 2.6]);
        for slow in [[573.0, 700.0, 1368.0], [100.0, 120.0, 30_000.0]] {
            assert_eq!(
                both_ways(Metric::P90, &fast, &sample(&slow)),
                [Verdict::Worse, Verdict::Better]
            );
        }
    }

    #[test]
    fn steady_sides_that_show_the_same_value_are_equal() {
        for (metric, one, other) in [
            (Metric::WriteFactor, 1.016, 1.024),
            (Metric::Throughput, 99.4, 99.9),
            (Metric::P50, 0.0021, 0.0024),
        ] {
            assert_eq!(
                both_ways(metric, &sample(&[one; 3]), &sample(&[other; 3])),
                [Verdict::Equal; 2]
            );
        }
        let (one, other) = (sample(&[1.02; 3]), sample(&[1.04; 3]));
        assert_eq!(
            Verdict::of(Metric::WriteFactor, &one, &other),
            Verdict::Worse
        );
    }

    #[test]
    fn an_upper_bound_can_win_but_not_lose() {
        let bound = |value: f64| {
            let mut sample = sample(&[value; 3]);
            sample.add_caveats(Caveats {
                is_lagged: true,
                is_optimistic: false,
            });
            sample
        };
        let exact = sample(&[5.0; 3]);
        assert_eq!(
            both_ways(Metric::P99, &exact, &bound(50.0)),
            [Verdict::UpperBound; 2]
        );
        assert_eq!(
            Verdict::of(Metric::P99, &exact, &bound(1.0)),
            Verdict::Better
        );
    }

    #[test]
    fn sides_whose_runs_overlap_are_within_the_spread() {
        let (one, other) = (sample(&[40.0; 3]), sample(&[1.0, 100.0, 100.0]));
        assert_eq!(
            both_ways(Metric::P90, &one, &other),
            [Verdict::WithinSpread; 2]
        );
    }

    #[test]
    fn swapping_the_sides_swaps_better_and_worse_and_keeps_every_other_verdict() {
        let mut seen = Vec::new();
        for seed in 0..5_000 {
            let mut random = StdRng::seed_from_u64(seed);
            let [one, other] = [(); 2].map(|()| {
                let level = 10f64.powf(random.random_range(0.0..1.5));
                let noise = 10f64.powf(random.random_range(-2.0..0.5));
                // Whole numbers make equal values and equal medians likely.
                let values: Vec<f64> = (0..random.random_range(2..7))
                    .map(|_| (level * random.random_range(-noise..noise).exp()).ceil())
                    .collect();
                let mut sample = sample(&values);
                sample.add_caveats(Caveats {
                    is_optimistic: random.random_bool(0.1),
                    is_lagged: false,
                });
                sample
            });
            for metric in [Metric::Throughput, Metric::P99] {
                let [verdict, swapped] = both_ways(metric, &one, &other);
                let expected = match verdict {
                    Verdict::Better => Verdict::Worse,
                    Verdict::Worse => Verdict::Better,
                    same => same,
                };
                assert_eq!(swapped, expected, "seed {seed}: {one:?} {other:?}");
                if !seen.contains(&verdict) {
                    seen.push(verdict);
                }
            }
        }
        assert_eq!(seen.len(), 5, "{seen:?}");
    }
}
