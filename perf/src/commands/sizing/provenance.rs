//! A report's provenance as sizing reads it: which broker was measured, and on which machine.

use std::collections::BTreeMap;

use corelog_sizing::demand::WritePath;
use corelog_sizing::fan_out;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// DescribeConfigs returns this config only from a Corelog broker.
const CORELOG_CONFIG: &str = "admin.listener";

#[derive(Deserialize)]
pub struct Provenance {
    /// The machine that ran `corelog-perf`, which need not be the broker's.
    machine: Machine,
    broker: Option<Broker>,
}

/// An amount of 0 is unknown.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub struct Machine {
    pub cores: u64,
    pub memory_bytes: u64,
    pub disk_bytes: Option<u64>,
}

#[derive(Deserialize)]
struct Broker {
    #[serde(default)]
    brokers: Vec<IgnoredAny>,
    security_protocol: Option<String>,
    /// Absent in older reports.
    is_remote: Option<bool>,
    /// Only in reports that have no `settings` to tell from.
    is_other_product: Option<bool>,
    /// The brokers' machines, as their admin endpoints describe them.
    #[serde(default)]
    machines: Vec<Machine>,
    process: Option<Process>,
    #[serde(default)]
    processes: Vec<IgnoredAny>,
    settings: Option<BTreeMap<String, Value>>,
}

#[derive(Deserialize)]
struct Process {
    /// The CPUs that it may run on, such as `0-3,8`.
    cores: Option<String>,
}

impl Provenance {
    pub fn uses_tls(&self) -> bool {
        let protocol = self
            .broker
            .as_ref()
            .and_then(|broker| broker.security_protocol.as_deref());
        protocol.is_some_and(|name| name.ends_with("SSL"))
    }

    pub fn is_remote(&self) -> bool {
        self.broker.as_ref().is_some_and(|broker| {
            let has_no_process = broker.process.is_none() && broker.processes.is_empty();
            broker.is_remote.unwrap_or(has_no_process)
        })
    }

    pub fn is_other_product(&self) -> bool {
        if let Some(known) = self
            .broker
            .as_ref()
            .and_then(|broker| broker.is_other_product)
        {
            return known;
        }
        let settings = self
            .broker
            .as_ref()
            .and_then(|broker| broker.settings.as_ref());
        settings
            .is_some_and(|settings| !settings.is_empty() && !settings.contains_key(CORELOG_CONFIG))
    }

    /// Whether the broker used an ack buffer (a page-cache file that holds acknowledged log bytes until they are written to their segment).
    /// None for a release without that feature, or if the report lacks the broker's configs.
    pub fn has_ack_buffer(&self) -> Option<bool> {
        let size = self
            .broker
            .as_ref()?
            .settings
            .as_ref()?
            .get("log.ack.buffer.bytes")?;
        Some(size != "0")
    }

    /// The total size of one broker's ack buffers (page-cache files for unwritten log bytes). Each shard has one.
    pub fn ack_buffers_bytes(&self) -> Option<f64> {
        Some(self.number("log.ack.buffer.bytes")? as f64 * self.number("shard.count")? as f64)
    }

    pub fn shard_count(&self) -> Option<u64> {
        let of_machine = || Some(fan_out::shard_count(self.broker_machine()?.cores));
        let count = self.number("shard.count").or_else(of_machine);
        count.filter(|count| *count > 0)
    }

    fn number(&self, config: &str) -> Option<u64> {
        let settings = self.broker.as_ref()?.settings.as_ref()?;
        settings.get(config)?.as_str()?.parse().ok()
    }

    /// Where the broker first put batches that need no sync: in the ack buffer (a page-cache file) or in the journal (its write-ahead log).
    /// None unless the report has a Corelog broker's configs.
    pub fn write_path(&self) -> Option<WritePath> {
        self.broker
            .as_ref()?
            .settings
            .as_ref()?
            .get(CORELOG_CONFIG)?;
        Some(match self.has_ack_buffer() {
            Some(true) => WritePath::AckBuffer,
            _ => WritePath::Journal,
        })
    }

    pub fn broker_count(&self) -> u64 {
        self.broker
            .as_ref()
            .map_or(1, |broker| broker.brokers.len().max(1)) as u64
    }

    /// Whether several brokers ran on the load generator's machine.
    pub fn has_shared_machine(&self) -> bool {
        self.broker
            .as_ref()
            .is_some_and(|broker| broker.processes.len() > 1)
    }

    /// The smallest of the brokers' machines. None for remote brokers that did not describe theirs.
    pub fn broker_machine(&self) -> Option<Machine> {
        let Some(broker) = &self.broker else {
            return Some(self.machine);
        };
        let described = broker.machines.iter().copied().reduce(|a, b| Machine {
            cores: a.cores.min(b.cores),
            memory_bytes: a.memory_bytes.min(b.memory_bytes),
            disk_bytes: a.disk_bytes.min(b.disk_bytes),
        });
        if described.is_some() || self.is_remote() {
            return described;
        }
        let allowed = broker
            .process
            .as_ref()
            .and_then(|process| process.cores.as_deref());
        Some(Machine {
            cores: allowed.and_then(core_count).unwrap_or(self.machine.cores),
            ..self.machine
        })
    }
}

fn core_count(list: &str) -> Option<u64> {
    let of_range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        Some(u64::from(last.checked_sub(first)?) + 1)
    };
    list.trim().split(',').map(of_range).sum()
}
