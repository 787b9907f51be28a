//! What sizing takes from a report's provenance: which broker was measured, and on which machine.

use corelog_perf_engine::probe::broker_metrics::BrokerMachine;
use corelog_sizing::demand::WritePath;
use corelog_sizing::fan_out;

use crate::model::run::{BrokerProcess, Provenance};

/// DescribeConfigs returns this config only from a Corelog broker.
const CORELOG_CONFIG: &str = "admin.listener";

/// A broker's machine. An amount of 0 is unknown.
#[derive(Clone, Copy)]
pub struct Hardware {
    pub cores: u64,
    pub memory_bytes: u64,
    pub disk_bytes: Option<u64>,
}

impl Provenance {
    pub fn uses_tls(&self) -> bool {
        let protocol = self.broker.security_protocol.as_deref();
        protocol.is_some_and(|name| name.ends_with("SSL"))
    }

    pub fn is_other_product(&self) -> bool {
        let settings = self.broker.settings.as_ref();
        settings
            .is_some_and(|settings| !settings.is_empty() && !settings.contains_key(CORELOG_CONFIG))
    }

    /// Whether the broker used an ack buffer (a page-cache file that holds acknowledged log bytes until they are written to their segment).
    /// None for a release without that feature, or if the report lacks the broker's configs.
    pub fn has_ack_buffer(&self) -> Option<bool> {
        let size = self.broker.settings.as_ref()?.get("log.ack.buffer.bytes")?;
        Some(size.as_deref() != Some("0"))
    }

    /// The total size of one broker's ack buffers (page-cache files for unwritten log bytes). Each shard has one.
    pub fn ack_buffers_bytes(&self) -> Option<f64> {
        Some(
            self.broker.setting("log.ack.buffer.bytes")? as f64
                * self.broker.setting("shard.count")? as f64,
        )
    }

    pub fn shard_count(&self) -> Option<u64> {
        let of_machine = || Some(fan_out::shard_count(self.broker_machine()?.cores));
        let count = self.broker.setting("shard.count").or_else(of_machine);
        count.filter(|count| *count > 0)
    }

    /// Where the broker first put batches that need no sync: in the ack buffer (a page-cache file) or in the journal (its write-ahead log).
    /// None unless the report has a Corelog broker's configs.
    pub fn write_path(&self) -> Option<WritePath> {
        self.broker.settings.as_ref()?.get(CORELOG_CONFIG)?;
        Some(match self.has_ack_buffer() {
            Some(true) => WritePath::AckBuffer,
            _ => WritePath::Journal,
        })
    }

    pub fn broker_count(&self) -> u64 {
        self.broker.brokers.len().max(1) as u64
    }

    /// Whether several brokers ran on the load generator's machine.
    pub fn has_shared_machine(&self) -> bool {
        self.broker.processes.len() > 1
    }

    /// The smallest of the brokers' machines. None for remote brokers that did not describe theirs.
    pub fn broker_machine(&self) -> Option<Hardware> {
        let broker = &self.broker;
        let least = |amount: fn(&BrokerMachine) -> u64| broker.machines.iter().map(amount).min();
        if !broker.machines.is_empty() || broker.is_remote {
            return Some(Hardware {
                cores: least(|machine| machine.cores as u64)?,
                memory_bytes: least(|machine| machine.memory_bytes)?,
                disk_bytes: least(|machine| machine.disk_bytes),
            });
        }
        let allowed = broker.process.as_ref().and_then(BrokerProcess::core_count);
        Some(Hardware {
            cores: allowed.map_or(self.machine.cores as u64, u64::from),
            memory_bytes: self.machine.memory_bytes,
            disk_bytes: None,
        })
    }
}
