//! Runs the steps of `reproduce` in order, and cleans up. Each result is added to the report at once, so that it is kept after an early stop.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_report::model::reproduce::{
    CatchUp, DISK_BYTES_PER_BYTE, FullLoad, MEASURED_DISK, Phase, Provenance,
    REFERENCE_BROKER_BYTES_PER_S, REFERENCE_DISK, REPLICATION_FACTOR, ReproduceReport,
    StoredSizing, TopicLoad, UnitCosts, Window,
};
use corelog_report::write::write_json;

use super::error::StepError;
use super::faults::Faults;
use super::flags::ReproduceArgs;
use super::full_load::runs::Runs;
use super::loads::Loads;
use super::meter::Meter;
use super::prediction::{Leaders, Prediction};
use super::restarts::StartTimes;
use super::sizings;
use super::survey::Survey;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::connection::security;
use crate::kafka::client::placement::PartitionState;
use crate::results::provenance::{this_machine, this_tool, unix_ms_now};

/// Fractions of the planned duration: one for each measured window, and one for the settling time before each window, in which clients find
/// their new leaders and send their backlog.
const ALL_RUNNING_SHARE: f64 = 0.3;
const BROKER_KILLED_SHARE: f64 = 0.2;
const RACK_KILLED_SHARE: f64 = 0.25;
const SETTLING_SHARE: f64 = 0.06;
const SETTLING_S_MIN: f64 = 3.0;

/// The load fails if the steps take longer than this many times the planned duration.
const EXTENSION_MAX: f64 = 3.0;

/// The timeout of waits while no load is running. Under load, the load's own time limit applies instead.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_MEASURED_MIN: Duration = Duration::from_millis(500);

/// The leader, replicas and ISR of each partition of each topic, in the plan's order.
type States = Vec<Vec<PartitionState>>;

pub struct Steps<'a> {
    flags: &'a ReproduceArgs,
    survey: &'a Survey,
    directory: &'a Path,
    interrupt: &'a Interrupt,
    faults: Faults<'a>,
    start_times: StartTimes,
    loads: Option<Loads>,
    created_topics: Vec<&'a str>,
    report: ReproduceReport,
}

impl<'a> Steps<'a> {
    pub fn new(
        flags: &'a ReproduceArgs,
        survey: &'a Survey,
        directory: &'a Path,
        interrupt: &'a Interrupt,
    ) -> Self {
        let provenance = Provenance {
            started_unix_ms: unix_ms_now(),
            argv: flags.argv_without_secrets(),
            tool: this_tool(),
            machine: this_machine(),
        };
        let mut report = ReproduceReport::new(provenance, survey.plan.clone());
        report.io_backend.clone_from(&survey.io_backend);
        report.brokers = survey
            .brokers
            .values()
            .map(|broker| broker.machine.clone())
            .collect();
        report.shares_disk = survey.shares_disk;
        report.checks_prediction = flags.checks_prediction();
        report.not_run.clone_from(&survey.not_run);
        Self {
            flags,
            survey,
            directory,
            interrupt,
            faults: Faults::new(flags, directory.join("commands.log")),
            start_times: StartTimes::default(),
            loads: None,
            created_topics: Vec::new(),
            report,
        }
    }

