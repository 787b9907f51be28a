//! Records of mixed sizes, against the fake broker.

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;

use super::*;
use crate::load::record::Stamp;
use crate::load::size_mix::tests::mix;

const BATCH_BYTES: usize = 4096;
/// Record sizes in bytes, each with its percentage of the records. The largest size needs a batch of its own.
const SHARES: [(usize, u32); 3] = [(40, 70), (700, 28), (9000, 2)];

fn mixed(plan: &mut ProducerPlan, is_keyed: bool, compression: Compression) {
    plan.size_mix = Some(mix(&SHARES));
    plan.batch_bytes_max = BATCH_BYTES;
    plan.linger = Duration::from_millis(50);
    plan.compression = compression;
    plan.keys = Keys::new(KeyDistributor::Uniform, 100, 1.0)
        .filter(|_| is_keyed)
        .map(Arc::new);
}

#[test]
fn mixed_sizes_have_their_shares_fill_batches_and_are_counted_in_bytes() {
    for (is_keyed, compression) in [
        (false, Compression::None),
        (true, Compression::None),
        (false, Compression::Zstd),
    ] {
        let (broker, live) = (FakeBroker::start(|_| Reaction::Append), Arc::default());
        produce_with(&broker, &live, |plan| mixed(plan, is_keyed, compression));
        let (mut sizes, mut fullest_bytes) = (Vec::new(), 0);
        for appended in broker.appended.try_iter() {
            let set = RecordBatchDecoder::decode(&mut Bytes::copy_from_slice(&appended.records))
                .expect("CRC and layout are right");
            if set.records.len() > 1 {
                assert!(appended.records.len() <= BATCH_BYTES);
                let values = set.records.iter().flat_map(|record| &record.value);
                fullest_bytes = fullest_bytes.max(values.map(Bytes::len).sum());
            }
            for record in set.records {
                assert_eq!(record.key.is_some(), is_keyed);
                let value = record.value.unwrap();
                Stamp::decode_checked(&value).unwrap();
                sizes.push(value.len());
            }
        }
        // Check how full the batches are by their uncompressed size: the compression estimate needs more batches than this to converge.
        assert!(fullest_bytes > BATCH_BYTES * 3 / 4, "{fullest_bytes}");
        assert_eq!(sizes.len() as u64, RECORDS);
        for (bytes, percent) in SHARES {
            let count = sizes.iter().filter(|size| **size == bytes).count();
            assert!(count.abs_diff(10 * percent as usize) <= 3, "{count}");
        }
        let (totals, stored_bytes) = (live.totals(), sizes.iter().sum::<usize>() as u64);
        assert_eq!([totals.sent_bytes, totals.acked_bytes], [stored_bytes; 2]);
    }
}

#[test]
fn the_audit_finds_every_record_of_mixed_sizes() {
    for is_keyed in [false, true] {
        let broker = FakeBroker::start(|_| Reaction::Append);
        let result = produce(&broker, |plan| mixed(plan, is_keyed, Compression::Lz4));
        let findings = audit(&broker, &result);
        assert_eq!(
            [findings.records_acked, findings.records_read],
            [RECORDS; 2]
        );
        assert!(findings.anomalies.is_empty(), "{findings:?}");
    }
}
