//! A lightly loaded broker spends more CPU on each byte than a busy one: it wakes up for each request, and its requests are smaller.

use serde::Serialize;

/// Below the only rate of a report. That is usually the maximum rate, below which requests also get smaller.
const ONE_RATE_EXPONENT: f64 = 0.5;

/// Below and above the only light load of a report. Requests keep their size there, but one that follows a long sleep costs more.
const LIGHTER_EXPONENT: f64 = 0.7;
const HEAVIER_EXPONENT: f64 = 0.85;

/// Noise between two close rates can give any exponent.
const EXPONENT_MIN: f64 = 0.2;

/// A rate above this share of another one says too little about the curve.
const DISTINCT_RATE_MAX: f64 = 0.8;

/// A "load" is the share of a broker's CPU that the unit costs predict, and a "use" is the share that monitoring shows.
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
    /// At the highest rate, where the unit costs were measured. Load and use are equal there.
    pub measured_use: f64,
    pub light_load: f64,
    pub light_use: f64,
    pub exponent: f64,
}

/// One step of a run.
#[derive(Clone, Copy, Debug)]
pub struct CpuSample {
    pub mb_per_s: f64,
    /// The share of the broker's CPU.
    pub used: f64,
}

impl CpuCurve {
    pub const PROPORTIONAL: Self = Self {
        measured_use: 0.0,
        light_load: 0.0,
        light_use: 0.0,
        exponent: 1.0,
    };

    /// None if no sample has a rate and a use.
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

    /// The highest load with that use.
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

    /// Half of the maximum rate can take more CPU than the maximum rate with its larger requests.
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
