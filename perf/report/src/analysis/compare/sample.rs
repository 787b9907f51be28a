//! The values of one metric over the runs of one side (cluster or set of runs) of a comparison.

use std::collections::BTreeMap;

use crate::model::comparison::{Caveats, PairRatios};

/// The fewest runs from which the run-to-run spread is computed. Two are not enough, because they can agree by chance.
pub const SPREAD_RUNS_MIN: usize = 3;

/// One value for each run.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    values: Vec<f64>,
    /// The same values by pair number, where pair N is the Nth run of each side. Empty unless the sides ran alternately.
    by_pair: BTreeMap<u32, f64>,
    caveats: Caveats,
}

impl Sample {
    pub fn push(&mut self, value: f64, pair: Option<u32>) {
        self.values.push(value);
        self.by_pair.extend(pair.map(|pair| (pair, value)));
    }

    pub fn add_caveats(&mut self, caveats: Caveats) {
        self.caveats.is_optimistic |= caveats.is_optimistic;
        self.caveats.is_lagged |= caveats.is_lagged;
    }

    pub fn caveats(&self) -> Caveats {
        self.caveats
    }

    /// The ratios of these runs to their adjacent runs in `base`. None with fewer than two complete pairs, because one ratio has no spread.
    pub fn pair_ratios(&self, base: &Self) -> Option<PairRatios> {
        let mut ratios = Self::default();
        for (pair, value) in &self.by_pair {
            if let Some(base_value) = base.by_pair.get(pair) {
                ratios.push(value / base_value, None);
            }
        }
        (ratios.values.len() > 1).then(|| PairRatios {
            count: ratios.values.len(),
            median: ratios.median(),
            min: ratios.min(),
            max: ratios.max(),
        })
    }

    pub fn values(&self) -> &[f64] {
        &self.values
    }

    pub fn median(&self) -> f64 {
        crate::analysis::statistics::median(self.values.clone())
    }

    pub fn min(&self) -> f64 {
        self.values.iter().copied().fold(f64::MAX, f64::min)
    }

    pub fn max(&self) -> f64 {
        self.values.iter().copied().fold(f64::MIN, f64::max)
    }

    /// The range of the values as a fraction of their median. None with fewer than three runs.
    pub fn spread(&self) -> Option<f64> {
        (self.values.len() >= SPREAD_RUNS_MIN).then(|| (self.max() - self.min()) / self.median())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_spread_is_from_the_least_to_the_most_as_a_share_of_the_median() {
        let mut sample = Sample::default();
        sample.push(10.0, None);
        assert_eq!(sample.spread(), None);
        sample.push(8.0, None);
        assert_eq!(sample.spread(), None);
        sample.push(12.0, None);
        assert_eq!(
            (sample.median(), sample.min(), sample.max(), sample.spread()),
            (10.0, 8.0, 12.0, Some(0.4))
        );
        sample.push(11.0, None);
        assert_eq!(sample.median(), 10.5);
    }

    #[test]
    fn a_missing_run_drops_its_pair_and_does_not_shift_the_others() {
        let (mut base, mut other) = (Sample::default(), Sample::default());
        for (pair, value) in [(1, 100.0), (2, 10.0), (3, 50.0)] {
            base.push(value, Some(pair));
        }
        other.push(200.0, Some(1));
        assert_eq!(other.pair_ratios(&base), None);
        other.push(150.0, Some(3));
        let ratios = other.pair_ratios(&base).expect("two pairs");
        assert_eq!((ratios.count, ratios.min, ratios.max), (2, 2.0, 3.0));
    }
}
