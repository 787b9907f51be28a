//! The headline results. Each has a baseline from the same run: what the machine's disk, network or CPU achieves without a real broker.

use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::model::run::{
    Baseline, Headline, Loop, NullLoadBaseline, REPLAY, Ratio, ReadKind, ReadReport, SearchReport,
    StepReport, THROUGHPUT,
};

/// The name of the baseline that sends the same requests to the null broker, a stub that acknowledges records without storing them.
const NULL_BROKER: &str = "null broker, same requests";

/// The name of the latency baseline: the time that a broker would need if it only wrote to disk.
const APPEND: &str = "a 16 KiB disk append";

const BROKER_CPU: &str = "broker CPU";
const BROKER_CPU_BEYOND: &str = "broker CPU beyond the null broker";

type Quantile = fn(&LatencySummary) -> f64;

impl Ratio {
    /// The throughput of a step or read.
    fn throughput(
        phase: &str,
        value: f64,
        baseline_name: &'static str,
        baseline: Option<f64>,
    ) -> Self {
        Self {
            what: phase.to_owned(),
            ..Self::new(phase, THROUGHPUT, value, "MB/s", baseline_name, baseline)
        }
    }

    fn new(
        phase: &str,
        metric: &str,
        value: f64,
        unit: &'static str,
        baseline_name: &'static str,
        baseline: Option<f64>,
    ) -> Self {
        let ratio = baseline
            .filter(|baseline| *baseline > 0.0)
            .map(|baseline| value / baseline);
        Self {
            what: format!("{phase}: {metric}"),
            value,
            unit: unit.to_owned(),
            baseline,
            baseline_name: baseline_name.to_owned(),
            ratio,
        }
    }
}

/// The benchmarks of the machine from before and after the load. Their values are averaged if both exist.
struct Baselines<'a> {
    before: Option<&'a Baseline>,
    after: Option<&'a Baseline>,
}

impl Baselines<'_> {
    fn mean(&self, metric: impl Fn(&Baseline) -> Option<f64>) -> Option<f64> {
        let taken: Vec<f64> = [self.before, self.after]
            .into_iter()
            .flatten()
            .filter_map(metric)
            .collect();
        (!taken.is_empty()).then(|| taken.iter().sum::<f64>() / taken.len() as f64)
    }

    /// The display name of the rate that `disk_write` returns: the sustained write rate if that was measured, or else the best burst.
    fn disk_write_name(&self) -> &'static str {
        let sustained = |baseline: &Baseline| {
            Some(baseline.disk.measured()?.sustained_write.as_ref()?.mb_per_s)
        };
        match self.mean(sustained) {
            Some(_) => "disk, sustained write",
            None => "disk, best O_DIRECT write",
        }
    }

    fn drift(&self, metric: impl Fn(&Baseline) -> Option<f64>) -> Option<f64> {
        let (before, after) = (metric(self.before?)?, metric(self.after?)?);
        (before > 0.0).then(|| after / before - 1.0)
    }
}

fn disk_write(baseline: &Baseline) -> Option<f64> {
    baseline.disk.measured().map(|disk| disk.write_mb_per_s())
}

fn loopback(baseline: &Baseline) -> Option<f64> {
    baseline
        .network
        .as_ref()?
        .one_stream()
        .map(|rate| rate.mb_per_s)
}

