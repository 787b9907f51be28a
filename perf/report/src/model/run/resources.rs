//! What brokers, clients and machine used during a step or a read.

use corelog_perf_engine::probe::cpu::{CpuUse, InterfaceBytes, MachineShare};
use serde::{Deserialize, Serialize};

/// The CPU use during a step or read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CpuReport {
    /// The payload that was transferred. The CPU times are divided by it to get the per-GB values.
    pub payload_gb: f64,
    /// None unless every broker has a local process or a metrics page.
    pub broker_cpu_s_per_gb: Option<f64>,
    /// With workers, this covers all workers together.
    pub client_cpu_s_per_gb: Option<f64>,
    /// The sum over all brokers. None if any broker could not be measured.
    pub broker: Option<CpuUse>,
    pub brokers: Vec<BrokerUse>,
    /// None with workers, which each report their own use.
    pub client: Option<CpuUse>,
    pub machine: MachineShare,
}

/// One broker's resource use.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerUse {
    /// Where the measurement came from: the broker's process, or the URL of its metrics endpoint.
    pub source: String,
    /// Whether this entry counts in the brokers' total. False for the metrics endpoint of a broker whose process is also measured.
    pub in_sum: bool,
    /// The reason why `used` is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_measured: Option<String>,
    /// Whether that reason is that the broker stopped or restarted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    #[serde(flatten)]
    pub used: Option<CpuUse>,
}

/// Bytes that the load moved.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkReport {
    /// The bytes on this program's sockets to brokers, without TCP and IP headers.
    pub client_sent_bytes: u64,
    pub client_received_bytes: u64,
    /// All traffic on the bootstrap connection's network interface in the same period.
    pub interface: Option<InterfaceBytes>,
    /// The share of the seconds in which sent bytes waited for the network. Sampled only while this
    /// process's producers send as fast as they can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_share: Option<f64>,
}

impl CpuReport {
    /// The use of each measured broker, without duplicates. The oldest reports have only the sum,
    /// which is returned instead.
    pub fn measured_brokers(&self) -> Vec<&CpuUse> {
        if self.brokers.is_empty() {
            return self.broker.iter().collect();
        }
        let counted = self.brokers.iter().filter(|broker| broker.in_sum);
        counted.flat_map(|broker| &broker.used).collect()
    }

    /// How many brokers had a process or a metrics endpoint, if that is only a part of the cluster.
    pub fn part_of(&self, broker_count: usize) -> Option<usize> {
        let count = self.brokers.iter().filter(|broker| broker.in_sum).count();
        (1..broker_count).contains(&count).then_some(count)
    }

    /// Removes the brokers' total unless it covers the whole cluster: the payload is that of all.
    pub fn drop_partial_total(&mut self, broker_count: usize) {
        if self.part_of(broker_count).is_some() {
            (self.broker, self.broker_cpu_s_per_gb) = (None, None);
        }
    }
}
