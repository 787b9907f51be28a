//! A lightly loaded broker spends more CPU on each byte than a busy one: it wakes up for each request, and its batches are smaller.

use serde::Serialize;

/// For a report with only one rate.
pub const ASSUMED_EXPONENT: f64 = 0.5;

/// Noise between two close rates can give any exponent.
const EXPONENT_MIN: f64 = 0.2;

/// Rates above this share of the highest one say too little about the curve.
const DISTINCT_RATE_MAX: f64 = 0.8;

/// Below the measured load, CPU use is a power of the load. Above it, use is proportional to the load, which errs towards more cores.
///
/// A "load" is the share of a broker's CPU that the unit costs predict, and a "use" is the share that monitoring shows.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct CpuCurve {
    /// The share of its CPU that the broker used while the unit costs were measured.
    pub measured_use: f64,
    /// 1 is proportional.
    pub exponent: f64,
}

impl CpuCurve {
    pub const PROPORTIONAL: Self = Self {
        measured_use: 0.0,
        exponent: 1.0,
    };

    pub fn use_at(self, load: f64) -> f64 {
        self.below_measured(load, self.exponent)
    }

    pub fn load_at(self, used: f64) -> f64 {
        self.below_measured(used, self.exponent.recip())
    }

    fn below_measured(self, share: f64, exponent: f64) -> f64 {
        if share >= self.measured_use {
            return share;
        }
        self.measured_use * (share / self.measured_use).powf(exponent)
    }
}

/// The least-squares fit of logarithms through the point of the highest rate. A point is a rate and the cores used at that rate.
/// None without a clearly lower rate.
pub fn fitted_exponent(points: &[(f64, f64)]) -> Option<f64> {
    let highest = points
        .iter()
        .max_by(|one, other| one.0.total_cmp(&other.0))?;
    let logarithms = points
        .iter()
        .filter(|(rate, cores)| *rate <= DISTINCT_RATE_MAX * highest.0 && *cores > 0.0)
        .map(|(rate, cores)| ((rate / highest.0).ln(), (cores / highest.1).ln()));
    let (products, squares) = logarithms.fold((0.0, 0.0), |(products, squares), (x, y)| {
        (products + x * y, squares + x * x)
    });
    let exponent: f64 = products / squares;
    exponent
        .is_finite()
        .then(|| exponent.clamp(EXPONENT_MIN, 1.0))
}
