//! The instructions for a thread group: the producer and consumer threads that one process runs for one load step.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::Topic;
use crate::kafka::compression::Compression;
use crate::load::consumer::group::MemberPlan;
use crate::load::consumer::{PassesPlan, ReadPlan, ScanPlan};
use crate::load::keys::KeyPlan;
use crate::load::payload::{PayloadFile, PayloadPool};
use crate::load::producer::Window;
use crate::load::producer::batch::ProducerIdentity;
use crate::load::producer::frame::Acks;
use crate::load::producer::pattern::Pattern;
use crate::load::producer::retry::RetryPolicy;
use crate::load::producer::transactions::TransactionPlan;
use crate::load::record::{ProducerNumber, RunId};
use crate::load::schedule::Schedule;
use crate::load::size_mix::SizeMix;

/// The producers and consumers that one process runs in a load step, with their settings. All times count from the load's start, which is
/// set once every process has connected to the brokers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoadOrder {
    pub run: RunId,
    pub topics: Vec<Topic>,
    pub producers: Vec<ProducerOrder>,
    /// Consumers with a fixed assignment.
    pub consumers: Vec<ReadPlan>,
    /// Consumers that are members of consumer groups.
    pub members: Vec<MemberPlan>,
    /// Consumers that read the log repeatedly until the producers finish.
    pub replays: Vec<PassesPlan>,
    pub scan: ScanPlan,
    pub window: Window,
    /// Whether the consumers are paused for a while to build up lag. If so, the measured window ends a fixed time after they have caught up,
    /// and the end in `window` is only an upper bound.
    pub has_backlog: bool,
    /// The time until which the producers wait for outstanding responses after their schedules have ended.
    pub drain_until_ns: u64,
    /// One entry for each class of the workload, or a single entry.
    pub settings: Vec<ProducerSettings>,
}

/// What the producers of one class have in common.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProducerSettings {
    pub client_id: ClientId,
    pub acks: Acks,
    pub retry: RetryPolicy,
    pub transactions: Option<TransactionPlan>,
    pub linger: Duration,
    /// The limit of requests in flight from one producer to one broker.
    pub in_flight_max: usize,
    /// The size of a record's value. With a `size_mix`, this is the mean size.
    pub message_bytes: usize,
    pub size_mix: Option<SizeMix>,
    pub batch_bytes_max: usize,
    pub request_bytes_max: usize,
    pub keys: KeyPlan,
    pub payloads: PayloadPool,
    pub compression: Compression,
    pub pattern: Option<Pattern>,
    /// One producer's rate in a workload with classes. A closed loop keeps these in proportion.
    pub class_records_per_s: Option<f64>,
    /// How many times each record is consumed.
    pub readings: u32,
}

impl LoadOrder {
    /// Splits this load into one `LoadOrder` per load generator process, and distributes the producers and consumers round-robin over them.
    pub fn deal(self, thread_group_count: usize) -> Vec<Self> {
        fn part<T: Clone>(all: &[T], thread_group: usize, thread_group_count: usize) -> Vec<T> {
            all.iter()
                .skip(thread_group)
                .step_by(thread_group_count)
                .cloned()
                .collect()
        }
        let mut orders: Vec<Self> = (0..thread_group_count)
            .map(|thread_group| Self {
                producers: part(&self.producers, thread_group, thread_group_count),
                consumers: part(&self.consumers, thread_group, thread_group_count),
                members: part(&self.members, thread_group, thread_group_count),
                replays: part(&self.replays, thread_group, thread_group_count),
                scan: ScanPlan {
                    topics: self.scan.topics.clone(),
                    readers: part(&self.scan.readers, thread_group, thread_group_count),
                },
                ..self.clone()
            })
            .collect();
        // Each process starts in another part of a payload file. Only the first ones have
        // producers.
        let sending_count = thread_group_count.min(self.producers.len());
        for (thread_group, order) in orders.iter_mut().take(sending_count).enumerate() {
            for file in order.payload_files() {
                file.start_at(thread_group as f64 / sending_count as f64);
            }
        }
        orders
    }

    /// The payload file of each class. All have the same bytes, because a run has one file.
    pub fn payload_files(&mut self) -> impl Iterator<Item = &mut PayloadFile> {
        let pools = self.settings.iter_mut();
        pools.filter_map(|settings| match &mut settings.payloads {
            PayloadPool::File(file) => Some(file),
            PayloadPool::Random { .. } | PayloadPool::Text(_) => None,
        })
    }
}

/// The settings that differ between producers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProducerOrder {
    pub number: ProducerNumber,
    pub identity: ProducerIdentity,
    /// The index into `LoadOrder::topics`.
    pub topic: usize,
    /// The index into `LoadOrder::settings`.
    pub class: usize,
    pub schedule: Schedule,
}
