//! Salvages a damaged journal block whose summary (the sizes and CRCs of its batches) has survived. Only bytes that match the summary are
//! kept. Stale or misdirected bytes do not match, even if they are intact batches.

use crate::journal::block::{HEAD_BYTES, REVOKE_BYTES};
use crate::journal::entry::{ENTRY_HEAD_BYTES, Entry};
use crate::journal::read_bytes::{InRing, Trust};
use crate::journal::salvage::salvaged::{Append, Salvaged};
use crate::journal::summary::{Checksummed, Contents};
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::record::RecordBatchHeader;
use corelog_io::checksum_frame::checksum;

pub(super) fn salvage(
    block: &[u8],
    start: InRing,
    entries: Vec<Entry<Contents>>,
    out: &mut Salvaged,
) {
    let mut at = HEAD_BYTES;
    for entry in entries {
        match entry {
            Entry::Revoke(partition) => {
                out.entries.push((start.plus(at), Entry::Revoke(partition)));
                at += REVOKE_BYTES;
            }
            Entry::Append {
                partition,
                segment,
                position,
                bytes: contents,
            } => {
                at += ENTRY_HEAD_BYTES;
                let append = Append {
                    partition,
                    segment,
                    position,
                    place: start.plus(at),
                };
                at += salvage_append(block.get(at..).unwrap_or_default(), append, &contents, out);
            }
        }
    }
}

/// Keeps the parts of one append entry that match `contents`, its description in the block summary. Returns the length of the entry's data.
fn salvage_append(bytes: &[u8], append: Append, contents: &Contents, out: &mut Salvaged) -> usize {
    let mut at = 0;
    if let Some(lead) = contents.lead {
        at = lead.size_bytes as usize;
        let is_intact = bytes
            .get(..at)
            .is_some_and(|found| checksum(&[found]) == lead.crc);
        out.keep(
            append,
            0..if is_intact { at } else { 0 },
            Trust::Summarized,
            None,
        );
    }
    for batch in &contents.batches {
        let kept_bytes = kept_bytes(bytes.get(at..).unwrap_or_default(), *batch);
        out.keep(append, at..at + kept_bytes, Trust::Summarized, None);
        at += batch.size_bytes as usize;
    }
    out.keep(append, at..at, Trust::Summarized, Some(contents.log_end));
    at
}

/// How many bytes to keep of the batch at the start of `bytes`: all, only the header, or none. A damaged batch keeps its header if that
/// matches the summary, because the header shows recovery whether the batch was a transaction marker.
fn kept_bytes(bytes: &[u8], expected: Checksummed) -> usize {
    let size_bytes = expected.size_bytes as usize;
    match RecordBatchHeader::parse(bytes) {
        Ok(header) if (header.size_bytes(), header.crc) == (size_bytes, expected.crc) => {
            if bytes
                .get(..size_bytes)
                .is_some_and(|batch| header.crc_fits(batch))
            {
                size_bytes
            } else if super::search::has_all_records(&header) {
                RECORD_BATCH_HEADER_BYTES
            } else {
                0
            }
        }
        _ => 0,
    }
}