impl Headline {
    pub fn of(
        before: Option<&Baseline>,
        after: Option<&Baseline>,
        steps: &[StepReport],
        search: Option<&SearchReport>,
        reads: &[ReadReport],
    ) -> Self {
        let baselines = Baselines { before, after };
        let wire_cpu = baselines.mean(|baseline| {
            baseline
                .network
                .as_ref()?
                .one_stream()
                .map(|rate| rate.cpu_s_per_gb)
        });
        let append = |quantile: Quantile| {
            baselines.mean(|baseline| Some(quantile(&baseline.disk.measured()?.appends.latency)))
        };
        let wake_up = |quantile: Quantile| {
            baselines.mean(|baseline| {
                let wake_up = baseline.disk.measured()?.appends.wake_up.as_ref();
                wake_up.map(quantile)
            })
        };
        let null_broker = |metric: fn(&NullLoadBaseline) -> f64| {
            baselines.mean(|baseline| baseline.null_load().map(metric))
        };
        let null_cost = null_broker(|null| null.null_broker_cpu_s_per_gb);
        let mut results = Vec::new();
        if let Some(search) = search
            && let Some(found_mb_per_s) = search.found_mb_per_s
        {
            results.push(Ratio::throughput(
                &search.title(),
                found_mb_per_s,
                baselines.disk_write_name(),
                baselines.mean(disk_write),
            ));
        }
        for step in steps {
            let name = format!("produce, {}", step.rate);
            results.push(match step.offered_mb_per_s {
                Some(offered) => {
                    Ratio::throughput(&name, step.acked_mb_per_s, "offered", Some(offered))
                }
                None => Ratio::throughput(
                    &name,
                    step.acked_mb_per_s,
                    baselines.disk_write_name(),
                    baselines.mean(disk_write),
                ),
            });
            if step.load == Loop::Closed {
                results.push(Ratio::throughput(
                    &name,
                    step.acked_mb_per_s,
                    NULL_BROKER,
                    null_broker(|null| null.mb_per_s),
                ));
            }
            let verdict = &step.sustainability;
            if let (false, Some(lasting)) = (verdict.sustainable, verdict.sustainable_mb_per_s) {
                let acked = Some(step.acked_mb_per_s);
                results.push(Ratio::new(
                    &name,
                    "sustainable",
                    lasting,
                    "MB/s",
                    "acknowledged",
                    acked,
                ));
            }
            // Omit the latency at `--rate max` (closed loop), because it hides queueing delay.
            if let (Loop::Open, Some(latency)) = (step.load, &step.publish_latency) {
                let quantiles: [(&str, Quantile); 5] = [
                    ("p50", |of| of.p50_ms),
                    ("p90", |of| of.p90_ms),
                    ("p99", |of| of.p99_ms),
                    ("p99.9", |of| of.p999_ms),
                    ("max", |of| of.max_ms),
                ];
                for (quantile, of) in quantiles {
                    let metric = format!("latency {quantile}");
                    let (value, baseline) = (of(latency), append(of));
                    results.push(Ratio::new(&name, &metric, value, "ms", APPEND, baseline));
                }
                if let Some(lag) = &step.generator.lag {
                    results.push(Ratio::new(
                        &name,
                        "generator lag p99",
                        lag.p99_ms,
                        "ms",
                        "wake-up of a sleeping thread",
                        wake_up(|of| of.p99_ms),
                    ));
                }
            }
            let beside = [
                (
                    "backlog drain",
                    step.backlog.as_ref().and_then(|it| it.drain_mb_per_s),
                ),
                (REPLAY, step.replay_mb_per_s),
            ];
            for (what, mb_per_s) in beside {
                if let Some(mb_per_s) = mb_per_s {
                    let one_stream = baselines.mean(loopback);
                    results.push(Ratio::new(
                        &name,
                        what,
                        mb_per_s,
                        "MB/s",
                        "loopback, one stream",
                        one_stream,
                    ));
                }
            }
            let wire = ("loopback, both ends", wire_cpu);
            let mut cpu = |metric: &str, cost: Option<f64>, (against, baseline)| {
                if let Some(cost) = cost {
                    results.push(Ratio::new(&name, metric, cost, "s/GB", against, baseline));
                }
            };
            let (broker, client) = (step.cpu.broker_cpu_s_per_gb, step.cpu.client_cpu_s_per_gb);
            let null_client = null_broker(|null| null.client_cpu_s_per_gb);
            cpu(BROKER_CPU, broker, wire);
            let beyond = broker.zip(null_cost).map(|(cost, null)| cost - null);
            cpu(BROKER_CPU_BEYOND, beyond, (NULL_BROKER, null_cost));
            // Keep the two baselines of one metric in adjacent rows.
            cpu("client CPU", client, wire);
            if null_client.is_some() {
                cpu(
                    "client CPU",
                    client,
                    ("client of the null broker", null_client),
                );
            }
        }
        for read in reads.iter().filter(|read| read.records > 0) {
            let (name, baseline_name, baseline) = match read.kind {
                ReadKind::Recent => (
                    "fetch, newest records".to_owned(),
                    "loopback, one stream",
                    baselines.mean(loopback),
                ),
                ReadKind::Backlog | ReadKind::Replay => {
                    let disk_read = baselines
                        .mean(|baseline| baseline.disk.measured().map(|disk| disk.read_mb_per_s()));
                    let from = match &read.replay {
                        Some(replay) => replay.from.clone(),
                        None => "the start".to_owned(),
                    };
                    (
                        format!("fetch, from {from}"),
                        "disk, best O_DIRECT read",
                        disk_read,
                    )
                }
            };
            results.push(Ratio::throughput(
                &name,
                read.mb_per_s,
                baseline_name,
                baseline,
            ));
            if let Some(cost) = read.cpu.broker_cpu_s_per_gb {
                results.push(Ratio::new(
                    &name,
                    BROKER_CPU,
                    cost,
                    "s/GB",
                    "loopback, both ends",
                    wire_cpu,
                ));
            }
        }
        Self {
            results,
            disk_drift: baselines.drift(disk_write),
            network_drift: baselines.drift(loopback),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn cpu_cost_is_cpu_s_per_gb_in_text_and_s_per_gb_in_json() {
        let ratio = Ratio::new("produce", BROKER_CPU, 2.0, "s/GB", "loopback", Some(1.0));
        assert!(ratio.against().unwrap().1.ends_with(" CPU-s/GB)"));
        assert_eq!(serde_json::to_value(&ratio).unwrap()["unit"], "s/GB");
    }
}
