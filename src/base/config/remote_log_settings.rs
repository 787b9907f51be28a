//! The broker configs that tune uploads, downloads and the local retention of tiered topics.

use std::time::Duration;

use super::check::parse_double;
use super::error::ConfigError;
use super::setting::Setting;
use super::values::Values;

const LONG_MAX: &str = "9223372036854775807";

pub(super) const REMOTE_LOG_SETTINGS: &[Setting] = &[
    Setting::long("log.local.retention.bytes", "-2")
        .at_least(-2)
        .bytes()
        .online()
        .doc("Default of the topic config local.retention.bytes."),
    Setting::long("log.local.retention.ms", "-2")
        .at_least(-2)
        .ms()
        .online()
        .doc("Default of the topic config local.retention.ms."),
    Setting::long("log.remote.copy.lag.bytes", "-1")
        .at_least(-1)
        .bytes()
        .online()
        .doc("Default of the topic config remote.copy.lag.bytes."),
    Setting::long("log.remote.copy.lag.ms", "0")
        .at_least(-1)
        .ms()
        .online()
        .doc("Default of the topic config remote.copy.lag.ms."),
    Setting::int("remote.fetch.max.wait.ms", "500")
        .at_least(1)
        .ms()
        .online()
        .doc(
            "How long a fetch that has no records to return waits for a download from the remote \
             store, even if its own maximum wait is shorter.",
        ),
    Setting::long("remote.list.offsets.request.timeout.ms", "30000")
        .low()
        .at_least(1)
        .ms()
        .online()
        .doc(
            "How long a lookup by timestamp waits for the remote store, unless the ListOffsets \
             request has its own timeout.",
        ),
    Setting::long("remote.log.manager.copy.max.bytes.per.second", LONG_MAX)
        .at_least(1)
        .online()
        .doc("Maximum rate at which the broker uploads segments to the remote store."),
    Setting::long("remote.log.manager.fetch.max.bytes.per.second", LONG_MAX)
        .at_least(1)
        .online()
        .doc("Maximum rate at which the broker downloads records from the remote store."),
    Setting::long("remote.log.manager.task.interval.ms", "1000")
        .low()
        .at_least(1)
        .ms()
        .doc(
            "Interval at which tiered partitions are checked for segments to upload, evict or \
             delete. Kafka's default is 30000.",
        ),
    Setting::long("remote.log.manager.task.retry.backoff.max.ms", "5000")
        .low()
        .at_least(1)
        .ms()
        .doc("Longest wait before a failed upload or deletion is retried. Kafka's default is 30000."),
    Setting::long("remote.log.manager.task.retry.backoff.ms", "500")
        .low()
        .at_least(1)
        .ms()
        .doc("Wait before a failed upload or deletion is retried. It doubles with each further failure."),
    Setting::long("remote.log.sweep.interval.ms", "21600000")
        .low()
        .at_least(1)
        .ms()
        .doc(
            "Interval at which a leader lists its partition's objects and deletes those that no \
             manifest refers to. The first sweep follows within a minute of an election. Kafka has \
             no such config.",
        ),
];

/// Rate limits on uploads to and reads from the remote store, in bytes per second for all shards together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RemoteRates {
    pub upload: f64,
    pub fetch: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RemoteLogConfig {
    /// `remote.log.storage.system.enable`
    pub is_system_enabled: bool,
    pub fetch_max_wait_ms: u64,
    pub list_offsets_timeout_ms: u64,
    pub rates: RemoteRates,
    pub task_interval: Duration,
    pub retry_backoff: Duration,
    pub retry_backoff_max: Duration,
    pub sweep_interval: Duration,
}

impl RemoteLogConfig {
    pub(super) fn read(values: &Values<'_>) -> Result<Self, ConfigError> {
        let duration = |name| values.number(name).map(Duration::from_millis);
        let rate = |name| values.parsed(name, parse_double);
        let mut enabled = values.layers.explicit("remote.log.storage.system.enable");
        Ok(Self {
            is_system_enabled: enabled.any(|(_, value)| value.trim().eq_ignore_ascii_case("true")),
            fetch_max_wait_ms: values.number("remote.fetch.max.wait.ms")?,
            list_offsets_timeout_ms: values.number("remote.list.offsets.request.timeout.ms")?,
            rates: RemoteRates {
                upload: rate("remote.log.manager.copy.max.bytes.per.second")?,
                fetch: rate("remote.log.manager.fetch.max.bytes.per.second")?,
            },
            task_interval: duration("remote.log.manager.task.interval.ms")?,
            retry_backoff: duration("remote.log.manager.task.retry.backoff.ms")?,
            retry_backoff_max: duration("remote.log.manager.task.retry.backoff.max.ms")?,
            sweep_interval: duration("remote.log.sweep.interval.ms")?,
        })
    }
}