    pub fn run(
        mut self,
        earlier_costs: Option<UnitCosts>,
        earlier_full_load: Option<FullLoad>,
    ) -> ReproduceReport {
        self.report.full_load = earlier_full_load;
        let measured = self.run_parts(earlier_costs);
        // Run the data-loss audit before any killed rack is restarted, so that it reads only the surviving replicas.
        let audited = self.audit();
        // Check for an unexpected broker restart even if a step failed, and list it first, because a crash may explain that failure.
        let outcomes = [self.check_restarts(), measured, audited];
        let mut reasons = Vec::new();
        for error in outcomes.into_iter().filter_map(Result::err) {
            let reason = error.to_string();
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
        if self.interrupt.is_asked() {
            self.report.partial = Some(StepError::Interrupted.to_string());
        } else if !reasons.is_empty() {
            self.report.partial = Some(reasons.join("; "));
        }
        self.clean_up();
        self.report
    }

    fn check_restarts(&mut self) -> Result<(), StepError> {
        self.start_times.check_all(self.survey, self.faults.down())
    }

    fn run_parts(&mut self, earlier_costs: Option<UnitCosts>) -> Result<(), StepError> {
        self.check_restarts()?;
        if let Some(plan) = &self.survey.full_load {
            let runs = Runs {
                flags: self.flags,
                survey: self.survey,
                plan,
                directory: self.directory,
                interrupt: self.interrupt,
            };
            runs.run(&mut self.report)?;
        }
        if self.flags.checks_prediction() {
            let prediction = self.predict(earlier_costs)?;
            self.run_phases(&prediction)?;
        }
        Ok(())
    }

    fn predict(&mut self, earlier_costs: Option<UnitCosts>) -> Result<Prediction<'a>, StepError> {
        let survey = self.survey;
        let plan = &survey.plan;
        let path = self.directory.join("unit-costs.json");
        let costs = match earlier_costs {
            Some(costs) => super::costs::copy_to(&costs, &path).map(|()| costs)?,
            None => {
                eprintln!("unit costs: about 40 short runs on temporary topics");
                super::costs::measure(self.flags, plan, &path, self.interrupt)?
            }
        };
        self.report.costs = Some(costs.clone());
        for topic in &plan.topics {
            if !survey.cluster.create_topic(
                &topic.name,
                topic.partitions,
                REPLICATION_FACTOR,
                &[],
            )? {
                return Err(StepError::TopicExists(topic.name.clone()));
            }
            self.created_topics.push(&topic.name);
        }
        let states = self.await_partitions("waiting for the new topics", is_in_sync)?;
        let replicas_of =
            |topic: Vec<PartitionState>| topic.into_iter().map(|state| state.replicas).collect();
        let prediction = Prediction {
            plan,
            costs,
            nodes: survey.brokers.keys().copied().collect(),
            replicas: states.into_iter().map(replicas_of).collect(),
        };
        let labels = plan.topics.iter().map(|topic| topic.label.clone());
        self.report.replicas = labels.zip(prediction.replicas.clone()).collect();
        if let Err(reason) = self.size(&prediction) {
            self.report
                .doubts
                .push(format!("The sizing is incomplete: {reason}"));
        }
        Ok(prediction)
    }

    fn size(&mut self, prediction: &Prediction<'_>) -> Result<(), String> {
        self.report.text = sizings::reference_lines()?;
        let measured = prediction.disk_bytes_per_s(self.survey.shares_disk);
        for (name, disk_bytes_per_s) in [
            (REFERENCE_DISK, REFERENCE_BROKER_BYTES_PER_S),
            (MEASURED_DISK, measured),
        ] {
            let sizing = sizings::at_full_scale(&prediction.costs, disk_bytes_per_s)?;
            self.report
                .sizings
                .insert(name.to_owned(), StoredSizing::of(&sizing));
        }
        Ok(())
    }

    fn run_phases(&mut self, prediction: &Prediction<'_>) -> Result<(), StepError> {
        let Survey { plan, victims, .. } = self.survey;
        let began = Instant::now();
        self.loads = Some(Loads::start(
            self.flags,
            plan,
            self.load_seconds_max(prediction),
            self.interrupt,
        ));
        let mut share = ALL_RUNNING_SHARE;
        if victims.broker.is_none() {
            share += SETTLING_SHARE + BROKER_KILLED_SHARE;
        }
        if victims.rack.is_none() {
            share += SETTLING_SHARE + RACK_KILLED_SHARE;
        }
        self.measure(Phase::AllRunning, share, prediction)?;
        if let Some(node) = victims.broker {
            let killed_at = self.kill(&[node])?;
            self.measure(Phase::BrokerKilled, BROKER_KILLED_SHARE, prediction)?;
            self.catch_up(node, killed_at, prediction)?;
        }
        if let Some(nodes) = &victims.rack {
            self.kill(nodes)?;
            self.measure(Phase::RackKilled, RACK_KILLED_SHARE, prediction)?;
        }
        self.pause(
            "finishing the load",
            plan.seconds - began.elapsed().as_secs_f64(),
        )
    }

    /// The load's time limit: `EXTENSION_MAX` times the planned duration, or less if a broker's disk would be full before then.
    fn load_seconds_max(&self, prediction: &Prediction<'_>) -> f64 {
        let Survey {
            plan,
            brokers,
            shares_disk,
            ..
        } = self.survey;
        let loads = prediction.loads(&[], &prediction.leaders(&[]));
        let until_full_s = loads.iter().map(|(node, load)| {
            let bytes_per_s = if *shares_disk {
                plan.disk_bytes_per_s()
            } else {
                DISK_BYTES_PER_BYTE * load.storage
            };
            brokers[node].machine.disk_available_bytes as f64 / bytes_per_s
        });
        until_full_s.fold(EXTENSION_MAX * plan.seconds, f64::min)
    }

