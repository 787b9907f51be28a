//! Each broker's load, measured: CPU, disk and network from its admin endpoint, and log sizes from DescribeLogDirs.

use std::collections::BTreeMap;
use std::time::Instant;

use corelog_report::model::reproduce::{BrokerLoad, BrokerLoads};

use super::error::StepError;
use super::survey::Survey;
use crate::kafka::client::connection::security;
use crate::kafka::client::placement::replica_bytes;
use crate::probe::broker_metrics::MetricsSnapshot;

/// The counters of the running brokers, by node id.
pub struct Meter(BTreeMap<i32, Reading>);

/// One broker's counters. The metrics and the log size have separate timestamps, because reading all brokers takes a while.
struct Reading {
    metrics: MetricsSnapshot,
    metrics_at: Instant,
    log_bytes: u64,
    log_bytes_at: Instant,
}

impl Meter {
    pub fn read(survey: &Survey, down: &[i32]) -> Result<Self, StepError> {
        let topics = survey
            .plan
            .topics
            .each_ref()
            .map(|topic| (topic.name.as_str(), topic.partitions));
        let mut readings = BTreeMap::new();
        for (node, broker) in survey
            .brokers
            .iter()
            .filter(|(node, _)| !down.contains(node))
        {
            let reading = Reading {
                metrics: broker.page.scrape(&security())?,
                metrics_at: Instant::now(),
                log_bytes: replica_bytes(&broker.address, &topics)?,
                log_bytes_at: Instant::now(),
            };
            readings.insert(*node, reading);
        }
        Ok(Self(readings))
    }

    /// Each broker's rates since `earlier`, which must cover the same brokers. The `leaders` and `followers` counts are left at 0.
    pub fn since(&self, earlier: &Self) -> Result<BrokerLoads, StepError> {
        let load = |(node, now): (&i32, &Reading)| {
            let before = &earlier.0[node];
            if now.metrics.start_s != before.metrics.start_s {
                return Err(StepError::Restarted(*node));
            }
            Ok((*node, now.since(before)))
        };
        self.0.iter().map(load).collect()
    }
}

impl Reading {
    fn since(&self, before: &Self) -> BrokerLoad {
        let seconds = (self.metrics_at - before.metrics_at).as_secs_f64();
        // Treat a missing counter as 0, because the broker exports no series until the counter's first event.
        let rate = |counter: fn(&MetricsSnapshot) -> Option<u64>| {
            let [now, before] =
                [self, before].map(|reading| counter(&reading.metrics).unwrap_or(0));
            now.saturating_sub(before) as f64 / seconds
        };
        let replication_in = rate(|metrics| metrics.replication_received_bytes);
        let replication_out = rate(|metrics| metrics.replication_sent_bytes);
        BrokerLoad {
            leaders: 0,
            followers: 0,
            taken_in: rate(|metrics| metrics.produce_received_bytes),
            disk_writes: rate(|metrics| metrics.disk_written_bytes),
            network_in: rate(|metrics| metrics.network_received_bytes) + replication_in,
            network_out: rate(|metrics| metrics.network_sent_bytes) + replication_out,
            replication_in,
            replication_out,
            storage: self.log_bytes.saturating_sub(before.log_bytes) as f64
                / (self.log_bytes_at - before.log_bytes_at).as_secs_f64(),
            cpu: (self.metrics.cpu_s - before.metrics.cpu_s) / seconds,
        }
    }
}
