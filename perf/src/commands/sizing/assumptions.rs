//! The inputs that no flag gives, each with another value that is just as ordinary.

use std::time::Duration;

use corelog_sizing::defaults::BATCH_BYTES;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::groups::Groups;
use corelog_sizing::notation::{bytes, bytes_per_s, count, seconds};
use corelog_sizing::source::Source;

use super::disk_amount::DiskAmount;
use super::flags::SizeArgs;
use super::load_flags::Keys;
use crate::input::quantity::Bytes;
use crate::output::plural::counted;

pub struct Alternative {
    /// What the plan assumes.
    pub assumed: String,
    /// The other value, as on a command line.
    pub flag: String,
    pub arguments: SizeArgs,
}

struct Alternatives<'a> {
    given: &'a SizeArgs,
    all: Vec<Alternative>,
}

pub fn alternatives(given: &SizeArgs, estimate: &Estimate) -> Vec<Alternative> {
    let mut alternatives = Alternatives {
        given,
        all: Vec::new(),
    };
    alternatives.of_producers(estimate);
    alternatives.of_topics(estimate);
    alternatives.of_broker(estimate);
    alternatives.all
}

/// A benchmark's load is an assumption too: it need not be the user's.
fn is_assumed(source: &Source) -> bool {
    matches!(source, Source::Default | Source::Report(_))
}

