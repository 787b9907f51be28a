//! Reads from disk that start after a large batch, which the index lets them skip.

use std::fs;
use std::os::unix::fs::FileExt;

use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::executor::block_on;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::compaction::partition::{OpenLog, Partition};

const LARGE: usize = 4_500;

/// A stopped partition with a batch of two records for each value size. Also returns the batches' sizes.
fn partition_of(value_sizes: impl IntoIterator<Item = usize>) -> (Partition, Vec<u64>) {
    let (mut partition, mut sizes) = (Partition::new(), Vec::new());
    for value_bytes in value_sizes {
        let mut batch = BatchBuilder::new()
            .base_offset(partition.end())
            .leader_epoch(LeaderEpoch(0));
        for _ in 0..2 {
            batch.push(TimestampMs(0), Some(b"k"), Some(&vec![0; value_bytes]), &[]);
        }
        let batch = batch.build();
        sizes.push(batch.len() as u64);
        partition.append(&batch);
    }
    partition.roll();
    partition.stop();
    (partition, sizes)
}

async fn first_offset(log: &OpenLog, from: i64) -> i64 {
    log.fetch(Offset(from), 1).await.0[0].offset
}

#[test]
fn a_read_starts_at_its_offset_among_large_and_small_batches() {
    let mut random = StdRng::seed_from_u64(1);
    let (partition, _) =
        partition_of((0..300).map(|_| [10, 300, LARGE][random.random_range(0..3)]));
    block_on(async {
        let log = OpenLog::open(partition.dir());
        for offset in 0..partition.end().0 {
            assert_eq!(first_offset(&log, offset).await, offset);
        }
    });
}

#[test]
fn a_damaged_base_offset_does_not_make_a_read_skip_the_wanted_batch() {
    // The batches at the offsets 2 and 6 have index entries, and the large one at 4 has none.
    let (partition, sizes) = partition_of([300, 10, LARGE, 300, 300]);
    block_on(async {
        let log = OpenLog::open(partition.dir());
        assert_eq!(first_offset(&log, 4).await, 4);
    });
    let path = partition.dir().join("00000000000000000000.log");
    let segment = fs::File::options().write(true).open(path).unwrap();
    let position = sizes[..3].iter().sum();
    segment
        .write_all_at(&4_i64.to_be_bytes(), position)
        .unwrap();
    block_on(async {
        let (rows, _) = OpenLog::open(partition.dir()).fetch(Offset(4), 1).await;
        assert_eq!(rows[0].value.as_ref().map(Vec::len), Some(LARGE));
    });
}

#[test]
fn a_lowered_offset_in_the_index_does_not_make_a_read_skip_a_batch() {
    let (partition, _) = partition_of([300; 8]);
    let path = partition.dir().join("00000000000000000000.index");
    let mut index = fs::read(&path).unwrap();
    // The second entry is that of the batch with the offsets 4 and 5. The one before it moves from 3 to 2.
    assert_eq!((index[3], index[11]), (3, 5));
    (index[3], index[11]) = (2, 3);
    fs::write(path, index).unwrap();
    block_on(async {
        let log = OpenLog::open(partition.dir());
        assert_eq!(first_offset(&log, 3).await, 3);
    });
}
