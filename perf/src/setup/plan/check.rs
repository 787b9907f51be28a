//! Validates a merged plan, whichever flag or file its values came from.

use std::net::SocketAddr;
use std::time::Duration;

use corelog_report::model::run::Hold;

use super::{LoadPlan, PlanError};
use crate::input::quantity::Rate;
use crate::load::producer::frame::Acks;
use crate::load::producer::retry::Retries;
use crate::load::record::STAMP_BYTES;

/// Kafka remembers the last five batches of an idempotent producer, which limits its requests in flight.
pub const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;
/// The highest accepted `--zipf-exponent`. With a larger one, nearly every record would have the same key.
pub const ZIPF_EXPONENT_MAX: f64 = 10.0;
const PARTITIONS_MAX: u64 = 100_000;
pub const CLIENTS_MAX: u64 = 1_000;
/// The highest accepted `linger.ms`. A longer one would make the load meaningless.
const LINGER_MAX: Duration = Duration::from_secs(3600);

impl LoadPlan {
    pub(super) fn check(&self) -> Result<(), PlanError> {
        self.check_settings()?;
        let hold = self.offer.search().map(|search| search.hold);
        if matches!(hold, Some(Hold::EndToEndLatency(_))) && self.total(Self::readings) == 0 {
            return Err(PlanError::HoldWithoutConsumers);
        }
        self.check_workers()
    }

    /// The checks that each class must pass alone too.
    pub(super) fn check_settings(&self) -> Result<(), PlanError> {
        let readers = self.total(|part| part.subscriptions.saturating_mul(part.consumers));
        within(
            "partitions",
            self.total(|part| part.partitions),
            PARTITIONS_MAX,
        )?;
        within("producers", self.total(|part| part.producers), CLIENTS_MAX)?;
        within("consumers", readers, CLIENTS_MAX)?;
        let replayers = self.replay.map_or(0, |replay| replay.consumers);
        within("replay consumers", self.total(|_| replayers), CLIENTS_MAX)?;
        if self.backlog.is_some() && readers == 0 {
            return Err(PlanError::BacklogWithoutConsumers);
        }
        if self.backlog.is_some() && self.offer.search().is_some() {
            return Err(PlanError::BacklogWithSearch);
        }
        if self.only_reads() && self.replay.is_none() {
            return Err(PlanError::ReadsWithoutConsumers);
        }
        within(
            "linger.ms",
            self.linger.as_millis().try_into().unwrap_or(u64::MAX),
            LINGER_MAX.as_millis() as u64,
        )?;
        let not_zero = [
            ("duration", self.duration.is_zero()),
            ("topics", self.topics == 0),
            ("partitions", self.partitions == 0),
            ("in-flight", self.in_flight_max == 0),
            ("replication factor", self.replication == 0),
            ("fetch size", self.fetch.response_bytes_max == 0),
            ("partition fetch size", self.fetch.partition_bytes_max == 0),
        ];
        if let Some((name, _)) = not_zero.into_iter().find(|(_, zero)| *zero) {
            return Err(PlanError::Zero { name });
        }
        if self.message_bytes < STAMP_BYTES {
            return Err(PlanError::MessageTooSmall {
                got: self.message_bytes as u64,
            });
        }
        if self.transactions.is_some() && !self.idempotence && self.classes.is_empty() {
            return Err(PlanError::TransactionsNeedIdempotence);
        }
        if self.idempotence && self.acks != Acks::All {
            return Err(PlanError::IdempotenceNeedsAcksAll);
        }
        if self.idempotence && self.in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX {
            return Err(PlanError::IdempotenceInFlight {
                got: self.in_flight_max,
            });
        }
        if self.idempotence && self.retry.retries == Retries::Never {
            return Err(PlanError::IdempotenceNeedsRetries);
        }
        let mut max_known = false;
        for rate in self.offer.rates() {
            match rate {
                Rate::Max => max_known = true,
                Rate::PercentOfMax(percent) if !max_known => {
                    return Err(PlanError::PercentWithoutMax { percent: *percent });
                }
                _ => {}
            }
        }
        match self.bootstrap.split(',').find(|text| !is_address(text)) {
            Some(text) => Err(PlanError::Bootstrap(text.trim().to_owned())),
            None => Ok(()),
        }
    }

    fn check_workers(&self) -> Result<(), PlanError> {
        let workers = &self.workers;
        if let Some(text) = workers.iter().find(|text| !is_address(text)) {
            return Err(PlanError::Worker(text.clone()));
        }
        let twice = |(place, worker): &(usize, &String)| workers[..*place].contains(worker);
        if let Some((_, worker)) = workers.iter().enumerate().find(twice) {
            return Err(PlanError::WorkerTwice(worker.clone()));
        }
        let producers = self.total(|part| part.producers);
        if workers.len() as u64 > producers {
            return Err(PlanError::MoreWorkersThanProducers {
                workers: workers.len(),
                producers,
            });
        }
        Ok(())
    }
}

/// Whether `text` is one HOST:PORT.
fn is_address(text: &str) -> bool {
    let text = text.trim();
    let host_and_port = text
        .rsplit_once(':')
        .map(|(host, port)| (host, port.parse::<u16>()));
    match host_and_port {
        Some((host, Ok(_))) if !host.is_empty() => true,
        _ => text.parse::<SocketAddr>().is_ok(),
    }
}

/// Checks `got` against `max`. The error names the setting.
pub fn within(name: &'static str, got: u64, max: u64) -> Result<u64, PlanError> {
    if got > max {
        return Err(PlanError::TooLarge { name, got, max });
    }
    Ok(got)
}
