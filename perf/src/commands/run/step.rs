//! One step, at one offered rate: plans the load, runs it and builds the step's report.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_report::analysis::outage::{in_all, outages};
use corelog_report::analysis::ramp::ramp;
use corelog_report::model::run::{
    CpuReport, GeneratorReport, Loop, NetworkReport, RawHistogram, StepReport, Sustainability,
    TransactionsReport, WorkerStepReport,
};

use super::backlog::{BacklogWatch, LOAD_MAX};
use super::error::RunError;
use super::evidence::Recorded;
use super::generator::{advised, judge};
use super::remote_workers::{ThreadGroupResult, Workers};
use super::step_backlogs::Backlogs;
use super::step_history::StepHistory;
use super::supervise::StepRun;
use super::{Run, groups};
use crate::commands::worker::WorkerError;
use crate::input::quantity::Rate;
use crate::kafka::client::error::ClientError;
use crate::load::consumer::{ReadPlan, plans};
use crate::load::producer::Window;
use crate::load::producer::batch::ProducerIdentity;
use crate::load::producer::ledger::Ledger;
use crate::load::record::ProducerNumber;
use crate::load::thread_group::{LoadOrder, LoadResult, TopicLedger};
use crate::load::timeline::Timeline;
use crate::output::progress::Extent;
use crate::probe::histogram::LatencyHistogram;

/// The delay between the last connection and the first record.
const START_DELAY: Duration = Duration::from_millis(50);

/// The longer start delay with workers, which must first receive the start time.
const START_DELAY_OF_WORKERS: Duration = Duration::from_millis(300);

/// How long to wait for outstanding responses after the last record was due.
const DRAIN: Duration = Duration::from_secs(10);

/// The rate and duration of one step.
#[derive(Clone, Copy, Debug)]
pub struct StepPlan {
    /// How many times the plan's producers the step has.
    pub producer_multiple: u32,
    pub rate: Rate,
    pub warmup: Duration,
    pub duration: Duration,
}

pub struct StepOutcome {
    pub report: StepReport,
    /// Each producer's ledger (its list of sent, acknowledged and rejected records), by topic.
    pub ledgers: Vec<Vec<Ledger>>,
    pub histograms: StepHistograms,
    /// Set if the step ended because a remote worker failed or disconnected. The report then holds the other workers' results.
    pub lost: Option<WorkerError>,
    /// The producers of that failed worker. Their entries are missing from `ledgers`.
    pub lost_producers: Vec<ProducerNumber>,
}

