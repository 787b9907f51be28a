//! The conditions of `--fail-on`, which turn the report of a run into an exit code for a CI job.

use std::collections::BTreeMap;
use std::str::FromStr;

use corelog_perf_engine::input::quantity;
use corelog_perf_engine::kafka::client::failure::Failure;
use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::model::run::{BrokerUse, LatencyBound, Loop, ReasonKind, Report, StepReport};
use crate::notation::number;

/// A step proves its offered rate only if it got this share of it acknowledged.
const ACKED_SHARE_MIN: f64 = 0.9;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FailOn {
    Unsustainable,
    Errors,
    /// The produce latency of a step with a fixed rate exceeds the bound.
    Latency(LatencyBound),
    EndToEndLatency(LatencyBound),
    /// No step shows that this rate lasts.
    Below {
        bytes_per_s: u64,
    },
}

impl FailOn {
    pub fn needs_fixed_rate(self) -> bool {
        matches!(self, Self::Latency(_) | Self::EndToEndLatency(_))
    }
}

impl FromStr for FailOn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let bound = |text: &str| match text.parse::<LatencyBound>() {
            Ok(bound) => Ok(bound),
            Err(error) if text.contains(':') => Err(error.to_string()),
            _ => {
                Err("use unsustainable, errors, p99:10ms, e2e-p99:20ms or below:100MB/s".to_owned())
            }
        };
        if let Some(rate) = text.strip_prefix("below:") {
            let bytes_per_s = quantity::bytes_per_s(rate).map_err(|error| error.to_string())?;
            return Ok(Self::Below { bytes_per_s });
        }
        match (text, text.strip_prefix("e2e-")) {
            ("unsustainable", _) => Ok(Self::Unsustainable),
            ("errors", _) => Ok(Self::Errors),
            (_, Some(rest)) => bound(rest).map(Self::EndToEndLatency),
            (_, None) => bound(text).map(Self::Latency),
        }
    }
}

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
        if self.failed_conditions.is_empty() && !conditions.is_empty() {
            let note = |step: &StepReport| {
                let failure = step.broker_failure().map(|failure| {
                    format!("{failure}. That alone fails only --fail-on unsustainable")
                });
                let text = failure.or_else(|| step.unmeasured_broker())?;
                Some(format!("at {}, {text}", step.rate))
            };
            self.condition_notes = self.steps.iter().filter_map(note).collect();
        }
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
                if !verdict.sustainable {
                    return Some(format!("the load is {verdict}"));
                }
                let failure = step.broker_failure()?;
                Some(format!(
                    "{failure}, so the run does not show that the load lasts"
                ))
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
                let is_partial = step.load == Loop::Open && step.lacks_received_records();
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
    /// How a broker failed under the step. Clients that retry hide this from the rates.
    fn broker_failure(&self) -> Option<String> {
        let missing = self.sustainability.missing_replicas;
        if missing > 0 {
            return Some(format!(
                "the cluster lacked {}",
                counted(missing, "replica")
            ));
        }
        let lost =
            [Failure::ConnectionLost, Failure::NoConnection].map(|failure| failure.to_string());
        let has_lost =
            |retries: &BTreeMap<String, u64>| lost.iter().any(|name| retries.contains_key(name));
        if has_lost(&self.resent) || has_lost(&self.consumer_retries) {
            let stop = self.outages.iter().find(|outage| outage.acks_stopped);
            let stop = stop.map_or_else(String::new, |outage| format!(" ({outage})"));
            return Some(format!(
                "the clients lost their connections to a broker{stop}"
            ));
        }
        let is_gone = |broker: &&BrokerUse| broker.in_sum && broker.stopped;
        let gone = self.cpu.brokers.iter().find(is_gone)?;
        Some(format!("a broker ({}) stopped or restarted", gone.source))
    }

    fn unmeasured_broker(&self) -> Option<String> {
        let mut brokers = self.cpu.brokers.iter().filter(|broker| broker.in_sum);
        let reason = brokers.find_map(|broker| broker.not_measured.as_ref())?;
        Some(format!("a broker was not measured: {reason}"))
    }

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

    use crate::model::run::{ReadKind, ReadReport, Reason, ReasonKind, Report};
    use crate::sample;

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
    fn a_failed_broker_fails_unsustainable_and_errors_says_why_it_passes() {
        let changes: [fn(&mut Report); 3] = [
            |report| report.steps[1].sustainability.missing_replicas = 2,
            |report| report.steps[1].resent = [("CONNECTION_LOST".to_owned(), 9)].into(),
            |report| {
                let not_measured = Some("it restarted during the measurement".to_owned());
                report.steps[1].cpu.brokers = vec![super::BrokerUse {
                    in_sum: true,
                    not_measured,
                    stopped: true,
                    ..Default::default()
                }];
            },
        ];
        for change in changes {
            assert_eq!(failed("unsustainable", change).len(), 1);
            let mut report = sample::report().0;
            change(&mut report);
            let report = report.with_conditions(&[super::FailOn::Errors]);
            assert_eq!(
                (report.failed_conditions.len(), report.condition_notes.len()),
                (0, 1)
            );
        }
        let moved_leader = |report: &mut Report| {
            report.steps[1].resent = [("NOT_LEADER_OR_FOLLOWER".to_owned(), 9)].into()
        };
        assert_eq!(failed("unsustainable", moved_leader), [""; 0]);
    }

    #[test]
    fn a_metrics_page_that_timed_out_is_only_a_note() {
        let mut report = sample::report().0;
        report.steps[1].cpu.brokers = vec![super::BrokerUse {
            in_sum: true,
            not_measured: Some("timeout".to_owned()),
            ..Default::default()
        }];
        let report = report.with_conditions(&[super::FailOn::Unsustainable]);
        assert_eq!(report.failed_conditions, [""; 0]);
        assert!(report.condition_notes[0].ends_with("not measured: timeout"));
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
