//! The headline results. Each has a baseline from the same run: what the machine's disk, network or CPU achieves without a real broker.

use serde::Serialize;

use super::{Loop, ReadKind, ReadReport, SearchReport, StepReport, number};
use crate::baseline::Baseline;
use crate::baseline::null_load::NullLoadBaseline;
use crate::probe::histogram::LatencySummary;

/// The name of the baseline that sends the same requests to the null broker, a stub that acknowledges records without storing them.
const NULL_BROKER: &str = "null broker, same requests";

/// The name of the latency baseline: the time that a broker would need if it only wrote to disk.
const APPEND: &str = "a 16 KiB disk append";

/// The name of the throughput metric. `Ratio::what` has the form `phase: metric` for other metrics, but only the phase for this one.
const THROUGHPUT: &str = "throughput";

/// The replay metric's name in JSON, which must not change because programs look results up by it. Text and HTML show "concurrent replay".
const REPLAY: &str = "replay beside it";
const BROKER_CPU: &str = "broker CPU";
const BROKER_CPU_BEYOND: &str = "broker CPU beyond the null broker";

type Quantile = fn(&LatencySummary) -> f64;

/// A result and its baseline, which is what the same machine does without a real broker. On a shared machine, a result alone says little.
#[derive(Clone, Debug, Serialize)]
pub struct Ratio {
    pub what: String,
    /// The name of the load step or read benchmark. `what` combines it with `metric`.
    #[serde(skip)]
    pub phase: String,
    #[serde(skip)]
    pub metric: String,
    pub value: f64,
    pub unit: &'static str,
    pub baseline: Option<f64>,
    pub baseline_name: &'static str,
    pub ratio: Option<f64>,
}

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
            phase: phase.to_owned(),
            metric: metric.replace(REPLAY, "concurrent replay"),
            value,
            unit,
            baseline,
            baseline_name,
            ratio,
        }
    }
}

impl Ratio {
    /// The unit as text and HTML show it. JSON keeps `s/GB` for compatibility.
    pub fn shown_unit(&self) -> &'static str {
        match self.unit {
            "s/GB" => "CPU-s/GB",
            unit => unit,
        }
    }

    /// The ratio to the baseline, and a description of the baseline. None if the baseline was not measured.
    pub fn against(&self) -> Option<(f64, String)> {
        let (ratio, baseline) = self.ratio.zip(self.baseline)?;
        let against = format!(
            "{} ({} {})",
            self.baseline_name,
            number(baseline),
            self.shown_unit()
        );
        Some((ratio, against))
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Headline {
    #[serde(rename = "figures")]
    pub results: Vec<Ratio>,
    /// How much the disk's write rate without a broker changed from before the load to after it: 0.1 is 10 % faster afterwards.
    pub disk_drift: Option<f64>,
    pub network_drift: Option<f64>,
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

/// One row of the headline table.
pub struct HeadlineRow<'a> {
    /// The name of the step or read, only in its first row.
    pub phase: Option<&'a str>,
    /// The metric's name, minus a prefix that repeats the previous row's name. None if the row compares the same metric with another baseline.
    pub metric: Option<String>,
    pub ratio: &'a Ratio,
}

impl Headline {
    /// The rows for display, grouped by step or read, without repeated names.
    pub fn rows(&self) -> impl Iterator<Item = HeadlineRow<'_>> {
        let above = std::iter::once(None).chain(self.results.iter().map(Some));
        self.results.iter().zip(above).map(|(ratio, above)| {
            let above = above.filter(|above| above.phase == ratio.phase);
            let rest = above
                .and_then(|above| ratio.metric.strip_prefix(&above.metric))
                .filter(|rest| rest.is_empty() || rest.starts_with(' '));
            HeadlineRow {
                phase: above.is_none().then_some(&ratio.phase),
                metric: match rest {
                    None => Some(ratio.metric.clone()),
                    Some("") => None,
                    Some(rest) => Some(format!(" {rest}")),
                },
                ratio,
            }
        })
    }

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
                        Some(replay) => replay.from.to_string(),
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

    #[test]
    fn each_metric_is_named_once_above_all_its_baselines() {
        let cpu =
            |metric, against| Ratio::new("produce, max", metric, 2.0, "s/GB", against, Some(1.0));
        let latency = |metric| Ratio::new("produce, 1.0 MB/s", metric, 3.0, "ms", APPEND, None);
        let headline = Headline {
            results: vec![
                Ratio::throughput("produce, max", 90.0, "disk", Some(100.0)),
                Ratio::throughput("produce, max", 90.0, NULL_BROKER, Some(900.0)),
                cpu(BROKER_CPU, "loopback"),
                cpu(BROKER_CPU_BEYOND, NULL_BROKER),
                cpu("client CPU", "loopback"),
                cpu("client CPU", "client of the null broker"),
                latency("latency p99"),
                latency("latency p99.9"),
            ],
            ..Headline::default()
        };
        let rows: Vec<(Option<&str>, Option<String>)> =
            headline.rows().map(|row| (row.phase, row.metric)).collect();
        let metric = |text: &str| Some(text.to_owned());
        assert_eq!(
            rows,
            [
                (Some("produce, max"), metric("throughput")),
                (None, None),
                (None, metric("broker CPU")),
                (None, metric("  beyond the null broker")),
                (None, metric("client CPU")),
                (None, None),
                (Some("produce, 1.0 MB/s"), metric("latency p99")),
                (None, metric("latency p99.9")),
            ]
        );
    }
}
