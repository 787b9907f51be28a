//! Decides whether the load generator sent on time. If its own lag is too high, the measured latencies cannot be attributed to the broker.

use corelog_report::model::run::{GeneratorReport, LatencyBound, Loop};

use crate::probe::cpu::MachineShare;
use crate::probe::histogram::LatencySummary;

/// Generator lag (how late the load generator sends) below this is always accepted, because it is small compared with a network round trip.
const LAG_ALLOWED_MS: f64 = 0.1;

/// The generator's lag may be at most this fraction of the measured latency, at the same quantile.
const LAG_ALLOWED_SHARE: f64 = 0.1;

/// The report blames other processes for the load generator's lag if they used at least this much of the machine's CPU.
const TAKEN_NOTED_PERCENT: f64 = 10.0;

/// The machine counts as fully busy from this fraction of all cores.
const BUSY: f64 = 0.9;

/// Checks whether the generator's own lag distorts the latencies.
pub fn judge(
    load: Loop,
    lag: Option<LatencySummary>,
    send_delay: Option<LatencySummary>,
    latency: Option<LatencySummary>,
) -> GeneratorReport {
    let distorted = lag.zip(latency).filter(|_| load == Loop::Open).and_then(|(lag, latency)| {
        let pairs = [("p50", lag.p50_ms, latency.p50_ms), ("p99", lag.p99_ms, latency.p99_ms)];
        pairs.into_iter().find_map(|(name, lag_ms, latency_ms)| {
            let too_much = lag_ms > LAG_ALLOWED_MS && lag_ms > latency_ms * LAG_ALLOWED_SHARE;
            too_much.then(|| {
                format!("the load generator sent {lag_ms:.3} ms late at {name}, where the latency is {latency_ms:.3} ms")
            })
        })
    });
    GeneratorReport {
        lag,
        send_delay,
        valid: distorted.is_none(),
        reason: distorted,
        advice: None,
    }
}

/// Marks the generator valid if its lag is small compared with `bound`, the `--hold` latency limit, even if the lag is large compared with the
/// measured latency. Call it only for a load step that met `bound`.
pub fn judged_by(bound: LatencyBound, generator: GeneratorReport) -> GeneratorReport {
    let is_little =
        |lag: &LatencySummary| bound.quantile.of_ms(lag) <= bound.max_ms() * LAG_ALLOWED_SHARE;
    match generator.lag.as_ref().is_some_and(is_little) {
        true => GeneratorReport {
            valid: true,
            advice: None,
            ..generator
        },
        false => generator,
    }
}

/// Adds advice on how to reduce the generator's lag, if that lag made the measurement invalid.
pub fn advised(generator: GeneratorReport, machine: &MachineShare) -> GeneratorReport {
    let taken = (machine.others + machine.steal) * 100.0;
    let what = match generator.valid {
        true => return generator,
        false if taken >= TAKEN_NOTED_PERCENT => format!(
            "other processes and virtual machines used {taken:.0} % of this machine's CPU; repeat the run when the machine is idle"
        ),
        false if machine.busy >= BUSY => "all cores were busy; lower --rate, use fewer --producers with larger --batch-bytes, or generate the load on other \
         machines with --workers"
            .to_owned(),
        false => "repeat the run; if the lag remains, lower --rate, use fewer --producers with larger --batch-bytes, or generate the \
         load on other machines with --workers"
            .to_owned(),
    };
    GeneratorReport {
        advice: Some(format!(
            "{what}. The throughput, CPU and audit results are still valid"
        )),
        ..generator
    }
}

#[cfg(test)]
mod tests {

    use corelog_report::model::run::Hold;

    use super::*;
    use crate::probe::histogram::LatencyHistogram;

    fn summary(latency_ms: f64) -> Option<LatencySummary> {
        let mut histogram = LatencyHistogram::new();
        histogram.record_many_ns((latency_ms * 1e6) as u64, 100);
        histogram.summary()
    }

    #[test]
    fn generator_lag_that_is_a_large_part_of_the_latency_makes_the_step_invalid() {
        assert!(!judge(Loop::Open, summary(1.0), None, summary(2.0)).valid);
        assert!(judge(Loop::Open, summary(1.0), None, summary(20.0)).valid);
        assert!(judge(Loop::Open, summary(0.05), None, summary(0.1)).valid);
    }

    #[test]
    fn a_latency_far_below_its_bound_is_valid_despite_generator_lag() {
        let Ok(Hold::Latency(bound)) = "p99:10ms".parse() else {
            panic!("a latency bound");
        };
        let late = judge(Loop::Open, summary(0.25), None, summary(0.5));
        assert!(!late.valid);
        assert!(judged_by(bound, late).valid);
        let very_late = judge(Loop::Open, summary(2.0), None, summary(5.0));
        assert!(!judged_by(bound, very_late).valid);
    }

    #[test]
    fn an_invalid_generator_gets_advice() {
        let late = || judge(Loop::Open, summary(1.0), None, summary(2.0));
        let share = |busy, others| MachineShare {
            busy,
            others,
            steal: 0.0,
        };
        let advice = |share| advised(late(), &share).advice.expect("advice");
        assert!(advice(share(1.0, 0.5)).contains("50 %"));
        assert!(advice(share(1.0, 0.0)).contains("--workers"));
        assert!(advice(share(0.3, 0.0)).contains("repeat the run"));
        let good = judge(Loop::Open, summary(0.01), None, summary(2.0));
        assert_eq!(advised(good, &share(1.0, 0.5)).advice, None);
    }

    #[test]
    fn a_closed_loop_has_no_schedule_to_be_late_for() {
        assert!(judge(Loop::Closed, summary(1.0), None, summary(2.0)).valid);
    }
}
