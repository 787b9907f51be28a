//! Runs the checks of `fuzz/` on stable Rust, with random mutations of valid input instead of coverage-guided fuzzing.
//!
//! `CORELOG_SEED` chooses the inputs. Each parser gets a fixed number of them, or as many as fit into `CORELOG_FUZZ_SECONDS`.

#[path = "support/fuzzed.rs"]
mod fuzzed;
#[path = "support/fuzzed_journal.rs"]
mod fuzzed_journal;
#[path = "support/fuzzed_login.rs"]
mod fuzzed_login;
#[path = "support/fuzzed_peer.rs"]
mod fuzzed_peer;
#[path = "support/peer_corpus.rs"]
mod peer_corpus;
#[path = "support/request_bytes.rs"]
mod request_bytes;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use corelog_base::model::{
    FilePosition, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs, TopicId, TopicPartition,
};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{Codec, RecordBatchHeader};
use corelog_metadata::{MetadataRecord, PartitionRecord, encode_records};
use corelog_storage::checkpoint::{PartitionCheckpoint, RecoveryPoint};
use corelog_storage::index::offset_index::{OffsetIndex, OffsetIndexEntry};
use corelog_storage::index::time_index::{TimeIndex, TimeIndexEntry};
use corelog_storage::leader_epochs::LeaderEpochs;
use corelog_storage::producers::producer_snapshot;
use corelog_storage::producers::producer_state::ProducerState;
use corelog_storage::producers::stored_batches::ProducerBatch;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const INPUT_COUNT_DEFAULT: u64 = 10_000;

/// Insertions may grow an input up to this size.
const INPUT_BYTES_MAX: usize = 64 * 1024;

#[test]
fn frames() {
    let corpus = [
        &[0, 0, 0, 9, 1, 2, 3, 4, 5, 6, 7, 8, 9][..],
        b"GET / HTTP/1.1\r\n",
        &[0x16, 3, 1, 0, 200, 1],
    ];
    fuzz(
        "frames",
        |_| corpus.map(<[u8]>::to_vec).to_vec(),
        fuzzed::frame,
    );
}

#[test]
fn peer_frames() {
    fuzz("peer frames", peer_corpus::corpus, fuzzed_peer::peer_frame);
}

#[test]
fn requests() {
    let corpus = |rng: &mut StdRng| {
        let with_header =
            |(shape, version): (&corelog_base::protocol::request_shapes::RequestShape, i16)| {
                let mut frame = (shape.key as i16).to_be_bytes().to_vec();
                frame.extend(version.to_be_bytes());
                frame.extend(b"\0\0\0\x07\0\x06client");
                if version >= shape.flexible_since {
                    frame.push(0);
                }
                frame.extend(request_bytes::random_body(shape, version, rng));
                frame
            };
        request_bytes::served_requests().map(with_header).collect()
    };
    fuzz("requests", corpus, fuzzed::request);
}

#[test]
fn record_batches() {
    let batch = |codec| {
        BatchBuilder::new()
            .codec(codec)
            .producer(ProducerId(9), ProducerEpoch(0), Sequence(0))
            .record(TimestampMs(1_000), Some(b"key"), Some(&[3; 200]))
            .record_with_headers(
                TimestampMs(1_001),
                Some(b""),
                None,
                &[("header", Some(b"value")), ("", None)],
            )
            .record(TimestampMs(999), None, Some(b""))
            .build()
    };
    let choices = || [0, 1, 3, 5, 9, 11];
    let corpus: Vec<Vec<u8>> = Codec::ALL
        .iter()
        .flat_map(|&codec| choices().map(|choice| [&[choice], &batch(codec)[..]].concat()))
        // One input per codec whose records are mutated first and compressed afterwards.
        .chain((0..4).map(|codec| [&[33 | codec << 6], &batch(Codec::None)[..]].concat()))
        .collect();
    fuzz("record batches", |_| corpus.clone(), fuzzed::record_batch);
}

