//! Checks a report against the conditions of `--fail-on`.

use super::summary::RECEIVED_SHARE_MIN;
use super::{Loop, ReasonKind, Report, StepReport, number};
use crate::probe::histogram::LatencySummary;
use crate::setup::fail_on::FailOn;
use crate::setup::offer::LatencyBound;

/// A step proves its offered rate only if it got this share of it acknowledged.
const ACKED_SHARE_MIN: f64 = 0.9;

impl Report {
    /// Fills in `failed_conditions`. A run that did not measure everything passes no condition.
    pub fn with_conditions(mut self, conditions: &[FailOn]) -> Self {
        let failures = conditions
            .iter()
            .flat_map(|condition| self.failures(*condition));
        self.failed_conditions = match (conditions, self.complete, &self.steps[..]) {
            ([], ..) => Vec::new(),
            (_, false, _) => vec!["the run did not finish".to_owned()],
            ([FailOn::Errors], _, []) if !self.reads.is_empty() => failures.collect(),
            (_, _, []) => vec!["no rate was measured or found".to_owned()],
            _ => failures.collect(),
        };
        self
    }

    fn failures(&self, condition: FailOn) -> Vec<String> {
        let of_steps = |failure: &dyn Fn(&StepReport) -> Option<String>| {
            let named = |step: &StepReport| Some(format!("at {}, {}", step.rate, failure(step)?));
            self.steps.iter().filter_map(named).collect()
        };
        match condition {
            FailOn::Unsustainable => of_steps(&|step| {
                let verdict = &step.sustainability;
                (!verdict.sustainable).then(|| format!("the load is {verdict}"))
            }),
            FailOn::Errors => {
                let mut failures: Vec<_> = of_steps(&|step| {
                    Some(step.sustainability.reason(ReasonKind::Errors)?.text.clone())
                });
                failures.extend(self.reads.iter().filter_map(|read| {
                    let of_replay = read
                        .replay
                        .as_ref()
                        .and_then(|replay| replay.errors.keys().next());
                    Some(format!(
                        "a read failed: {}",
                        read.failure.as_ref().or(of_replay)?
                    ))
                }));
                failures
            }
            FailOn::Latency(bound) => {
                of_steps(&|step| exceeded(step, "produce", step.publish_latency, bound))
            }
            FailOn::EndToEndLatency(bound) => of_steps(&|step| {
                let is_partial = step.load == Loop::Open
                    && step
                        .end_to_end_share
                        .is_some_and(|share| share < RECEIVED_SHARE_MIN);
                exceeded(step, "end-to-end", step.end_to_end_latency, bound).or_else(|| {
                    is_partial.then(|| "some records never reached a consumer".to_owned())
                })
            }),
            FailOn::Below { bytes_per_s } => {
                let rates = self.steps.iter().filter_map(StepReport::proven_mb_per_s);
                let (lasting, wanted) = (rates.fold(0.0, f64::max), bytes_per_s as f64 / 1e6);
                let text = format!(
                    "{} MB/s can last, below {} MB/s",
                    number(lasting),
                    number(wanted)
                );
                Vec::from_iter((lasting < wanted).then_some(text))
            }
        }
    }
}

impl StepReport {
    /// A sustainable step proves its offered rate, although its window may miss a last batch.
    fn proven_mb_per_s(&self) -> Option<f64> {
        let offered = self.offered_mb_per_s.filter(|offered| {
            self.sustainability.sustainable && self.acked_mb_per_s >= ACKED_SHARE_MIN * offered
        });
        offered.or(self.sustainability.sustainable_mb_per_s)
    }
}

/// A closed loop hides queueing delay, so no latency bound applies to it.
fn exceeded(
    step: &StepReport,
    name: &str,
    latency: Option<LatencySummary>,
    bound: LatencyBound,
) -> Option<String> {
    if step.load == Loop::Closed {
        return None;
    }
    let Some(latency) = latency else {
        return Some(format!("no {name} latency was measured"));
    };
    let (quantile, got_ms) = (bound.quantile.name(), bound.quantile.of_ms(&latency));
    let (got, max_ms) = (number(got_ms), bound.max_ms());
    (got_ms > max_ms).then(|| format!("the {name} {quantile} was {got} ms, above {max_ms} ms"))
}

#[cfg(test)]
mod tests {
    use crate::results::report::{ReadKind, ReadReport, Reason, ReasonKind, Report, sample};

    /// The sample has steps at `max` (100 MB/s), 10 and 20 MB/s, each with a p99 of 9.9 ms.
    fn failed(condition: &str, change: fn(&mut Report)) -> Vec<String> {
        let mut report = sample::report().0;
        change(&mut report);
        let conditions = [condition.parse().expect("a condition")];
        report.with_conditions(&conditions).failed_conditions
    }

    #[test]
    fn a_latency_bound_applies_to_every_fixed_rate_and_not_to_the_closed_loop() {
        assert!(failed("p99:10ms", |_| ()).is_empty());
        assert_eq!(failed("p99:9ms", |_| ()).len(), 2);
    }

    #[test]
    fn what_was_not_measured_does_not_pass() {
        assert_eq!(failed("e2e-p99:1s", |_| ()).len(), 2);
        assert_eq!(failed("errors", |report| report.complete = false).len(), 1);
        let empty: fn(&mut Report) = |report| (report.steps, report.reads) = Default::default();
        assert_eq!(failed("errors", empty).len(), 1);
    }

    #[test]
    fn a_run_that_only_reads_can_pass_errors() {
        let only_read: fn(&mut Report) = |report| {
            let step = report.steps.drain(..).next().expect("a step");
            report.reads.push(ReadReport {
                kind: ReadKind::Replay,
                seconds: 1.0,
                records: 1,
                mb_per_s: 1.0,
                fetches: 1,
                reached_end: true,
                failure: None,
                replay: None,
                cpu: step.cpu,
                network: step.network,
            });
        };
        assert!(failed("errors", only_read).is_empty());
        assert_eq!(failed("unsustainable", only_read).len(), 1);
    }

    #[test]
    fn an_offer_that_was_not_reached_proves_nothing() {
        let short: fn(&mut Report) = |report| {
            report.steps.remove(0);
            report.steps[1].offered_mb_per_s = Some(40.0);
        };
        assert_eq!(failed("below:30MB/s", short).len(), 1);
    }

    #[test]
    fn only_a_rate_that_lasts_passes() {
        let drop: fn(&mut Report) = |report| {
            let verdict = &mut report.steps[0].sustainability;
            (verdict.sustainable, verdict.sustainable_mb_per_s) = (false, Some(30.0));
            verdict.reasons.push(Reason {
                kind: ReasonKind::RateDropped,
                text: "it dropped".to_owned(),
            });
        };
        for condition in ["unsustainable", "below:100MB/s"] {
            assert!(failed(condition, |_| ()).is_empty());
            assert_eq!(failed(condition, drop).len(), 1);
        }
        assert!(failed("below:30MB/s", drop).is_empty());
        assert!(failed("errors", drop).is_empty());
    }
}