/// A step's latency histograms by name. `tagged` lets the caller prefix each name, because only the caller knows the step's index in the report.
pub struct StepHistograms {
    seconds: f64,
    by_name: Vec<(&'static str, LatencyHistogram)>,
    /// The produce latencies in each stage of a consumer backlog (building, draining, drained), with the stage's duration in seconds.
    by_stage: Vec<(&'static str, f64, LatencyHistogram)>,
}

impl StepHistograms {
    pub fn tagged(self, tag_of: impl Fn(&str) -> String) -> impl Iterator<Item = RawHistogram> {
        let seconds = self.seconds;
        let by_name = self.by_name.into_iter();
        let by_name = by_name.map(move |(name, histogram)| (name.to_owned(), seconds, histogram));
        let by_stage = self.by_stage.into_iter();
        let by_stage = by_stage
            .map(|(stage, seconds, histogram)| (format!("publish-{stage}"), seconds, histogram));
        by_name
            .chain(by_stage)
            .map(move |(name, seconds, histogram)| RawHistogram {
                tag: tag_of(&name),
                seconds,
                histogram,
            })
    }
}

impl Run<'_> {
    pub(super) fn step(&mut self, plan: StepPlan) -> Result<StepOutcome, RunError> {
        self.await_recovery();
        let device_bytes = self.device_written_bytes();
        self.follow_leaders();
        let starts = self.end_offsets()?;
        let order = self.load_order(plan, &starts)?;
        self.step_count += 1;
        self.producer_count += order.producers.len() as u32;
        self.groups
            .extend(order.members.iter().map(|member| member.group.clone()));
        let mut remote_workers = std::mem::take(&mut self.remote_workers);
        let step_run = self.run_load(order, plan, &mut remote_workers, &starts);
        self.remote_workers = remote_workers;
        let (mut step_run, history) = step_run?;
        for (worker, result) in step_run.group_results.iter().enumerate() {
            if let Some(result) = result.as_ref().filter(|it| it.worker_cpu.is_some()) {
                self.remote_workers.took(worker, result);
            }
        }
        if step_run.lost.is_none() {
            step_run.lost = self.remote_workers.compare_clocks().err();
        }
        let mut outcome = self.outcome(plan, step_run, history, &starts)?;
        self.produce_errors
            .extend(outcome.report.errors.keys().cloned());
        if let (Some(before_bytes), None) = (device_bytes, &outcome.lost) {
            let streams = outcome
                .ledgers
                .iter()
                .flatten()
                .flat_map(|ledger| &ledger.streams);
            let acked_records = streams.map(|stream| stream.acked_count()).sum();
            outcome.report.write_factor = self.write_factor(before_bytes, acked_records);
        }
        self.scan_rest(&starts);
        Ok(outcome)
    }

    fn run_load(
        &mut self,
        order: LoadOrder,
        plan: StepPlan,
        remote_workers: &mut Workers,
        starts: &[Vec<i64>],
    ) -> Result<(StepRun, StepHistory), RunError> {
        let schedules = order
            .producers
            .iter()
            .map(|producer| producer.schedule)
            .collect();
        let window = order.window;
        let delay = match remote_workers.are_remote() {
            true => START_DELAY_OF_WORKERS,
            false => START_DELAY,
        };
        self.quotas = self.quota_reader()();
        let prepared = remote_workers.prepare(order, self.clock)?;
        // Connecting takes time, so the schedule starts only after all connections are open.
        let start_ns = self.clock.now_ns() + delay.as_nanos() as u64;

        let name = match plan.producer_multiple {
            1 => format!("load {}", plan.rate),
            multiple => format!("load {}, {multiple} times the producers", plan.rate),
        };
        self.progress
            .phase(&name, Some(Extent::Time(plan.warmup + plan.duration)));
        let message_bytes = self.plan.message_bytes as u64;
        let timeline = Timeline::new(schedules, self.plan.mean_message_bytes());
        let backlog = self.plan.backlog.map(|backlog| {
            let readings = self.plan.readings().into();
            BacklogWatch::new(backlog, message_bytes, readings, plan.warmup, plan.duration)
        });
        let watch = self.watch_replication(starts, start_ns, start_ns + window.end_ns);
        let backlogs = Backlogs::new(self.plan.mean_message_bytes(), watch);
        let mut history = StepHistory::new(timeline, backlog, backlogs, message_bytes);
        let quota_watch = self.watch_quotas(start_ns);
        let step_run = self.supervise_step(prepared, start_ns, &mut history);
        history.quotas = quota_watch.readings();
        Ok((step_run, history))
    }

    /// Describes all producers and consumers of one step, before they are divided among the workers.
    fn load_order(&self, plan: StepPlan, starts: &[Vec<i64>]) -> Result<LoadOrder, ClientError> {
        let window = Window {
            start_ns: plan.warmup.as_nanos() as u64,
            end_ns: match self.plan.backlog {
                // With a backlog, this is only an upper bound: the window ends earlier, a fixed time after the backlog is drained.
                Some(_) => LOAD_MAX,
                None => plan.warmup + plan.duration,
            }
            .as_nanos() as u64,
        };
        let mut producers =
            self.plan
                .producer_orders(plan.rate, plan.producer_multiple, window.end_ns);
        for producer in &mut producers {
            // No two records of a run may have the same producer number and sequence number.
            producer.number.0 += self.producer_count;
            // A transactional producer gets its id from its transaction coordinator instead.
            let part = &self.plan.parts()[producer.class];
            if part.idempotence && part.transactions.is_none() {
                let (id, epoch) = self.cluster.init_producer_id()?;
                producer.identity = ProducerIdentity { id, epoch };
            }
        }
        Ok(LoadOrder {
            run: self.id,
            topics: self.topics.iter().map(|topic| (**topic).clone()).collect(),
            producers,
            consumers: match self.plan.groups {
                None => self.tails(starts),
                Some(_) => Vec::new(),
            },
            members: self.plan.groups.map_or_else(Vec::new, |settings| {
                self.members(settings, self.step_count, starts)
            }),
            scan: self.scan_plan(starts),
            has_backlog: self.plan.backlog.is_some(),
            replays: self
                .plan
                .replay
                .map_or_else(Vec::new, |replay| self.replay_plans(replay)),
            window,
            drain_until_ns: window.end_ns + DRAIN.as_nanos() as u64,
            settings: self.plan.producer_settings(&self.payloads, plan.rate),
        })
    }

    /// Plans the consumers with a fixed assignment. Each subscription (a set of consumers that reads a topic once) divides the topic's
    /// partitions among its consumers.
    fn tails(&self, starts_at: &[Vec<i64>]) -> Vec<ReadPlan> {
        let mut tails = Vec::new();
        for ((topic, starts), part) in self.topics.iter().zip(starts_at).zip(self.plan.of_topics())
        {
            let ranges: Vec<_> = starts.iter().map(|offset| (*offset, i64::MAX)).collect();
            for subscription in 0..part.readings() {
                let plans = plans(topic, part.consumers, &ranges, part.fetch);
                tails.extend(plans.into_iter().map(|plan| ReadPlan {
                    is_scanned: subscription == 0,
                    ..plan
                }));
            }
        }
        tails
    }

    fn outcome(
        &mut self,
        plan: StepPlan,
        step_run: StepRun,
        history: StepHistory,
        starts: &[Vec<i64>],
    ) -> Result<StepOutcome, RunError> {
        let rate = plan.rate;
        let StepRun {
            group_results,
            lost,
            meter_before,
            meter_after,
        } = step_run;
        let load = if rate == Rate::Max {
            Loop::Closed
        } else {
            Loop::Open
        };
        let workers = self.worker_steps(load, &group_results);
        let is_lost = |(worker, result): (usize, &Option<ThreadGroupResult>)| {
            result
                .is_none()
                .then(|| self.remote_workers.producers(worker))
        };
        let lost_producers = group_results.iter().enumerate().filter_map(is_lost);
        let lost_producers = lost_producers.flatten().copied().collect();
        let mut loads = group_results.into_iter().flatten().map(|it| it.load);
        let all = match (loads.next(), lost) {
            (Some(first), lost) => Ok((loads.fold(first, LoadResult::merged_with), lost)),
            (None, Some(lost)) => Err(lost),
            (None, None) => unreachable!("a thread group that is not lost has a result"),
        };
        let (harvest, lost) = all?;
        let LoadResult {
            measured,
            latency,
            lag,
            send_delay,
            end_to_end,
            errors,
            consumer_errors,
            groups,
            replay_passes,
            replay_errors,
            resent,
            unsent_records,
            transactions,
            ledgers,
            missed_records,
            scans,
        } = harvest;
        self.keep_scans(scans);
        let of_groups = self.plan.groups.map(|_| {
            // Skip the consumption check if a worker was lost, because the offsets that its group members received are unknown.
            let consumption = match lost {
                None => self.consumption(&groups, starts),
                Some(_) => None,
            };
            if let Some(more) = &consumption {
                let all = self.consumption.get_or_insert_default();
                all.merge(more.clone());
            }
            groups::report(&groups, consumption)
        });
        let (before, after, seconds) = (measured.before, measured.after, measured.seconds());
        let acked_bytes = measured.acked_bytes();
        let per_s = |after: u64, before: u64| (after - before) as f64 / seconds.max(1e-9);
        let offered_mb_per_s = match rate {
            Rate::Bytes(bytes) => Some(bytes as f64 / 1e6),
            Rate::Records(per_s) => Some(per_s * self.plan.mean_message_bytes() / 1e6),
            Rate::Max | Rate::PercentOfMax(_) => None,
        };
        let mut cpu = meter_after.since(&meter_before, acked_bytes);
        if self.remote_workers.are_remote() {
            let used = workers.iter().filter_map(|worker| worker.cpu.as_ref());
            let used_s: f64 = used.map(|used| used.cpu_s).sum();
            cpu.client = None;
            cpu.client_cpu_s_per_gb = (acked_bytes > 0).then(|| used_s / cpu.payload_gb);
        }
        let generator = judge(load, lag.summary(), send_delay.summary(), latency.summary());
        let readings = after.records_to_consume as f64 / after.acked_records as f64;
        let received = latency
            .summary()
            .zip(end_to_end.summary())
            .map(|(sent, received)| received.count as f64 / (sent.count as f64 * readings));
        let mut report = StepReport {
            rate: rate.to_string(),
            load,
            seconds,
            offered_mb_per_s,
            sent_mb_per_s: per_s(after.sent_bytes, before.sent_bytes) / 1e6,
            wire_mb_per_s: per_s(after.wire_bytes, before.wire_bytes) / 1e6,
            produce_requests_per_s: per_s(after.produce_requests, before.produce_requests),
            acked_mb_per_s: acked_bytes as f64 / 1e6 / seconds.max(1e-9),
            sent_records_per_s: per_s(after.sent_records, before.sent_records),
            acked_records_per_s: per_s(after.acked_records, before.acked_records),
            consumed_mb_per_s: per_s(after.consumed_bytes, before.consumed_bytes) / 1e6,
            fetches_per_s: per_s(after.fetches, before.fetches),
            sustainability: Sustainability::default(),
            publish_latency: latency.summary(),
            end_to_end_share: received.map(|share| share.min(1.0)),
            end_to_end_latency: end_to_end.summary(),
            end_to_end_uncertainty_ms: end_to_end
                .summary()
                .and_then(|_| self.remote_workers.end_to_end_uncertainty_ms()),
            groups: of_groups.as_ref().map(|(report, _)| report.clone()),
            transactions: self
                .plan
                .transactions
                .map(|_| TransactionsReport::of(&transactions, seconds)),
            generator: advised(with_workers(generator, &workers), &cpu.machine),
            errors,
            consumer_errors,
            consumer_missed_records: missed_records,
            consumer_retries: in_all(&history.timeline.seconds).consumer_retries,
            resent,
            unsent_records,
            replay_mb_per_s: self
                .plan
                .replay
                .map(|_| per_s(after.replayed_bytes, before.replayed_bytes) / 1e6),
            replay_passes: self.plan.replay.map(|_| replay_passes),
            replay_errors,
            backlog: history.backlog_report(),
            write_amplification: write_amplification(&cpu, acked_bytes),
            write_factor: None,
            limit: None,
            more_load: Vec::new(),
            busiest_partition_share: busiest_partition_share(&ledgers),
            cpu,
            network: NetworkReport {
                client_sent_bytes: after.network_sent_bytes - before.network_sent_bytes,
                client_received_bytes: after.network_received_bytes - before.network_received_bytes,
                interface: meter_after.interface_since(&meter_before),
                waiting_share: history.network_waiting_share(),
            },
            workers,
            outages: outages(&history.timeline.seconds),
            // Look for a trend in the rate (a ramp) only without a backlog. With one, the rate is expected to differ between the stages.
            ramp: match self.plan.backlog {
                None => ramp(
                    &history.timeline.seconds,
                    plan.warmup.as_secs_f64(),
                    (plan.warmup + plan.duration).as_secs_f64(),
                ),
                Some(_) => None,
            },
            timeline: history.timeline.seconds.clone(),
        };
        let mut by_name = vec![
            ("publish", latency),
            ("end-to-end", end_to_end),
            ("generator-lag", lag),
            ("send-delay", send_delay),
        ];
        if let Some((_, [pause, commit])) = of_groups {
            by_name.extend([("rebalance-pause", pause), ("commit", commit)]);
        }
        if self.plan.transactions.is_some() {
            by_name.push(("transaction-commit", transactions.commit_latency));
        }
        let histograms = StepHistograms {
            seconds,
            by_name,
            by_stage: history.stage_latencies(),
        };
        let mut by_topic: Vec<Vec<Ledger>> = self.topics.iter().map(|_| Vec::new()).collect();
        for of in ledgers {
            by_topic[of.topic].push(of.ledger);
        }
        let recorded = Recorded {
            window_s: (
                measured.opened_ns as f64 / 1e9,
                measured.closed_ns as f64 / 1e9,
            ),
            backlogs: &history.backlogs,
            totals: after,
            quotas: &history.quotas,
            ledgers: &by_topic,
        };
        report.sustainability = self.judge_step(&report, &recorded);
        Ok(StepOutcome {
            report,
            ledgers: by_topic,
            histograms,
            lost,
            lost_producers,
        })
    }

    /// Each worker's report for the step. Empty if this process generated the load.
    fn worker_steps(
        &self,
        load: Loop,
        group_results: &[Option<ThreadGroupResult>],
    ) -> Vec<WorkerStepReport> {
        let report = |(worker, result): (usize, &Option<ThreadGroupResult>)| {
            let ThreadGroupResult {
                load: of,
                worker_cpu,
            } = result.as_ref()?;
            let worker_cpu = worker_cpu.as_ref()?;
            let (before, after) = (of.measured.before, of.measured.after);
            let seconds = of.measured.seconds().max(1e-9);
            let mb_per_s = |after: u64, before: u64| (after - before) as f64 / 1e6 / seconds;
            let acked_gb = of.measured.acked_bytes() as f64 / 1e9;
            let used_s = worker_cpu.process.as_ref().map(|used| used.cpu_s);
            Some(WorkerStepReport {
                address: self.remote_workers.address(worker).to_owned(),
                sent_mb_per_s: mb_per_s(after.sent_bytes, before.sent_bytes),
                acked_mb_per_s: mb_per_s(after.acked_bytes, before.acked_bytes),
                consumed_mb_per_s: mb_per_s(after.consumed_bytes, before.consumed_bytes),
                generator: judge(
                    load,
                    of.lag.summary(),
                    of.send_delay.summary(),
                    of.latency.summary(),
                ),
                cpu_s_per_gb: used_s
                    .filter(|_| acked_gb > 0.0)
                    .map(|used| used / acked_gb),
                cpu: worker_cpu.process.clone(),
                machine: worker_cpu.machine,
            })
        };
        group_results
            .iter()
            .enumerate()
            .filter_map(report)
            .collect()
    }
}

/// Marks the step's generator report invalid if any one worker lagged too much, even if the merged histograms hide that lag.
fn with_workers(merged: GeneratorReport, workers: &[WorkerStepReport]) -> GeneratorReport {
    let bad = workers.iter().find(|worker| !worker.generator.valid);
    match bad {
        Some(worker) if merged.valid => GeneratorReport {
            valid: false,
            reason: worker
                .generator
                .reason
                .as_ref()
                .map(|reason| format!("worker {}: {reason}", worker.address)),
            ..merged
        },
        _ => merged,
    }
}

fn busiest_partition_share(ledgers: &[TopicLedger]) -> f64 {
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for TopicLedger { topic, ledger } in ledgers {
        for (partition, stream) in ledger.streams.iter().enumerate() {
            *counts.entry((topic, partition)).or_default() += stream.acked_count();
        }
    }
    let busiest = counts.values().copied().max().unwrap_or(0);
    busiest as f64 / counts.values().sum::<u64>().max(1) as f64
}

fn write_amplification(cpu: &CpuReport, acked_bytes: u64) -> Option<f64> {
    let written_bytes = cpu.broker.as_ref()?.disk_written_bytes?;
    (acked_bytes > 0).then(|| written_bytes as f64 / acked_bytes as f64)
}