#[test]
fn indexes() {
    let mut offsets = OffsetIndex::new(Offset(1_000));
    let mut times = TimeIndex::new(Offset(1_000));
    for i in 1..20 {
        offsets.append(OffsetIndexEntry {
            offset: Offset(1_000 + i * 7),
            position: FilePosition(i as u64 * 4_100),
        });
        times.append_if_later(TimeIndexEntry {
            timestamp: TimestampMs(i * 1_000),
            offset: Offset(1_000 + i * 7),
        });
    }
    let corpus = [offsets.encode_from(0), times.encode_from(0)];
    fuzz("indexes", |_| corpus.to_vec(), fuzzed::offset_index);
}

#[test]
fn segment_recovery() {
    let mut offset = 0;
    let mut segment = |epochs: &[i32]| {
        let batches = epochs.iter().map(|&epoch| {
            let batch = BatchBuilder::new()
                .base_offset(Offset(offset))
                .leader_epoch(LeaderEpoch(epoch))
                .producer(ProducerId(9), ProducerEpoch(0), Sequence(offset as i32))
                .record(TimestampMs(1_000), Some(b"key"), Some(&[3; 70]))
                .record(TimestampMs(1_001), Some(b"key"), None);
            offset += 2;
            batch.build()
        });
        batches.collect::<Vec<_>>().concat()
    };
    let log = segment(&[0, 0, 3, 3, 4]);
    let behind = segment(&[4, 2]);
    let index = OffsetIndex::new(Offset(0)).encode_from(0);
    let corpus = [
        [&[0], &log[..]].concat(),
        [&[0], &log[..], &behind[..]].concat(),
        [&[0], &log[..], &[0; 300]].concat(),
        [&[0], &log[..], &log[..]].concat(),
        [&[2], &log[..], &index[..]].concat(),
    ];
    fuzz(
        "segment recovery",
        |_| corpus.to_vec(),
        fuzzed::segment_recovery,
    );
}

#[test]
fn state_files() {
    let mut epochs = LeaderEpochs::default();
    epochs.assign(LeaderEpoch(1), Offset(0));
    epochs.assign(LeaderEpoch(4), Offset(700));
    let topic = TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(5)),
        partition: PartitionIndex(0),
    };
    let recovery_point = RecoveryPoint::segment_start(Offset(100), LeaderEpoch(2));
    let checkpoint = PartitionCheckpoint {
        partition: topic,
        log_start_offset: Offset(3),
        recovery_point,
        high_watermark: recovery_point.mark(),
    };
    let mut producers = ProducerState::default();
    let batch = BatchBuilder::new()
        .producer(ProducerId(9), ProducerEpoch(0), Sequence(0))
        .record(TimestampMs(1), None, None)
        .build();
    let header = RecordBatchHeader::parse(&batch).expect("a built batch has a header");
    producers.record(
        &ProducerBatch::of(&header).expect("the batch has a producer"),
        Offset(0),
        Offset(0),
        TimestampMs(1),
        0,
    );
    let replica = PartitionRecord {
        replicas: vec![1],
        isr: vec![1],
        leader: Some(1),
        leader_epoch: 0,
        partition_epoch: 0,
    };
    let records = [
        MetadataRecord::ClusterFormed { cluster_id: 7 },
        MetadataRecord::TopicCreated {
            topic_id: 5,
            name: "topic".into(),
            partitions: vec![replica],
            settings: vec![("retention.ms".into(), "1000".into())],
        },
    ];
    let files = [
        checkpoint.encode(),
        producer_snapshot::encode(&producers, Offset(0)),
        epochs.encode().into_bytes(),
        encode_records(&records).to_vec(),
    ];
    let corpus: Vec<Vec<u8>> = files
        .iter()
        .flat_map(|file| [0, 1].map(|choice| [&[choice], &file[..]].concat()))
        .collect();
    fuzz("state files", |_| corpus.clone(), fuzzed::state_file);
}

#[test]
fn journals() {
    let parts = (0..).zip(fuzzed_journal::valid_parts());
    let corpus = |_: &mut StdRng| {
        parts
            .map(|(choice, part)| [vec![choice], part].concat())
            .collect()
    };
    fuzz("journals", corpus, fuzzed_journal::journal);
}