    /// Kills the brokers and waits until they have left the ISRs. Returns the time at which the kill command finished.
    fn kill(&mut self, nodes: &[i32]) -> Result<Instant, StepError> {
        self.check_restarts()?;
        self.start_times.expect_restart(nodes);
        eprintln!("killing brokers {nodes:?}");
        self.faults.kill(nodes)?;
        let killed_at = Instant::now();
        self.await_partitions(
            "waiting for the killed brokers to leave the ISRs",
            |state| state.leader >= 0 && !state.isr.iter().any(|node| nodes.contains(node)),
        )?;
        Ok(killed_at)
    }

    fn measure(
        &mut self,
        phase: Phase,
        share: f64,
        prediction: &Prediction<'_>,
    ) -> Result<(), StepError> {
        let (planned_s, down) = (self.survey.plan.seconds, self.faults.down().to_vec());
        let what = format!("measuring: {}", phase.title().to_lowercase());
        eprintln!("{what}, for {:.0} s", share * planned_s);
        self.pause(&what, (SETTLING_SHARE * planned_s).max(SETTLING_S_MIN))?;
        let states = self.await_partitions(&what, |state| state.leader >= 0)?;
        let leaders_of =
            |topic: &Vec<PartitionState>| topic.iter().map(|state| state.leader).collect();
        let leaders: Leaders = states.iter().map(leaders_of).collect();
        if leaders != prediction.leaders(&down) {
            self.report.doubts.push(format!(
                "{}: other leaders were elected than predicted, so the predicted rates use the elected ones.",
                phase.title()
            ));
        }
        let (before, began) = (Meter::read(self.survey, &down)?, Instant::now());
        self.pause(&what, share * planned_s)?;
        let mut measured = Meter::read(self.survey, &down)?.since(&before)?;
        let seconds = began.elapsed().as_secs_f64();
        for state in self.await_partitions(&what, |_| true)?.iter().flatten() {
            for (node, load) in &mut measured {
                load.leaders += u32::from(*node == state.leader);
                load.followers += u32::from(*node != state.leader && state.isr.contains(node));
            }
        }
        let predicted = prediction.loads(&down, &leaders);
        self.report.windows.insert(
            phase,
            Window {
                down,
                seconds,
                predicted,
                measured,
            },
        );
        Ok(())
    }

    fn catch_up(
        &mut self,
        node: i32,
        killed_at: Instant,
        prediction: &Prediction<'_>,
    ) -> Result<(), StepError> {
        let survey = self.survey;
        eprintln!("broker {node} restarts and catches up");
        let storage_bytes_per_s = prediction.loads(&[], &prediction.leaders(&[]))[&node].storage;
        let (bytes, began) = (
            killed_at.elapsed().as_secs_f64() * storage_bytes_per_s,
            Instant::now(),
        );
        self.faults.restart()?;
        // Measure the catch-up rate from the broker's disk write counter, which restarts at 0. Ignore samples of `bytes` (the amount that the
        // broker missed) or more, because by then it has caught up.
        let (mut first, mut last, mut first_start_s) = (None, None, None);
        self.poll(&format!("waiting for broker {node} to catch up"), || {
            let metrics = survey.brokers[&node].page.scrape(&security()).ok();
            first_start_s = first_start_s.or(metrics.and_then(|metrics| metrics.start_s));
            let written = metrics.and_then(|metrics| metrics.disk_written_bytes);
            if let Some(written) =
                written.filter(|written| *written > 0 && (*written as f64) < bytes)
            {
                last = Some((Instant::now(), written));
                first = first.or(last);
            }
            self.states()?
                .iter()
                .flatten()
                .all(is_in_sync)
                .then_some(())
        })?;
        if first_start_s.is_some() {
            self.start_times.check(node, first_start_s)?;
        }
        let measured = first.zip(last).and_then(|((from, before), (to, after))| {
            (to - from >= CATCH_UP_MEASURED_MIN)
                .then(|| after.saturating_sub(before) as f64 / (to - from).as_secs_f64())
        });
        let shards = survey.brokers[&node].machine.shards;
        self.report.rebuild = Some(CatchUp {
            bytes,
            spare_disk: prediction.spare_disk_bytes_per_s(node, survey.shares_disk),
            predicted: prediction.catch_up_bytes_per_s(node, shards, survey.shares_disk),
            measured,
            in_sync_after_s: began.elapsed().as_secs_f64(),
        });
        self.restore_leaders()
    }

