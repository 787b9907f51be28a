//! Decides whether a step meets the search's `--hold` condition.

use std::fmt;

use corelog_report::model::run::{Hold, LatencyBound, StepReport};
use corelog_report::notation::number;

/// Why a load step failed the `--hold` condition.
#[derive(Clone, Debug, PartialEq)]
pub enum Miss {
    Unsustainable {
        why: String,
    },
    /// The latency bound was missed, but the generator lagged, so the broker may not be at fault.
    GeneratorNotValid {
        reason: String,
    },
    NoLatency,
    /// The end-to-end latency leaves out records that did not reach a consumer in time.
    NotReceived,
    Latency {
        bound: LatencyBound,
        got_ms: f64,
    },
}

impl fmt::Display for Miss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsustainable { why } => f.write_str(why),
            Self::GeneratorNotValid { reason } => f.write_str(reason),
            Self::NoLatency => f.write_str("no latency was measured"),
            Self::NotReceived => f.write_str("some records never reached a consumer"),
            Self::Latency { bound, got_ms } => write!(
                f,
                "{} was {} ms, above the limit of {} ms",
                bound.quantile.name(),
                number(*got_ms),
                bound.max_ms()
            ),
        }
    }
}

impl Miss {
    /// Returns why an open-loop step did not hold, or None if it held.
    pub fn of(hold: Hold, step: &StepReport) -> Option<Self> {
        if !step.sustainability.sustainable {
            let why = step.sustainability.why();
            return Some(Self::Unsustainable { why });
        }
        let (bound, latency) = match hold {
            Hold::KeepUp => return None,
            Hold::Latency(bound) => (bound, step.publish_latency),
            Hold::EndToEndLatency(_) if step.lacks_received_records() => {
                return Some(Self::NotReceived);
            }
            Hold::EndToEndLatency(bound) => (bound, step.end_to_end_latency),
        };
        let Some(latency) = &latency else {
            return Some(Self::NoLatency);
        };
        let got_ms = bound.quantile.of_ms(latency);
        if got_ms <= bound.max_ms() {
            // Generator lag only adds latency, so a bound that was met is valid despite any lag.
            return None;
        }
        if step.generator.valid {
            return Some(Self::Latency { bound, got_ms });
        }
        let reason = step.generator.reason.clone();
        Some(Self::GeneratorNotValid {
            reason: reason.unwrap_or_else(|| "the load generator lagged".to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {

    use corelog_report::sample;

    use super::*;

    /// The miss of a step with 10 MB/s offered and acknowledged, and a p99 of 9.9 ms.
    fn miss(hold: &str, change: fn(&mut StepReport)) -> Option<Miss> {
        let mut step = sample::report().0.steps.swap_remove(1);
        change(&mut step);
        Miss::of(hold.parse().expect("a bound"), &step)
    }

    #[test]
    fn a_latency_holds_up_to_its_bound() {
        assert_eq!(miss("p99:10ms", |_| ()), None);
        assert_eq!(miss("keep-up", |_| ()), None);
        let missed = miss("p99:9ms", |_| ()).expect("a miss");
        assert!(missed.to_string().starts_with("p99 was 9.9"), "{missed}");
        let silent = miss("p99:10ms", |step| step.publish_latency = None);
        assert_eq!(silent, Some(Miss::NoLatency));
    }

    #[test]
    fn an_end_to_end_bound_judges_the_consumers_latency_of_all_records() {
        assert_eq!(miss("e2e-p99:1s", |_| ()), Some(Miss::NoLatency));
        let consumed: fn(&mut StepReport) =
            |step| step.end_to_end_latency = step.publish_latency.take();
        assert_eq!(miss("e2e-p99:10ms", consumed), None);
        assert!(matches!(
            miss("e2e-p99:9ms", consumed),
            Some(Miss::Latency { .. })
        ));
        let in_part = miss("e2e-p99:1s", |step| step.end_to_end_share = Some(0.5));
        assert_eq!(in_part, Some(Miss::NotReceived));
    }

    #[test]
    fn a_step_that_is_not_sustainable_holds_no_condition() {
        for hold in ["keep-up", "p99:10ms"] {
            let missed = miss(hold, |step| step.sustainability.sustainable = false);
            assert!(matches!(missed, Some(Miss::Unsustainable { .. })));
        }
    }

    #[test]
    fn a_late_generator_is_to_blame_only_for_a_bound_that_was_missed() {
        let late: fn(&mut StepReport) = |step| step.generator.valid = false;
        assert_eq!(miss("keep-up", late), None);
        assert_eq!(miss("p99:10ms", late), None);
        let missed = miss("p99:9ms", late);
        assert!(matches!(missed, Some(Miss::GeneratorNotValid { .. })));
    }
}
