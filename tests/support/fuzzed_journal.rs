//! The fuzzing checks for the journal's manifest, ring header and blocks. This module adds valid checksums to the input, so that every input reaches
//! the parsers.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;

use corelog_base::model::limits::SECTOR_BYTES;
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};
use corelog_io::checksum_frame::NumberedFrame;
use corelog_storage::journal::block::Block;
use corelog_storage::journal::entry::Entry;
use corelog_storage::journal::overlay::{JournalView, OverlaidFile};
use corelog_storage::journal::ring::{HEADER_BYTES, RING_BYTES_MIN};
use corelog_storage::journal::stored::StoredJournal;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};

const RING_ID: u128 = 5;
const TOPIC_ID: u128 = 7;
const PARTITION: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(TOPIC_ID)),
    partition: PartitionIndex(0),
};

/// The body of a manifest, the body of a ring header, and a block. Together they append `abcd` to `PARTITION`.
pub fn valid_parts() -> [Vec<u8>; 3] {
    let ring = RING_ID.to_le_bytes();
    let partition = [&TOPIC_ID.to_be_bytes()[..], &[0; 4]].concat();
    let append = |position: u64, bytes: &[u8; 2]| {
        let (position, length) = (position.to_le_bytes(), 2u32.to_le_bytes());
        [&[1], &partition[..], &[0; 8], &position, &length, bytes].concat()
    };
    let head = [&b"CLJ\x01\0\0\0\0"[..], &ring, &[0; 24]].concat();
    let revoke = [&[2], &partition[..]].concat();
    [
        [&ring[..], &[0; 16], &[1, 0, 1], &partition].concat(),
        [&ring[..], &RING_BYTES_MIN.to_le_bytes(), &[0; 32]].concat(),
        [head, revoke, append(0, b"ab"), append(2, b"cd")].concat(),
    ]
}

/// Any journal is read without a panic, the log tools show what replay writes, and a start leaves the journal empty. The first byte
/// chooses which of the `valid_parts` the rest replaces.
pub fn journal(input: &[u8]) {
    let Some((choice, part)) = input.split_first() else {
        return;
    };
    let mut parts = valid_parts();
    parts[usize::from(*choice) % 3] = part.to_vec();
    let is_valid = parts == valid_parts();
    let [mut manifest, header, mut block] = parts;
    // Looking for hundreds of rings would take most of the time.
    for at in [32, 34] {
        if let Some([ring_count_low_byte, high_byte]) = manifest.get_mut(at..at + 2) {
            (*ring_count_low_byte, *high_byte) = (*ring_count_low_byte % 4, 0);
            // Only a zero here selects the layout with the count in the second place.
            if *ring_count_low_byte != 0 {
                break;
            }
        }
    }
    seal(&mut block);
    check_block(&block);

    let data = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let data = data.expect("a temporary directory");
    let (data, dir) = (data.path(), data.path().join("t-0"));
    let write = || -> io::Result<()> {
        fs::create_dir(&dir)?;
        fs::create_dir(data.join("__journal"))?;
        fs::write(data.join("journal.manifest"), slot(&manifest))?;
        let ring = fs::File::create(data.join("__journal/0.ring"))?;
        ring.write_all_at(&slot(&header), 0)?;
        ring.write_all_at(&block, HEADER_BYTES)?;
        ring.set_len(RING_BYTES_MIN)
    };
    write().expect("the files are written");

    let view = JournalView::read(data).expect("the journal is read");
    let mut overlay = view.overlay(PARTITION, &dir).expect("its entries are read");
    let mut shown = Vec::new();
    for segment in overlay.segments().collect::<Vec<_>>() {
        let path = dir.join(SegmentFileName::new(segment, SegmentFileKind::Log).to_string());
        let mut file = OverlaidFile::open(&path, overlay.take(segment)).expect("it opens");
        let mut bytes = Vec::new();
        io::copy(&mut file, &mut bytes).expect("it is read");
        shown.push((path, bytes));
    }
    assert!(!is_valid || shown[0].1 == b"abcd");
    let journal = StoredJournal::read(data).expect("the journal is read");
    journal.replay(PARTITION, &dir).expect("it is replayed");
    for (path, mut bytes) in shown {
        // Replay writes whole sectors.
        bytes.resize(bytes.len().next_multiple_of(SECTOR_BYTES as usize), 0);
        assert_eq!(fs::read(path).expect("replay created it"), bytes);
    }
    journal.hold_only(&BTreeSet::new()).expect("it is voided");
    let after = StoredJournal::read(data).expect("the journal is read");
    assert!(after.losses().is_empty() && after.waiting_count() == 0);
}

fn check_block(bytes: &[u8]) {
    let Some(block) = Block::decode(bytes, |_| true) else {
        return;
    };
    assert!(block.size_bytes >= bytes.len());
    for entry in block.entries {
        if let Entry::Append { bytes: place, .. } = entry {
            assert!(place.start_bytes + place.len_bytes < bytes.len());
        }
    }
}

/// Sets the length and appends the CRC.
fn seal(block: &mut Vec<u8>) {
    let length = block.len() as u32;
    if let Some(field) = block.get_mut(4..8) {
        field.copy_from_slice(&length.to_le_bytes());
    }
    block.extend(crc32fast::hash(block).to_le_bytes());
}

fn slot(body: &[u8]) -> Vec<u8> {
    let frame = NumberedFrame {
        version: 1,
        sequence: 0,
        body,
    };
    frame.encode()
}
