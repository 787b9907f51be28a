//! Models a broker's CPU use as a function of its load. The two are not proportional: a lightly loaded broker spends more CPU per byte,
//! because it wakes up for each request and its requests are smaller.

use serde::Serialize;

/// At low load, CPU use is modeled as a power of the load. This exponent is assumed if the benchmark measured only one rate. That is usually
/// the maximum rate, below which requests also get smaller.
const ONE_RATE_EXPONENT: f64 = 0.5;

/// The assumed exponents of the curve below and above `CpuCurve::light_load`. The first is used only if no rate below that load was measured.
/// Both are under 1: requests keep their size in that range, but each costs more after the broker has been idle for long.
const LIGHTER_EXPONENT: f64 = 0.7;
const HEAVIER_EXPONENT: f64 = 0.85;

/// The lower bound on a fitted exponent, because measurement noise between two close rates can give any value.
const EXPONENT_MIN: f64 = 0.2;

/// Two samples are used to fit the curve only if the lower rate is at most this fraction of the higher. With closer rates, noise dominates.
const DISTINCT_RATE_MAX: f64 = 0.8;

/// Maps "load", the fraction of a broker's CPU that the unit costs predict, to "use", the fraction that monitoring would show.
///
/// ```text
///  use
///   |                    /     proportional: the unit costs
///   |        .----------o      measured_use: requests grow, and their number does not
///   |       /                  nearly proportional: more requests of the same size
///   |     o                    light_load, light_use
///   |  .'                      a power of the load
///   +------------------------ load
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct CpuCurve {
    /// The CPU use at the highest measured rate. The unit costs come from that rate, so load and use are equal there.
    pub measured_use: f64,
    pub light_load: f64,
    pub light_use: f64,
    pub exponent: f64,
}

/// The rate and CPU use of one load step in a benchmark run.
#[derive(Clone, Copy, Debug)]
pub struct CpuSample {
    pub mb_per_s: f64,
    /// The fraction of the broker's CPU that was used.
    pub used: f64,
}

impl CpuCurve {
    pub const PROPORTIONAL: Self = Self {
        measured_use: 0.0,
        light_load: 0.0,
        light_use: 0.0,
        exponent: 1.0,
    };

    /// Fits a curve to the samples. None if no sample has both a rate and a CPU use above zero.
    pub fn through(samples: &[CpuSample]) -> Option<Self> {
        let highest = highest_up_to(samples, f64::INFINITY)?;
        let next_lower =
            |sample: CpuSample| highest_up_to(samples, DISTINCT_RATE_MAX * sample.mb_per_s);
        let light = next_lower(highest).unwrap_or(highest);
        let assumed = next_lower(highest).map_or(ONE_RATE_EXPONENT, |_| LIGHTER_EXPONENT);
        let exponent = next_lower(light).map_or(assumed, |lighter| {
            (lighter.used / light.used).log(lighter.mb_per_s / light.mb_per_s)
        });
        let light_load = highest.used * (light.mb_per_s / highest.mb_per_s);
        Some(Self {
            measured_use: highest.used,
            light_load,
            light_use: light.used.max(light_load),
            exponent: exponent.clamp(EXPONENT_MIN, 1.0),
        })
    }

    pub fn has_one_rate(self) -> bool {
        self.light_load == self.measured_use
    }

    pub fn use_at(self, load: f64) -> f64 {
        if load >= self.plateau() {
            load
        } else if load >= self.light_load {
            let used = self.light_use * (load / self.light_load).powf(HEAVIER_EXPONENT);
            used.clamp(load, self.plateau())
        } else {
            self.light_use * (load / self.light_load).powf(self.exponent)
        }
    }

    /// The inverse of `use_at`: the highest load at which the CPU use is `used`.
    pub fn load_at(self, used: f64) -> f64 {
        if used >= self.plateau() {
            used
        } else if used >= self.light_use {
            let load = self.light_load * (used / self.light_use).powf(HEAVIER_EXPONENT.recip());
            load.min(used)
        } else {
            self.light_load * (used / self.light_use).powf(self.exponent.recip())
        }
    }

    /// The CPU use on the flat part of the curve. It is usually `measured_use`, but `light_use` can be higher: at half of the maximum rate,
    /// requests are smaller, so the broker can need more CPU than at the maximum rate.
    fn plateau(self) -> f64 {
        self.measured_use.max(self.light_use)
    }
}

fn highest_up_to(samples: &[CpuSample], mb_per_s_max: f64) -> Option<CpuSample> {
    let is_usable = |sample: &&CpuSample| {
        sample.used > 0.0 && sample.mb_per_s > 0.0 && sample.mb_per_s <= mb_per_s_max
    };
    let usable = samples.iter().filter(is_usable).copied();
    usable.max_by(|one, other| one.mb_per_s.total_cmp(&other.mb_per_s))
}
