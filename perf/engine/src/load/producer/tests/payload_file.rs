//! The batches that producers build from a payload file.

use std::collections::BTreeSet;
use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::super::accumulator::KeyedRecord;
use super::super::encoder::BatchEncoder;
use super::super::file_fit::FileBatches;
use super::super::span::BatchSpan;
use super::{ProducerPlan, plan};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::compression::Compression;
use crate::load::keys::{KeyDistributor, Keys};
use crate::load::payload::{PayloadFile, PayloadPool};
use crate::load::record::{STAMP_BYTES, Stamp};
use crate::load::schedule::Schedule;
use crate::load::size_mix::SizeMix;
use crate::probe::clock::Clock;

const MESSAGE_BYTES: usize = 1000;
const BATCH_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    Plain,
    Keyed,
    Mixed,
}

const LOADS: [Load; 3] = [Load::Plain, Load::Keyed, Load::Mixed];

fn noise(size_bytes: usize) -> Vec<u8> {
    let mut bytes = vec![0; size_bytes];
    SmallRng::seed_from_u64(1).fill_bytes(&mut bytes);
    bytes
}

fn plan_of(bytes: Vec<u8>, load: Load, codec: Compression) -> ProducerPlan {
    let mut file = PayloadFile::new(bytes, MESSAGE_BYTES);
    let batches = FileBatches {
        batch_bytes: BATCH_BYTES,
        codec,
        mean_message_bytes: MESSAGE_BYTES as f64,
        has_mixed_sizes: load == Load::Mixed,
        has_keys: load == Load::Keyed,
    };
    batches.fit(&mut file);
    let keys = Keys::new(KeyDistributor::Uniform, 100, 1.0).map(Arc::new);
    ProducerPlan {
        message_bytes: MESSAGE_BYTES,
        size_mix: (load == Load::Mixed).then(|| SizeMix::of_one(MESSAGE_BYTES)),
        keys: keys.filter(|_| load == Load::Keyed),
        batch_bytes_max: BATCH_BYTES,
        payloads: PayloadPool::File(file),
        compression: codec,
        ..plan("127.0.0.1:1")
    }
}

struct Sender<'a> {
    plan: &'a ProducerPlan,
    encoder: BatchEncoder,
    slot: Vec<u8>,
    sent_count: u64,
}

impl<'a> Sender<'a> {
    fn new(plan: &'a ProducerPlan) -> Self {
        Self {
            plan,
            encoder: plan.encoder(),
            slot: Vec::new(),
            sent_count: 0,
        }
    }

    /// Encodes a batch of at most `count_max` records, and verifies all its checksums. Returns its
    /// size and its fillers.
    fn send(&mut self, count_max: u32) -> (usize, Vec<Vec<u8>>) {
        let first = self.sent_count;
        let full_count = self.encoder.limit().fitting_count(first, 0, || 10_000);
        let record_count = full_count.min(count_max);
        self.sent_count += u64::from(record_count);
        let keyed = (first..self.sent_count).map(|record| KeyedRecord { record, key: 7 });
        let span = BatchSpan {
            partition: 0,
            first_sequence: first,
            record_count,
            first_record: first,
            built_ns: first * 1_000_003,
            due_ns: None,
            keyed: self.plan.keys.as_ref().map(|_| keyed.collect()),
        };
        let (schedule, clock) = (&self.plan.schedule, Clock::start());
        let size_bytes = self.encoder.encode(&mut self.slot, &span, schedule, &clock);
        let batch = whole_batches(&self.slot[..size_bytes]).next().unwrap();
        batch.check().unwrap();
        let mut fillers = Vec::new();
        let each = |_, value: &[u8]| {
            Stamp::decode_checked(value).unwrap();
            fillers.push(value[STAMP_BYTES..].to_vec());
        };
        batch.records(each).unwrap();
        (size_bytes, fillers)
    }
}

