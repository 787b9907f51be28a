//! The defaults for client properties that neither a flag nor the driver file sets.

use std::time::Duration;

use crate::load::producer::frame::Acks;
use crate::load::producer::retry::{REQUEST_TIMEOUT_DEFAULT, Retries};

pub(super) struct ClientDefaults {
    pub acks: Acks,
    /// The default of `enable.idempotence`. It applies only if `acks`, `retries` and the in-flight limit allow idempotence.
    pub idempotence: bool,
    pub retries: Retries,
    pub request_timeout: Option<Duration>,
    /// None uses the workload's batch size.
    pub batch_bytes: Option<u64>,
    pub request_bytes: u64,
    pub fetch_bytes: u64,
    /// None uses `fetch_bytes`.
    pub partition_fetch_bytes: Option<u64>,
    pub fetch_wait_ms: u64,
    pub rebalance_timeout: Duration,
}

impl ClientDefaults {
    /// The defaults without a driver file. Changing them would make new runs incomparable with the published results.
    pub const OWN: Self = Self {
        acks: Acks::Leader,
        idempotence: false,
        retries: Retries::LeaderChanges,
        request_timeout: None,
        batch_bytes: None,
        request_bytes: 1_000_000,
        fetch_bytes: 16 * 1024 * 1024,
        partition_fetch_bytes: None,
        fetch_wait_ms: 100,
        rebalance_timeout: Duration::from_secs(60),
    };

    /// The defaults with a driver file: those of Kafka's Java client 4, because driver files are written for that client.
    pub const JAVA: Self = Self {
        acks: Acks::All,
        idempotence: true,
        retries: Retries::Retriable,
        request_timeout: Some(REQUEST_TIMEOUT_DEFAULT),
        batch_bytes: Some(16_384),
        request_bytes: 1024 * 1024,
        fetch_bytes: 50 * 1024 * 1024,
        partition_fetch_bytes: Some(1024 * 1024),
        fetch_wait_ms: 500,
        rebalance_timeout: Duration::from_secs(300),
    };
}
