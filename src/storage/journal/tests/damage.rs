//! What is replayed from a damaged journal. These segments hold batches, because only their CRCs show what is intact.

use super::*;
use crate::journal::stored::{ReplayTarget, Source};
use crate::set_aside;
use corelog_base::model::TimestampMs;
use corelog_base::record::encode::BatchBuilder;

const BATCH_COUNT: usize = 6;

fn batch(offset: usize) -> Vec<u8> {
    let builder = BatchBuilder::new().base_offset(Offset(offset as i64));
    builder.record(TimestampMs(1), None, Some(&[7; 40])).build()
}

fn batches(count: usize) -> Vec<u8> {
    (0..count).flat_map(batch).collect()
}

/// Writes one acknowledged journal block with an entry for each batch of partition `A`. Returns its position and its length up to the CRC.
fn write_block(data: &mut Data) -> (u64, u64) {
    let mut block = BlockBuilder::default();
    for offset in 0..BATCH_COUNT {
        let mut run = ByteRun::starting_at(FilePosition(batches(offset).len() as u64));
        run.push(batch(offset).into());
        block.append(A, Offset(0), run);
    }
    let length = block.size_bytes() as u64 - 4;
    let position = data.write(block).0;
    data.store_header(RingPlace::default());
    (position, length)
}

fn without_trailing_zeros(bytes: &[u8]) -> &[u8] {
    let last = bytes.iter().rposition(|byte| *byte != 0);
    &bytes[..last.map_or(0, |last| last + 1)]
}

/// Pads `bytes` with zeros to a whole sector, as replay does at the end of a segment.
fn padded(bytes: &[u8]) -> Vec<u8> {
    let mut padded = bytes.to_vec();
    padded.resize(bytes.len().next_multiple_of(SECTOR_BYTES as usize), 0);
    padded
}

/// Replays the damaged journal into partition `A`, and returns the content of its segment.
fn replay(data: &Data, is_only_replica: bool) -> Vec<u8> {
    let journal = data.read();
    assert_eq!(journal.losses().len(), 1, "the damage is reported");
    let target = ReplayTarget {
        partition: A,
        dir: data.dir_of(A),
        is_only_replica,
    };
    journal.replay_into(target).unwrap();
    fs::read(data.segment(A, 0)).unwrap()
}

fn flip(data: &Data, position: u64, mask: u8) {
    let mut byte = [0];
    let ring = fs::File::open(data.ring_path()).unwrap();
    ring.read_exact_at(&mut byte, position).unwrap();
    overwrite(&data.ring_path(), position, &[byte[0] ^ mask]);
}

#[test]
fn case_18_a_flipped_bit_anywhere_in_a_block_loses_nothing() {
    let mut data = Data::new();
    let (position, length) = write_block(&mut data);
    for byte in 0..length + 4 {
        fs::write(data.segment(A, 0), "").unwrap();
        flip(&data, position + byte, 1 << (byte % 8));
        assert_eq!(
            replay(&data, false),
            padded(&batches(BATCH_COUNT)),
            "byte {byte}"
        );
        flip(&data, position + byte, 1 << (byte % 8));
    }
}

#[test]
fn case_06_a_ring_that_ends_inside_a_block_keeps_the_batches_before_its_end() {
    let mut data = Data::new();
    let (position, length) = write_block(&mut data);
    let ring = fs::File::options().write(true).open(data.ring_path());
    ring.unwrap().set_len(position + length - 10).unwrap();
    assert!(replay(&data, false).is_empty(), "a leader has them");
    let all = batches(BATCH_COUNT);
    assert_eq!(replay(&data, true), padded(&all[..all.len() - 10]));
}

#[test]
fn case_05_damage_to_one_entry_spares_the_other_entries_of_its_block() {
    let (entry_bytes, batch_bytes) = (41 + batch(0).len(), batch(0).len());
    for byte in (0..entry_bytes - 8).step_by(3) {
        let mut data = Data::new();
        let (position, _) = write_block(&mut data);
        let damaged = position + (48 + 2 * entry_bytes + byte) as u64;
        overwrite(&data.ring_path(), damaged, &[0xa5; 8]);
        let segment = replay(&data, true);
        for offset in (0..BATCH_COUNT).filter(|offset| *offset != 2) {
            let stored = &segment[offset * batch_bytes..][..batch_bytes];
            assert_eq!(stored, batch(offset), "offset {offset}, byte {byte}");
        }
    }
}

