//! The load that keeps running while `reproduce` kills and restarts brokers: one `corelog-perf run` for each topic, each on its own thread.

use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};

use corelog_report::model::reproduce::{
    BATCH_BYTES, MESSAGE_BYTES, Plan, REPLICATION_FACTOR, TopicPlan,
};
use corelog_report::model::run::Report;

use super::flags::ReproduceArgs;
use crate::commands::run::run_unwritten;
use crate::input::interrupt::Interrupt;
use crate::setup::run_flags::{Embedding, RunArgs};

type Outcome = Result<Report, String>;

#[derive(Default)]
pub struct Loads {
    embedding: Embedding,
    runs: Vec<(String, JoinHandle<Outcome>)>,
}

impl Loads {
    /// Starts one load per topic. The loads run until `end` is called, or for at most `seconds_max`.
    pub fn start(
        flags: &ReproduceArgs,
        plan: &Plan,
        seconds_max: f64,
        interrupt: &Interrupt,
    ) -> Self {
        let embedding = Embedding {
            is_quiet: true,
            // Do not measure the broker processes here: they serve all three runs, so one run cannot relate their resource use to its own bytes.
            ignores_processes: true,
            worker_group: Some(rand::random()),
            ..Embedding::default()
        };
        let start = |topic: &TopicPlan| {
            let arguments = arguments(flags, topic, seconds_max);
            let (embedding, interrupt) = (embedding.clone(), interrupt.clone());
            let run = move || {
                let arguments = RunArgs {
                    embedding,
                    ..arguments?
                };
                let finished = run_unwritten(&arguments, &interrupt);
                Ok(finished.map_err(|error| error.to_string())?.report)
            };
            (topic.label.clone(), thread::spawn(run))
        };
        let runs = plan.topics.iter().map(start).collect();
        Self { embedding, runs }
    }

    pub fn has_one_ended(&self) -> bool {
        self.runs.iter().any(|(_, run)| run.is_finished())
    }

    /// Ends the loads and waits for their audits, which check that no acknowledged record was lost.
    pub fn end(self) -> Vec<(String, Outcome)> {
        self.embedding.ends_load.store(true, Relaxed);
        let join = |(label, run): (String, JoinHandle<Outcome>)| {
            // Turn a panic into an error instead of propagating it, because the killed brokers must still be restarted.
            (
                label,
                run.join()
                    .unwrap_or_else(|_| Err("its thread panicked".to_owned())),
            )
        };
        self.runs.into_iter().map(join).collect()
    }
}

/// Builds the `corelog-perf run` arguments for one topic. Batches linger until full, so that they have the size that the prediction assumes.
pub fn arguments(
    flags: &ReproduceArgs,
    topic: &TopicPlan,
    seconds: f64,
) -> Result<RunArgs, String> {
    let TopicPlan {
        name,
        partitions,
        bytes_per_s,
        producers,
        ..
    } = topic;
    let fixed = format!(
        "corelog-perf run --topic={name} --partitions={partitions} --replication-factor={REPLICATION_FACTOR} --acks=all --idempotence \
         --producers={producers} --consumers={} --rate={bytes_per_s:.0}B/s --message-size={MESSAGE_BYTES} --duration={seconds:.0}s \
         --warmup=0s --batch-bytes={BATCH_BYTES} --request-bytes={BATCH_BYTES} --linger-ms=10000 --read-duration=0s --baseline-seconds=0s",
        producers.min(partitions)
    );
    flags.run_arguments(fixed.split(' ').map(str::to_owned).collect())
}
