//! Measures the cost of idle partitions, and their memory after the first write.

use std::time::Duration;

use corelog_report::model::unit_costs::{IdleWindow, Measurement, PartitionCosts};

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::measurement::{self, Measures, Shape, run_arguments};
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::output::plural::counted;
use crate::setup::run_flags::RunArgs;

/// The wait between creating the partitions and measuring them, so that the broker finishes the creation first.
const SETTLE: Duration = Duration::from_secs(2);

/// The batch size of the run that writes to the idle partitions. It is small, so that every partition gets a batch within a second or two.
const BATCH_BYTES: u64 = 16_384;

pub struct Partitions<'a> {
    pub flags: &'a UnitCostsArgs,
    pub interrupt: &'a Interrupt,
}

impl Partitions<'_> {
    /// Creates partitions, measures them idle, writes to them, and deletes them even after an error.
    pub fn measure(&self) -> Result<(PartitionCosts, Measurement), UnitCostsError> {
        let topic = format!("corelog-perf-idle-{:08x}", rand::random::<u32>());
        let written = Shape {
            name: format!(
                "writing to {}",
                counted(self.flags.idle_partitions, "partition")
            ),
            // The rate does not matter, as long as every partition gets a write.
            rate_bytes_per_s: None,
            duration: self.flags.duration,
            batch_bytes: BATCH_BYTES,
            has_consumer: false,
            partitions: self.flags.idle_partitions,
            topic: Some(topic.clone()),
            reads_back: false,
            replication_factor: 1,
            measures: Measures::Cpu,
        };
        let arguments = run_arguments(self.flags, &written)?;
        let before = self.window("idle broker", &arguments, self.flags.duration)?;
        let cluster = Cluster::connect(&self.flags.bootstrap)?;
        cluster.create_topic(&topic, self.flags.idle_partitions, 1, &[])?;
        let measured = self.with_topic(&cluster, &topic, &arguments, &written);
        let deleted = cluster.delete_topic(&topic);
        let (idle, measurement) = measured?;
        deleted?;
        let count = self.flags.idle_partitions;
        let each =
            |rss_bytes: u64| rss_bytes.saturating_sub(before.broker_rss_bytes) / u64::from(count);
        let costs = PartitionCosts {
            count,
            before,
            idle,
            written_rss_bytes: measurement.broker_rss_bytes,
            idle_memory_bytes: each(idle.broker_rss_bytes),
            written_memory_bytes: each(measurement.broker_rss_bytes),
        };
        Ok((costs, measurement))
    }

    fn with_topic(
        &self,
        cluster: &Cluster,
        topic: &str,
        arguments: &RunArgs,
        written: &Shape,
    ) -> Result<(IdleWindow, Measurement), UnitCostsError> {
        cluster.await_topic(topic, written.partitions)?;
        self.window(
            "waiting for the new partitions to settle",
            arguments,
            SETTLE,
        )?;
        let name = counted(written.partitions, "idle partition");
        let idle = self.window(&name, arguments, self.flags.duration)?;
        let (measurement, _) = measurement::run(self.flags, written, self.interrupt)?;
        Ok((idle, measurement))
    }

    fn window(
        &self,
        name: &str,
        arguments: &RunArgs,
        length: Duration,
    ) -> Result<IdleWindow, UnitCostsError> {
        eprintln!("{name}");
        let (seconds, cpu) = run::idle(arguments, &self.flags.bootstrap, length, self.interrupt)?;
        if self.interrupt.is_asked() {
            return Err(UnitCostsError::Interrupted);
        }
        let used = cpu.broker.ok_or(UnitCostsError::NoCpu)?;
        Ok(IdleWindow {
            seconds,
            broker_cpu_s: used.cpu_s,
            broker_cores: used.cpu_s / seconds,
            broker_rss_bytes: used.rss_bytes.ok_or(UnitCostsError::NoCpu)?,
        })
    }
}