#[test]
fn case_19_without_its_header_or_manifest_a_ring_only_fills_in_what_a_segment_lacks() {
    type Harm = fn(&Data);
    let harms: [Harm; 3] = [
        |data| overwrite(&data.ring_path(), 0, &[0; HEADER_BYTES as usize]),
        |data| fs::write(Manifest::path(data.path()), "damage").unwrap(),
        |data| fs::remove_file(Manifest::path(data.path())).unwrap(),
    ];
    for harm in harms {
        let mut data = Data::new();
        write_block(&mut data);
        harm(&data);
        fs::write(data.segment(A, 0), "newer").unwrap();
        assert_eq!(replay(&data, false), b"newer");
        let (segment, first_bytes) = (replay(&data, true), batch(0).len());
        assert!(segment.starts_with(b"newer"));
        assert_eq!(
            segment[first_bytes..],
            padded(&batches(BATCH_COUNT))[first_bytes..]
        );

        let journal = data.read();
        journal.hold_only(&BTreeSet::new()).unwrap();
        journal.set_damaged_rings_aside().unwrap();
        assert!(set_aside::file_count(data.path()).unwrap() > 0 && !data.ring_path().exists());
    }
}

#[test]
fn releasing_a_rings_free_space_keeps_its_entries() {
    let mut data = Data::new();
    data.write_letters("abc");
    let journal = data.read();
    journal
        .entries_of(Source::Ring, A)
        .unwrap()
        .0
        .release_free_space()
        .unwrap();
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "abc");
}

#[test]
fn case_19_an_unverified_entry_changes_nothing_below_the_recovery_point() {
    let mut data = Data::new();
    data.write(appending(A, 0, 0, "abcdef"));
    fs::write(data.segment(A, 0), "a\0x").unwrap();
    data.checkpoint(0, 3);
    fs::remove_file(Manifest::path(data.path())).unwrap();
    assert_eq!(replay(&data, true), padded(b"a\0xdef"));
}

/// The segment position, inside a batch, at which `write_between_others` starts the entry of partition `A`.
const INSIDE_BATCH: usize = 512;

/// Writes one acknowledged journal block with the end of partition `A`'s `log` between two entries of `B`. `A`'s segment gets the start of
/// the log. Returns the positions of the three entry heads.
fn write_between_others(data: &mut Data, log: &[u8]) -> [u64; 3] {
    let other = [batch(98), batch(99)].concat();
    fs::write(data.segment(A, 0), &log[..INSIDE_BATCH]).unwrap();
    let mut block = BlockBuilder::default();
    let heads = [
        (B, 0, &other[..]),
        (A, INSIDE_BATCH, &log[INSIDE_BATCH..]),
        (B, other.len(), &other[..]),
    ]
    .map(|(partition, position, bytes)| {
        let head = block.size_bytes() as u64 - 4;
        let mut run = ByteRun::starting_at(FilePosition(position as u64));
        run.push(bytes.to_vec().into());
        block.append(partition, Offset(0), run);
        head
    });
    let position = data.write(block).0;
    data.store_header(RingPlace::default());
    heads.map(|head| position + head)
}

#[test]
fn case_05_an_entry_that_starts_inside_a_batch_survives_a_damaged_neighbour() {
    let large = BatchBuilder::new().record(TimestampMs(1), None, Some(&[7; 3 * PAGE_BYTES]));
    let large = large.build();
    let large_then_small = [large.clone(), batch(1)].concat();
    // With 5 batches, the entry has only the end of the last one.
    for log in [batches(5), batches(7), large, large_then_small] {
        for neighbour in [0, 2] {
            let mut data = Data::new();
            let heads = write_between_others(&mut data, &log);
            overwrite(&data.ring_path(), heads[neighbour], &[0xa5]);
            let case = format!("{} bytes, neighbour {neighbour}", log.len());
            assert!(replay(&data, true) == padded(&log), "{case}");
        }
    }
}

#[test]
fn case_05_an_entry_that_starts_inside_a_batch_takes_no_batch_of_another_entry() {
    let log = batches(7);
    let entry_bytes = log.len() - INSIDE_BATCH;
    let too_long = (entry_bytes + 41 + batch(98).len()) as u32;
    let mut stale = [vec![3; 10], batch(50)].concat();
    stale.resize(entry_bytes + 41, 3);
    for (in_entry, damage) in [(37, too_long.to_le_bytes().to_vec()), (41, stale)] {
        let mut data = Data::new();
        let heads = write_between_others(&mut data, &log);
        overwrite(&data.ring_path(), heads[1] + in_entry, &damage);
        assert!(
            log.starts_with(without_trailing_zeros(&replay(&data, true))),
            "byte {in_entry}"
        );
    }
}
