//! The cost model: a broker's CPU use is the sum of each kind of work times its unit cost.

use serde::{Deserialize, Serialize};

/// The work that a broker does.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub partitions: f64,
    pub produced_gb_per_s: f64,
    pub produce_requests_per_s: f64,
    pub consumed_gb_per_s: f64,
}

impl Load {
    pub fn bytes_per_request(&self) -> f64 {
        self.produced_gb_per_s * 1e9 / self.produce_requests_per_s
    }

    /// The rate of Produce requests whose records consumers read. A request counts once for each time it is read.
    pub fn requests_read_per_s(&self) -> f64 {
        self.produce_requests_per_s * self.consumed_gb_per_s / self.produced_gb_per_s
    }
}

/// One piece of a piecewise linear cost model: the cost per GB and per request, for request sizes from `request_bytes_min` up to the next
/// larger piece. Requests get cheaper as their rate rises, so a single linear fit does not hold for all sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Segment {
    pub request_bytes_min: u64,
    pub cpu_s_per_gb: f64,
    pub request_cpu_s: f64,
}

/// The unit costs. Costs per GB or per request are in CPU-seconds. The costs of idle brokers and of each partition are in cores.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Costs {
    /// The CPU use of all brokers without load.
    pub idle_cores: f64,
    pub partition_cores: f64,
    /// The cost of handling Produce requests, from large to small requests.
    pub produce: Vec<Segment>,
    /// The cost of serving tailing consumers, by the size of the Produce requests that carried the data.
    pub fetch: Vec<Segment>,
}

/// The piece for this request size, or the nearest one if the size is out of range.
pub fn segment_of(segments: &[Segment], bytes_per_request: f64) -> Option<Segment> {
    let is_within = |segment: &&Segment| bytes_per_request >= segment.request_bytes_min as f64;
    segments.iter().find(is_within).or(segments.last()).copied()
}

/// One term of the predicted CPU use: the cores for one kind of work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    pub what: String,
    pub cores: f64,
}

impl Costs {
    /// The terms of the load's predicted cost, in cores.
    pub fn parts(&self, load: &Load) -> Vec<Part> {
        let part = |what, cores| Part {
            what: str::to_owned(what),
            cores,
        };
        let produce = segment_of(&self.produce, load.bytes_per_request()).unwrap_or_default();
        let fetch = segment_of(&self.fetch, load.bytes_per_request()).unwrap_or_default();
        vec![
            part("idle", self.idle_cores),
            part("partitions", load.partitions * self.partition_cores),
            part(
                "bytes produced",
                load.produced_gb_per_s * produce.cpu_s_per_gb,
            ),
            part(
                "Produce requests",
                load.produce_requests_per_s * produce.request_cpu_s,
            ),
            part("bytes read", load.consumed_gb_per_s * fetch.cpu_s_per_gb),
            part(
                "requests read",
                load.requests_read_per_s() * fetch.request_cpu_s,
            ),
        ]
    }

    pub fn cores(&self, load: &Load) -> f64 {
        self.parts(load).iter().map(|part| part.cores).sum()
    }
}

/// The largest accepted relative difference between a load's measured and predicted cost.
pub const DIFFERENCE_ALLOWED: f64 = 0.15;

/// Validates the model: the predicted and measured cost of a load that was not used for fitting.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Check {
    pub predicted_cores: f64,
    pub parts: Vec<Part>,
    pub measured_cores: f64,
    /// The relative difference: 0.1 means that the measurement is 10 % above the prediction.
    pub difference: f64,
    pub difference_allowed: f64,
    pub holds: bool,
}

impl Check {
    pub fn of(costs: &Costs, load: &Load, measured_cores: f64) -> Self {
        Self::of_parts(costs.parts(load), measured_cores)
    }

    pub fn of_parts(parts: Vec<Part>, measured_cores: f64) -> Self {
        let predicted_cores: f64 = parts.iter().map(|part| part.cores).sum();
        let difference = measured_cores / predicted_cores - 1.0;
        Self {
            predicted_cores,
            parts,
            measured_cores,
            difference,
            difference_allowed: DIFFERENCE_ALLOWED,
            holds: difference.abs() <= DIFFERENCE_ALLOWED,
        }
    }
}

pub const BYTES_DIFFERENCE_ALLOWED: f64 = 0.03;

/// Like `Check`, but it compares the predicted and measured disk or network bytes per payload byte.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ByteCheck {
    pub what: String,
    pub predicted: f64,
    pub measured: f64,
    pub difference: f64,
    pub holds: bool,
}

impl ByteCheck {
    pub fn of(what: &str, predicted: f64, measured: f64) -> Self {
        let difference = measured / predicted - 1.0;
        Self {
            what: what.to_owned(),
            predicted,
            measured,
            difference,
            holds: difference.abs() <= BYTES_DIFFERENCE_ALLOWED,
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn costs() -> Costs {
        let segment = |request_bytes_min, cpu_s_per_gb, request_cpu_s| Segment {
            request_bytes_min,
            cpu_s_per_gb,
            request_cpu_s,
        };
        Costs {
            idle_cores: 0.01,
            partition_cores: 1e-5,
            produce: vec![segment(200_000, 1.0, 9e-4), segment(50_000, 2.0, 1e-4)],
            fetch: vec![segment(50_000, 0.5, 5e-5)],
        }
    }

    const LOAD: Load = Load {
        partitions: 1_000.0,
        produced_gb_per_s: 0.1,
        produce_requests_per_s: 1_000.0,
        consumed_gb_per_s: 0.2,
    };

    #[test]
    fn a_load_costs_what_its_units_add_up_to() {
        // Cores: 0.01 idle, 0.01 partitions, 0.2 bytes produced, 0.1 Produce requests, 0.1 bytes read, and 0.1 for reading each request twice.
        assert!((costs().cores(&LOAD) - 0.52).abs() < 1e-12);
    }

    #[test]
    fn a_request_uses_the_segment_of_its_size_or_the_nearest_segment() {
        let of = |bytes_per_request| {
            segment_of(&costs().produce, bytes_per_request)
                .unwrap()
                .request_cpu_s
        };
        assert_eq!(
            [1e6, 200e3, 199e3, 50e3, 1e3].map(of),
            [9e-4, 9e-4, 1e-4, 1e-4, 1e-4]
        );
    }

    #[test]
    fn a_prediction_holds_within_15_percent_of_it_to_either_side() {
        for (measured, holds) in [
            (0.52, true),
            (0.59, true),
            (0.45, true),
            (0.60, false),
            (0.44, false),
        ] {
            assert_eq!(
                Check::of(&costs(), &LOAD, measured).holds,
                holds,
                "{measured}"
            );
        }
        assert!((Check::of(&costs(), &LOAD, 0.572).difference - 0.1).abs() < 1e-9);
    }
}