    fn restore_leaders(&self) -> Result<(), StepError> {
        let Survey { cluster, plan, .. } = self.survey;
        eprintln!("electing the preferred leaders");
        let is_restored =
            |state: &PartitionState| state.leader == state.replicas[0] && is_in_sync(state);
        let mut last_error = None;
        let restored = self.poll("electing the preferred leaders", || {
            let mut is_done = true;
            for (topic, states) in plan.topics.iter().zip(self.states()?) {
                if !states.iter().all(is_restored) {
                    last_error = cluster
                        .elect_preferred_leaders(&topic.name, topic.partitions)
                        .err();
                    is_done = false;
                }
            }
            is_done.then_some(())
        });
        restored.map_err(|error| last_error.map_or(error, StepError::Client))
    }

    fn audit(&mut self) -> Result<(), StepError> {
        let Some(loads) = self.loads.take() else {
            return Ok(());
        };
        eprintln!("reading every record back");
        let mut outcome = Ok(());
        for (topic, run) in loads.end() {
            let failed = |reason| {
                Err(StepError::Load {
                    topic: topic.clone(),
                    reason,
                })
            };
            let of_topic = match run {
                Ok(run) => {
                    self.report
                        .loads
                        .extend(TopicLoad::of(&run).map(|load| (topic.clone(), load)));
                    if self.report.workers.is_empty() {
                        self.report.workers.clone_from(&run.provenance.workers);
                    }
                    let written = write_json(&run, &self.directory.join(format!("{topic}.json")));
                    run.failure.map_or(written.map_err(StepError::from), failed)
                }
                Err(reason) => failed(reason),
            };
            outcome = outcome.and(of_topic);
        }
        outcome
    }

    /// Deletes the topics and restarts the killed brokers, even after Ctrl-C. Topics are deleted first, so that brokers need not catch up on them.
    fn clean_up(&mut self) {
        let cluster = &self.survey.cluster;
        self.created_topics
            .retain(|topic| cluster.delete_topic(topic).is_err());
        let down = self.faults.down().to_vec();
        if !down.is_empty() {
            eprintln!("restarting brokers {down:?}");
            match self.faults.restart() {
                Ok(()) if self.await_brokers(&down) => {}
                Ok(()) => self.report.failures.push(format!(
                    "Brokers {down:?} did not rejoin the cluster after their restart."
                )),
                Err(error) => self
                    .report
                    .failures
                    .push(format!("Brokers may still be down: {error}.")),
            }
        }
        for topic in &self.created_topics {
            if let Err(error) = cluster.delete_topic(topic)
                && !matches!(cluster.partition_states(topic), Ok(None))
            {
                self.report
                    .failures
                    .push(format!("Topic {topic} could not be deleted: {error}."));
            }
        }
    }

    fn await_brokers(&self, nodes: &[i32]) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            let active = self.survey.cluster.brokers().unwrap_or_default();
            if nodes
                .iter()
                .all(|node| active.iter().any(|(id, _)| id == node))
            {
                return true;
            }
            sleep(POLL_INTERVAL);
        }
        false
    }

    /// Fetches the state of all partitions. None while no broker answers, or while a topic lacks some of its partitions.
    fn states(&self) -> Option<States> {
        let Survey { cluster, plan, .. } = self.survey;
        let states = plan.topics.iter().map(|topic| {
            let states = cluster.partition_states(&topic.name).ok()??;
            (states.len() == topic.partitions as usize).then_some(states)
        });
        states.collect()
    }

    fn await_partitions(
        &self,
        what: &str,
        holds: impl Fn(&PartitionState) -> bool,
    ) -> Result<States, StepError> {
        self.poll(what, || {
            self.states()
                .filter(|states| states.iter().flatten().all(&holds))
        })
    }

    fn pause(&self, what: &str, seconds: f64) -> Result<(), StepError> {
        let began = Instant::now();
        self.poll(what, || {
            (began.elapsed().as_secs_f64() >= seconds).then_some(())
        })
    }

    fn poll<T>(&self, what: &str, mut result: impl FnMut() -> Option<T>) -> Result<T, StepError> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match &self.loads {
                _ if self.interrupt.is_asked() => return Err(StepError::Interrupted),
                Some(loads) if loads.has_one_ended() => {
                    return Err(StepError::LoadEnded(what.to_owned()));
                }
                None if Instant::now() > deadline => {
                    return Err(StepError::TimedOut(what.to_owned()));
                }
                _ => {}
            }
            if let Some(result) = result() {
                return Ok(result);
            }
            sleep(POLL_INTERVAL);
        }
    }
}

fn is_in_sync(state: &PartitionState) -> bool {
    state.leader >= 0 && state.isr.len() == usize::from(REPLICATION_FACTOR)
}