#[test]
fn sasl_messages() {
    let (proof, signature) = ("A".repeat(43), "A".repeat(86));
    let corpus = [
        "a\0a\0password".to_owned(),
        format!("n,a=b=2C,n=b=2C,r=nonce,x=y\nc=biws,r=nonce,p={proof}="),
        format!("n,a=a,\x01auth=Bearer eyJhbGciOiJFZERTQSJ9.e30.{signature}\x01x=y\x01\x01"),
        r#"a.Module required user_é="p\"\101" /* c */ b='c' d=e;"#.to_owned(),
        "// c\nS { A optional x=\"${y}\"; };\nT { B required; };".to_owned(),
    ];
    fuzz(
        "SASL messages",
        |_| corpus.map(String::into_bytes).to_vec(),
        fuzzed_login::sasl_message,
    );
}

#[test]
fn certificates() {
    // An Ed25519 key in PKCS#8. With a fixed key the signature is fixed too, so a seed repeats its inputs.
    let header = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let key = rcgen::KeyPair::try_from([&header[..], &[7; 32]].concat()).unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let subject = &mut params.distinguished_name;
    subject.push(rcgen::DnType::OrganizationName, " é,\0+ ");
    subject.push(rcgen::DnType::CustomDnType(vec![1, 2, 3]), "other");
    let certificate = params.self_signed(&key).unwrap().der().to_vec();
    fuzz(
        "certificates",
        |_| vec![certificate],
        fuzzed_login::certificate,
    );
}

/// Runs `target` on random mutations of the corpus. A failure prints the input.
fn fuzz(name: &str, corpus: impl FnOnce(&mut StdRng) -> Vec<Vec<u8>>, target: fn(&[u8])) {
    let seed = corelog_io::random::test_seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let corpus = corpus(&mut rng);
    corpus
        .iter()
        .for_each(|input| attempt(name, seed, input, target));
    let deadline = variable("CORELOG_FUZZ_SECONDS")
        .map(|seconds| Instant::now() + Duration::from_secs_f64(seconds));
    let mut tried_count = 0u64;
    while deadline.map_or(tried_count < INPUT_COUNT_DEFAULT, |end| {
        Instant::now() < end
    }) {
        let mut input = corpus[rng.random_range(0..corpus.len())].clone();
        for _ in 0..rng.random_range(1..6) {
            mutate(&mut input, &corpus, &mut rng);
        }
        attempt(name, seed, &input, target);
        tried_count += 1;
    }
    println!("{name}: {tried_count} inputs");
}

fn attempt(name: &str, seed: u64, input: &[u8], target: fn(&[u8])) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| target(input))) {
        println!(
            "{name}: CORELOG_SEED={seed} fails on the {} bytes {input:02x?}",
            input.len()
        );
        resume_unwind(panic);
    }
}

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

/// Boundary values for lengths and counts.
const EDGES: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0x8000,
    0xffff,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    u64::MAX,
];

fn mutate(input: &mut Vec<u8>, corpus: &[Vec<u8>], rng: &mut StdRng) {
    if input.is_empty() {
        input.push(rng.random());
        return;
    }
    let at = rng.random_range(0..input.len());
    match rng.random_range(0..8) {
        0 => input[at] ^= 1 << rng.random_range(0..8),
        1 => input[at] = rng.random(),
        2 | 3 => {
            let edge = EDGES[rng.random_range(0..EDGES.len())].to_be_bytes();
            let width = [1, 2, 4, 8][rng.random_range(0..4)].min(input.len() - at);
            input[at..at + width].copy_from_slice(&edge[8 - width..]);
        }
        4 => input.truncate(at),
        5 => {
            let end = rng.random_range(at..input.len().min(at + 64) + 1);
            input.drain(at..end);
        }
        6 if input.len() < INPUT_BYTES_MAX => {
            let inserted: Vec<u8> = (0..rng.random_range(1..9)).map(|_| rng.random()).collect();
            input.splice(at..at, inserted);
        }
        _ => {
            let other = &corpus[rng.random_range(0..corpus.len())];
            let from = rng.random_range(0..other.len().max(1)).min(other.len());
            input.truncate(at);
            input.extend_from_slice(&other[from..]);
        }
    }
}
