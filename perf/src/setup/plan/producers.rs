//! Turns a plan into the settings and schedules of its producers.

use std::time::Duration;

use super::LoadPlan;
use super::merge::TOPIC_MESSAGE_BYTES_DEFAULT;
use crate::input::quantity::Rate;
use crate::kafka::compression::Compression;
use crate::load::keys::KeyDistributor;
use crate::load::payload::{PayloadError, PayloadPool};
use crate::load::producer::batch::ProducerIdentity;
use crate::load::producer::file_fit::FileBatches;
use crate::load::producer::text_tuning::BatchModel;
use crate::load::record::ProducerNumber;
use crate::load::schedule::Schedule;
use crate::load::size_mix::SizeMix;
use crate::load::thread_group::{ProducerOrder, ProducerSettings};

/// The share of a topic's limit that a compressed batch aims at, because its size is an estimate.
const COMPRESSED_SHARE_OF_LIMIT: f64 = 0.9;

impl LoadPlan {
    /// Lowers each part's batch size to its topics' `max.message.bytes`, as given in `described`.
    /// The Java producer gets there by splitting rejected batches. Returns a note if any changed.
    pub fn limit_batches(&mut self, described: &[Option<usize>]) -> Option<String> {
        if !self.classes.is_empty() {
            let classes = self.classes.iter_mut().zip(described.chunks(1));
            let notes = classes.filter_map(|(class, limit)| class.limit_batches(limit));
            let note = notes.last();
            let largest = self.classes.iter().map(|class| class.batch_bytes_max).max();
            self.batch_bytes_max = self.batch_bytes_max.min(largest?);
            return note;
        }
        let mut configs = self.topic_settings.iter();
        let requested = configs.find(|(name, _)| name == "max.message.bytes");
        let limit_bytes = described[0]
            .or_else(|| requested?.1.parse().ok())
            .unwrap_or(TOPIC_MESSAGE_BYTES_DEFAULT as usize);
        let asked_bytes = self.batch_bytes_max;
        if asked_bytes <= limit_bytes || self.only_reads() {
            return None;
        }
        self.batch_bytes_max = match self.compression {
            Compression::None => limit_bytes,
            _ => (limit_bytes as f64 * COMPRESSED_SHARE_OF_LIMIT) as usize,
        };
        Some(format!(
            "note: batch.size is {asked_bytes}, but the topic's max.message.bytes is {limit_bytes}, so batches hold at most {} bytes",
            self.batch_bytes_max
        ))
    }

    /// One pool for each part.
    pub fn open_all_payloads(&self) -> Result<Vec<PayloadPool>, PayloadError> {
        self.parts().iter().map(Self::open_payloads).collect()
    }

    /// Reads or generates the payloads of this part.
    pub fn open_payloads(&self) -> Result<PayloadPool, PayloadError> {
        let mut pool = PayloadPool::open(&self.payload, self.largest_message_bytes(), &|ratio| {
            let full_count = self.batch_bytes_max as f64 * ratio / self.mean_message_bytes();
            let model = BatchModel {
                sizes: &self
                    .size_mix
                    .clone()
                    .unwrap_or(SizeMix::of_one(self.message_bytes)),
                keys: self.keys,
                records_per_batch: self
                    .pattern
                    .as_ref()
                    .map_or(full_count, |pattern| pattern.records_per_batch),
                codec: self.compression,
            };
            model.tuned(ratio)
        })?;
        if let PayloadPool::File(file) = &mut pool {
            self.file_batches().fit(file);
        }
        Ok(pool)
    }

    pub(super) fn file_batches(&self) -> FileBatches {
        FileBatches {
            batch_bytes: self.batch_bytes_max,
            codec: self.compression,
            mean_message_bytes: self.mean_message_bytes(),
            has_mixed_sizes: self.size_mix.is_some(),
            has_keys: self.keys.distributor != KeyDistributor::NoKey,
        }
    }

    /// None in a closed loop.
    fn records_per_s(&self, rate: Rate) -> Option<f64> {
        match rate {
            Rate::Max => None,
            Rate::Records(per_s) => Some(per_s),
            Rate::Bytes(bytes) => Some(bytes as f64 / self.mean_message_bytes()),
            Rate::PercentOfMax(_) => unreachable!("a share of the max has become a rate"),
        }
    }

    /// The settings of each part, given its payloads.
    pub fn producer_settings(&self, payloads: &[PayloadPool], rate: Rate) -> Vec<ProducerSettings> {
        let of_part = |(part, payloads): (&Self, &PayloadPool)| {
            let (mut pattern, mut transactions) = (part.pattern.clone(), part.transactions);
            let producer_records_per_s =
                part.class_records_per_s / f64::from(part.topics * part.producers);
            // Applications commit by time, so a higher rate makes transactions larger.
            if let Some(records) = pattern
                .as_mut()
                .and_then(|pattern| pattern.records_per_transaction.as_mut())
                && let Some(transactions) = &mut transactions
            {
                if let Some(records_per_s) = self.records_per_s(rate) {
                    *records *= (records_per_s / self.class_records_per_s).max(1.0);
                } else {
                    *records = f64::MAX;
                    transactions.duration_max = Some(Duration::from_secs_f64(part.pending_s()));
                }
            }
            ProducerSettings {
                client_id: part.client_id,
                acks: part.acks,
                retry: part.retry,
                transactions,
                linger: part.linger,
                in_flight_max: part.in_flight_max,
                message_bytes: part.message_bytes,
                size_mix: part.size_mix.clone(),
                batch_bytes_max: part.batch_bytes_max,
                request_bytes_max: part.request_bytes_max,
                keys: part.keys,
                payloads: payloads.clone(),
                compression: part.compression,
                pattern,
                class_records_per_s: Some(producer_records_per_s).filter(|rate| *rate > 0.0),
                readings: part.readings(),
            }
        };
        self.parts().iter().zip(payloads).map(of_part).collect()
    }

    /// `multiple` times the plan's producers, numbered from 0 and without producer ids. Those of a
    /// part share its rate equally, and their send times are staggered.
    pub fn producer_orders(&self, rate: Rate, multiple: u32, end_ns: u64) -> Vec<ProducerOrder> {
        let (mut orders, mut first_topic) = (Vec::new(), 0);
        for (class, part) in self.parts().iter().enumerate() {
            let share = if self.classes.is_empty() {
                1.0
            } else {
                part.class_records_per_s / self.class_records_per_s
            };
            let (per_topic, count) = (
                part.producers * multiple,
                part.topics * part.producers * multiple,
            );
            let burst = part
                .pattern
                .as_ref()
                .map_or(1.0, |pattern| pattern.records_per_burst());
            for index in 0..count {
                let place = f64::from(index) + class as f64 / self.parts().len() as f64;
                let paced = |all_per_s: f64| Schedule::Paced {
                    start_ns: ((place * burst * 1e9 / (all_per_s * share)) as u64).min(end_ns),
                    end_ns,
                    records_per_second: all_per_s * share / f64::from(count),
                };
                orders.push(ProducerOrder {
                    number: ProducerNumber(orders.len() as u32),
                    identity: ProducerIdentity::NONE,
                    topic: (first_topic + index / per_topic) as usize,
                    class,
                    schedule: self
                        .records_per_s(rate)
                        .map_or(Schedule::Closed { end_ns }, paced),
                });
            }
            first_topic += part.topics;
        }
        orders
    }
}
