//! The broker configs for transactions.

use std::time::Duration;

use super::broker::BrokerConfig;
use super::check::Check;
use super::error::ConfigError;
use super::replication::usual_factor;
use super::setting::Setting;
use super::values::Values;
use crate::model::limits::{MEMBERS_MAX, PARTITIONS_PER_CLUSTER_MAX, PARTITIONS_PER_TOPIC_MAX};

pub(super) const FLUSH_ENABLE: &str = "transaction.flush.enable";

const DEFER_RATE: &str = "transaction.flush.defer.bytes.per.second";

/// `transaction.flush.defer.bytes.per.second`. `None` for -1.
pub fn transaction_defer_bytes_per_s(config: &BrokerConfig) -> Option<u64> {
    Values::new(config.layers())
        .number::<i64>(DEFER_RATE)
        .ok()?
        .try_into()
        .ok()
}

pub(super) const TRANSACTION_SETTINGS: &[Setting] = &[
    Setting::int(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "10000",
    )
    .low()
    .at_least(1)
    .ms()
    .doc("Interval at which transactions that have exceeded their timeout are aborted."),
    Setting::long(DEFER_RATE, "32768").at_least(-1).doc(
        "From this rate of transactional batches on, a replicated partition syncs them at the \
         commit and not one by one, so they are written once. The first transaction of a producer \
         is always synced. If all replicas lose power within 2 s of a deferred batch, its \
         transaction may have to abort. -1 syncs each batch at any rate.",
    ),
    Setting::boolean(FLUSH_ENABLE, "true").doc(
        "Whether a transaction's batches, markers and records in __transaction_state are synced. \
         If false, a power loss can split a transaction or leave it open, as in Kafka.",
    ),
    Setting::int("transaction.max.open.per.coordinator", "10000")
        .low()
        .at_least(1)
        .doc(
            "Maximum number of open transactions for each partition of __transaction_state. A \
             further transaction gets POLICY_VIOLATION. Kafka has no such limit.",
        ),
    Setting::int("transaction.max.partitions", "10000")
        .low()
        .check(Check::Between(1, PARTITIONS_PER_CLUSTER_MAX as i64))
        .doc(
            "Maximum number of partitions in one transaction. A further partition gets \
             POLICY_VIOLATION. Kafka has no such limit.",
        ),
    Setting::int("transaction.max.timeout.ms", "900000")
        .high()
        .at_least(1)
        .ms()
        .doc(
            "Largest transaction.timeout.ms that a producer may ask for. An open transaction \
             holds up read_committed consumers for up to its timeout.",
        ),
    Setting::int(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "3600000",
    )
    .low()
    .at_least(1)
    .ms()
    .doc("Interval at which transactional ids are checked for expiry."),
    Setting::int("transaction.state.log.min.isr", "")
        .unset()
        .high()
        .at_least(1)
        .doc(
            "The min.insync.replicas with which __transaction_state is created. If unset, the \
             topic has the broker's min.insync.replicas. Kafka's default is 2.",
        ),
    Setting::int("transaction.state.log.num.partitions", "50")
        .high()
        .check(Check::Between(1, PARTITIONS_PER_TOPIC_MAX as i64))
        .doc(
            "Number of partitions with which __transaction_state is created. It cannot change \
             later, because it determines each transactional id's partition.",
        ),
    Setting::int("transaction.state.log.replication.factor", "")
        .unset()
        .high()
        .check(Check::Between(1, MEMBERS_MAX as i64))
        .doc(
            "Minimum replication factor of __transaction_state. If unset, the replication factor \
             grows to 3 as brokers register. Kafka's default is 3.",
        ),
    Setting::int("transaction.state.log.segment.bytes", "104857600")
        .high()
        .at_least(1024 * 1024)
        .bytes()
        .doc("The segment.bytes with which __transaction_state is created."),
    Setting::int("transaction.version", "2")
        .low()
        .check(Check::Between(0, 2))
        .doc(
            "The level of the feature transaction.version that this broker reports to clients. \
             Below 2, clients use the protocol from before KIP-890. The broker accepts both \
             protocols at every level. Set the same value on all brokers.",
        ),
    Setting::int("transactional.id.expiration.ms", "604800000")
        .high()
        .at_least(1)
        .ms()
        .doc(
            "Time after its last transaction at which a transactional id is forgotten. An id \
             with an open transaction never expires. If the memory for ids is full, an id may \
             expire once it has been idle for its transaction timeout.",
        ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    pub timeout_ms_max: i32,
    pub timeout_check_interval: Duration,
    pub id_expiration_ms: i64,
    pub expiry_check_interval: Duration,
    pub open_max: usize,
    pub partitions_max: usize,
    pub state_partition_count: i32,
    pub state_segment_bytes: u64,
    pub state_min_in_sync_count: Option<usize>,
    pub state_replication_factor: Option<i16>,
    /// The level of the feature `transaction.version`.
    pub version: i16,
}

impl TransactionConfig {
    pub(super) fn read(values: &Values<'_>) -> Result<Self, ConfigError> {
        let duration = |name| values.number(name).map(Duration::from_millis);
        Ok(Self {
            timeout_ms_max: values.number("transaction.max.timeout.ms")?,
            timeout_check_interval: duration(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            )?,
            id_expiration_ms: values.number("transactional.id.expiration.ms")?,
            expiry_check_interval: duration(
                "transaction.remove.expired.transaction.cleanup.interval.ms",
            )?,
            open_max: values.number("transaction.max.open.per.coordinator")?,
            partitions_max: values.number("transaction.max.partitions")?,
            state_partition_count: values.number("transaction.state.log.num.partitions")?,
            state_segment_bytes: values.number("transaction.state.log.segment.bytes")?,
            state_min_in_sync_count: values.optional_number("transaction.state.log.min.isr")?,
            state_replication_factor: values
                .optional_number("transaction.state.log.replication.factor")?,
            version: values.number("transaction.version")?,
        })
    }

    /// The replication factor of `__transaction_state` with `broker_count` registered brokers.
    pub fn state_factor(&self, broker_count: usize) -> i16 {
        self.state_replication_factor
            .unwrap_or(usual_factor(broker_count))
    }
}