impl Alternatives<'_> {
    fn add(&mut self, assumed: &str, flag: &str, change: impl Fn(&mut SizeArgs)) {
        let mut arguments = self.given.clone();
        change(&mut arguments);
        self.all.push(Alternative {
            assumed: assumed.to_owned(),
            flag: flag.to_owned(),
            arguments,
        });
    }

    fn of_producers(&mut self, estimate: &Estimate) {
        let demand = &estimate.demand;
        if let Some(batch) = demand
            .batch_bytes
            .as_ref()
            .filter(|batch| is_assumed(&batch.source))
        {
            let assumed = format!("batches of {}", bytes(batch.value as f64));
            let smaller = if batch.value > BATCH_BYTES {
                ("16KiB", BATCH_BYTES)
            } else {
                ("1KiB", 1_024)
            };
            for (text, size) in [smaller, ("1MB", 1_000_000)] {
                self.add(&assumed, &format!("--batch-bytes {text}"), |flags| {
                    flags.demand.batch_bytes = Some(Bytes(size))
                });
            }
        } else if self.given.demand.request_size.is_none() {
            let assumed = format!("requests of {}", bytes(demand.request_bytes.value as f64));
            self.add(&assumed, "--request-size 1MB", |flags| {
                flags.demand.request_size = Some(Bytes(1_000_000))
            });
        } else if demand.batch_bytes.is_none()
            && self.given.demand.keys.is_none()
            && demand.stored_batch_bytes() > BATCH_BYTES
        {
            self.add("one batch per request", "--batch-bytes 16KiB", |flags| {
                flags.demand.batch_bytes = Some(Bytes(BATCH_BYTES))
            });
        }
        let given = &self.given.demand;
        if given.partitions.is_some()
            && given.keys.is_none()
            && demand
                .batch_bytes
                .as_ref()
                .is_some_and(|batch| batch.source == Source::Default)
        {
            self.add("no keys", "--keys uniform", |flags| {
                flags.demand.keys = Some(Keys::Uniform)
            });
        }
        if is_assumed(&demand.peak_factor.source) {
            self.add("no peak", "--peak-factor 2", |flags| {
                flags.demand.peak_factor = Some(2.0)
            });
        }
        if is_assumed(&demand.message_bytes.source) {
            let assumed = format!("messages of {}", bytes(demand.message_bytes.value as f64));
            self.add(&assumed, "--message-size 100B", |flags| {
                flags.demand.message_size = Some(Bytes(100))
            });
        }
        if is_assumed(&demand.compression_ratio.source) {
            let (assumed, ratio) = if demand.compression_ratio.value > 1.0 {
                ("compression", 1.0)
            } else {
                ("no compression", 4.0)
            };
            self.add(assumed, &format!("--compression-ratio {ratio}"), |flags| {
                flags.demand.compression_ratio = Some(ratio)
            });
        }
        if demand.commit_interval_ms.is_none() && demand.topics.is_none() {
            self.add("no transactions", "--transaction-interval 100ms", |flags| {
                flags.demand.transaction_interval = Some(Duration::from_millis(100))
            });
        }
    }

    fn of_topics(&mut self, estimate: &Estimate) {
        let demand = &estimate.demand;
        if is_assumed(&demand.retention_s.source) && demand.topics.is_none() {
            let assumed = format!("retention of {}", seconds(demand.retention_s.value as f64));
            for days in [3, 14] {
                self.add(&assumed, &format!("--retention {days}d"), |flags| {
                    flags.demand.retention = Some(Duration::from_secs(days * 86_400))
                });
            }
        }
        if !demand.has_fixed_partitions() {
            self.add("few partitions", "--partitions 2000", |flags| {
                flags.demand.partitions = Some(2_000)
            });
        }
        // A capture misses consumers that never commit.
        if demand.reader_groups.source != Source::Flag {
            let more = Groups::whole(demand.reader_groups.value.count().round() as u64 + 2);
            self.add(
                &counted(demand.reader_groups.value, "reader"),
                &format!("--readers {more}"),
                |flags| flags.demand.readers = Some(more),
            );
        }
        if is_assumed(&demand.cold_reader_groups.source) {
            self.add("no reads from disk", "--cold-readers 1", |flags| {
                flags.demand.cold_readers = Some(Groups::ONE)
            });
        }
        if is_assumed(&demand.replication_factor.source) {
            let assumed = counted(demand.replication_factor.value, "replica");
            self.add(&assumed, "--replication-factor 2", |flags| {
                flags.demand.replication_factor = Some(2)
            });
        }
        if is_assumed(&demand.racks.source) {
            self.add(&counted(demand.racks.value, "rack"), "--racks 1", |flags| {
                flags.demand.racks = Some(1)
            });
        }
    }

    fn of_broker(&mut self, estimate: &Estimate) {
        let broker = &estimate.broker;
        let of_all_disks = |total| Some(DiskAmount { disks: None, total });
        if broker.disk_bytes_per_s.source == Source::Default {
            let assumed = format!(
                "disks of {}",
                bytes_per_s(broker.disk_bytes_per_s.value as f64)
            );
            self.add(&assumed, "--disk-rate 250MB/s", |flags| {
                flags.broker.disk_rate = of_all_disks(250_000_000)
            });
        }
        if broker.disk_iops.is_none() {
            self.add("unlimited IOPS", "--disk-iops 3000", |flags| {
                flags.broker.disk_iops = of_all_disks(3_000)
            });
        }
        if broker.nic_bytes_per_s.source == Source::Default {
            let assumed = format!(
                "a network of {}",
                bytes_per_s(broker.nic_bytes_per_s.value as f64)
            );
            self.add(&assumed, "--nic 500MB/s", |flags| {
                flags.broker.nic = Some(500_000_000)
            });
        }
        if broker.cores.source == Source::Default {
            self.add(&counted(broker.cores.value, "core"), "--cores 4", |flags| {
                flags.broker.cores = Some(4)
            });
        }
        if broker.memory_bytes.source == Source::Default {
            let assumed = format!("{} of memory", bytes(broker.memory_bytes.value as f64));
            self.add(&assumed, "--memory 16GB", |flags| {
                flags.broker.memory = Some(Bytes(16_000_000_000))
            });
        }
        if broker.partitions_max.source == Source::Default {
            let assumed = format!("{} replicas per broker", count(broker.partitions_max.value));
            self.add(&assumed, "--partitions-per-broker 8000", |flags| {
                flags.broker.partitions_per_broker = Some(8_000)
            });
        }
        if broker.cost.lead_ns_per_gb.source == Source::Default
            && broker.cost.request_ns.source == Source::Default
        {
            self.add("CPU costs of a busy broker", "--c-request 100us", |flags| {
                flags.broker.c_request = Some(100_000)
            });
        }
    }
}
