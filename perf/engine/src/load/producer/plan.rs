//! A producer's plan and its result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::{BatchTemplate, ProducerIdentity};
use super::encoder::BatchEncoder;
use super::frame::Acks;
use super::ledger::Ledger;
use super::lockstep::Lockstep;
use super::mixed_batch::MixedBatches;
use super::pattern::Pattern;
use super::retry::RetryPolicy;
use super::span::ValueSizes;
use super::transactions::{TransactionPlan, TransactionResult};
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::Topic;
use crate::kafka::compression::Compression;
use crate::load::keys::Keys;
use crate::load::payload::PayloadPool;
use crate::load::record::{ProducerNumber, RunId};
use crate::load::schedule::Schedule;
use crate::load::size_mix::SizeMix;
use crate::probe::histogram::LatencyHistogram;

/// The measured time range of a load step. The time before it is the warm-up.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Window {
    pub start_ns: u64,
    pub end_ns: u64,
}

impl Window {
    /// Returns the window delayed by `by_ns`.
    pub fn later_by(self, by_ns: u64) -> Self {
        Self {
            start_ns: self.start_ns + by_ns,
            end_ns: self.end_ns + by_ns,
        }
    }

    pub fn contains(&self, at_ns: u64) -> bool {
        (self.start_ns..self.end_ns).contains(&at_ns)
    }
}

/// What one producer sends, when, and with which configs. Times count from the load's start until `Producer::begin_at` makes them absolute.
#[derive(Clone)]
pub struct ProducerPlan {
    pub run: RunId,
    pub number: ProducerNumber,
    pub identity: ProducerIdentity,
    pub topic: Arc<Topic>,
    pub schedule: Schedule,
    pub window: Window,
    /// The time until which the producer waits for outstanding responses after its schedule has ended.
    pub drain_until_ns: u64,
    pub client_id: ClientId,
    pub acks: Acks,
    pub retry: RetryPolicy,
    pub transactions: Option<TransactionPlan>,
    pub linger: Duration,
    /// The limit of requests in flight to one broker.
    pub in_flight_max: usize,
    /// The size of a record's value. With a `size_mix`, this is the mean size.
    pub message_bytes: usize,
    pub size_mix: Option<SizeMix>,
    pub batch_bytes_max: usize,
    pub request_bytes_max: usize,
    /// None: records have no keys, and full batches go to the partitions round-robin.
    pub keys: Option<Arc<Keys>>,
    pub payloads: PayloadPool,
    pub compression: Compression,
    /// Decides batches and partitions, instead of `linger` and the keys. It needs a `size_mix`.
    pub pattern: Option<Pattern>,
    /// Set in a closed loop with classes.
    pub lockstep: Option<Lockstep>,
    /// How many times each record is consumed.
    pub readings: u32,
}

impl ProducerPlan {
    pub(super) fn encoder(&self) -> BatchEncoder {
        let (run, number, identity) = (self.run, self.number, self.identity);
        let (batch_bytes, codec) = (self.batch_bytes_max, self.compression);
        let (message_bytes, payloads) = (self.message_bytes, &self.payloads);
        let template_of = |plain_bytes| {
            let keys = self.keys.clone();
            BatchTemplate::new(
                run,
                number,
                identity,
                message_bytes,
                plain_bytes,
                keys,
                payloads,
            )
        };
        match (&self.size_mix, payloads) {
            (Some(mix), _) => {
                let keys = self.keys.clone();
                let batches = MixedBatches::new(run, number, identity, mix, keys, payloads);
                BatchEncoder::of_mixed_sizes(batches, batch_bytes, codec)
            }
            (None, PayloadPool::File(file)) => {
                BatchEncoder::of_file(template_of, file, batch_bytes, codec)
            }
            (None, _) => BatchEncoder::new(template_of, batch_bytes, codec),
        }
    }

    pub(super) fn value_sizes(&self) -> ValueSizes {
        match &self.size_mix {
            Some(mix) => ValueSizes::Mixed(mix.of_producer(self.number)),
            None => ValueSizes::One(self.message_bytes as u64),
        }
    }
}

/// One producer's measurements.
pub struct ProducerResult {
    pub ledger: Ledger,
    /// The time from the intended send to the ack, for records scheduled within the measured window. For a record that was never acked, it is
    /// the wait until the end of the load step, which understates the latency.
    pub latency: LatencyHistogram,
    /// How late the load generator itself was, per request: the time from when a request was due and could be sent until the send began.
    pub lag: LatencyHistogram,
    /// The time from the scheduled send to the actual send, per record: `lag` plus the time that the in-flight limit blocked the request.
    pub send_delay: LatencyHistogram,
    /// Failed records, by error name.
    pub errors: BTreeMap<String, u64>,
    /// Retried records, by cause.
    pub resent: BTreeMap<String, u64>,
    /// Records that were due but never sent, because the broker did not keep up.
    pub unsent_records: u64,
    pub transactions: TransactionResult,
}