#[test]
fn the_producers_of_a_process_together_send_each_record_of_the_file_once_per_pass() {
    let bytes = noise(1500 * MESSAGE_BYTES);
    let records = bytes.chunks(MESSAGE_BYTES);
    let expected = BTreeSet::from_iter(records.map(|record| record[STAMP_BYTES..].to_vec()));
    for load in [Load::Plain, Load::Keyed] {
        for codec in [Compression::None, Compression::Lz4] {
            let plan = plan_of(bytes.clone(), load, codec);
            let mut senders = [(); 3].map(|()| Sender::new(&plan));
            let sent = (0..300).flat_map(|batch| senders[batch % 3].send(5).1);
            assert!(
                sent.collect::<BTreeSet<_>>() == expected,
                "{load:?} {codec:?}"
            );
        }
    }
}

#[test]
fn records_of_mixed_sizes_send_every_byte_of_the_file() {
    let bytes = noise(100 * (MESSAGE_BYTES - STAMP_BYTES));
    let plan = plan_of(bytes.clone(), Load::Mixed, Compression::None);
    let mut sender = Sender::new(&plan);
    let sent = Vec::from_iter((0..40).flat_map(|_| sender.send(5).1));
    assert!(sent.concat() == bytes.repeat(2));
}

#[test]
fn at_the_maximum_rate_the_whole_file_comes_first_and_reused_records_stay_valid() {
    for load in [Load::Plain, Load::Keyed] {
        let plan = ProducerPlan {
            schedule: Schedule::Closed { end_ns: 0 },
            ..plan_of(noise(100 * MESSAGE_BYTES), load, Compression::None)
        };
        let mut sender = Sender::new(&plan);
        let first = BTreeSet::from_iter((0..20).flat_map(|_| sender.send(5).1));
        let later = BTreeSet::from_iter((0..1000).flat_map(|batch| sender.send(3 + batch % 9).1));
        assert!(first.len() == 100 && later == first, "{load:?}");
    }
}

#[test]
fn the_ratio_is_that_of_the_whole_file_and_no_batch_exceeds_batch_size() {
    let bytes = [vec![0; 1_500_000], noise(500_000)].concat();
    for load in LOADS {
        let plan = plan_of(bytes.clone(), load, Compression::Zstd);
        let mut sender = Sender::new(&plan);
        let mut wire_bytes = 0;
        while sender.sent_count < 6000 {
            let (size_bytes, _) = sender.send(u32::MAX);
            assert!(size_bytes <= BATCH_BYTES + 100, "{load:?}: {size_bytes}");
            wire_bytes += size_bytes;
        }
        let ratio = (sender.sent_count as usize * MESSAGE_BYTES) as f64 / wire_bytes as f64;
        assert!((3.5..4.2).contains(&ratio), "{load:?}: {ratio}");
    }
}

#[test]
fn batches_of_a_compressible_file_grow_towards_batch_size() {
    let bytes = Vec::from_iter(noise(300_000).into_iter().map(|byte| byte % 4));
    for load in LOADS {
        let plan = plan_of(bytes.clone(), load, Compression::Zstd);
        let mut sender = Sender::new(&plan);
        let sizes = Vec::from_iter((0..200).map(|_| sender.send(u32::MAX).0));
        let full = BATCH_BYTES * 3 / 4..=BATCH_BYTES;
        assert!(full.contains(&sizes[199]), "{load:?}: {sizes:?}");
    }
}

#[test]
fn a_small_file_repeats_within_a_batch_only_without_compression_or_if_it_is_one_message() {
    let count = |records: usize, load, codec| {
        let plan = plan_of(noise(records * MESSAGE_BYTES), load, codec);
        let mut sender = Sender::new(&plan);
        let counts = (0..50).map(|_| sender.send(u32::MAX).1.len());
        counts.max().unwrap()
    };
    for load in LOADS {
        assert!(
            (6..=8).contains(&count(8, load, Compression::Zstd)),
            "{load:?}"
        );
        assert!(count(8, load, Compression::None) >= 15, "{load:?}");
    }
    assert!(count(1, Load::Plain, Compression::Zstd) >= 15);
}
