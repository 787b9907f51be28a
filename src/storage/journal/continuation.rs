//! Verifies a damaged journal entry that starts in the middle of a batch. The start of that batch is read from the segment file.

use std::io;

use corelog_base::model::FilePosition;
use corelog_base::record::RecordBatchHeader;
use corelog_io::fs::File;

/// How many bytes before the entry's position to search the segment for the batch's header. The distances are tried in order.
const LOOK_BACK_BYTES: [u64; 3] = [64 << 10, 2 << 20, 128 << 20];

/// The most candidate batch headers to check. Record bytes can imitate headers, and each candidate costs a CRC over its batch.
const HEADERS_CHECKED_MAX: usize = 16;

/// Returns how many leading `bytes` of a journal entry are intact. They must complete a batch that starts in `segment` before `position`,
/// and may continue with further intact batches.
pub fn verified_bytes(segment: &File, position: FilePosition, bytes: &[u8]) -> io::Result<usize> {
    if segment.metadata()?.size_bytes() < position.0 {
        return Ok(0);
    }
    for look_back_bytes in LOOK_BACK_BYTES {
        let before_bytes = look_back_bytes.min(position.0) as usize;
        let mut log = vec![0; before_bytes + bytes.len()];
        segment.read_exact_at(&mut log[..before_bytes], position.0 - before_bytes as u64)?;
        log[before_bytes..].copy_from_slice(bytes);
        let reaches_entry = |at: &usize| {
            RecordBatchHeader::parse(&log[*at..]).is_ok_and(|header| {
                header.counts_fit()
                    && (before_bytes..=log.len()).contains(&(at + header.size_bytes()))
            })
        };
        let headers = (0..before_bytes)
            .filter(reaches_entry)
            .take(HEADERS_CHECKED_MAX);
        if let Some(end) = headers.map(|at| at + consecutive_bytes(&log[at..])).max() {
            return Ok(end.saturating_sub(before_bytes));
        }
    }
    Ok(0)
}

/// The length of the intact batches with consecutive offsets at the start of `bytes`.
fn consecutive_bytes(bytes: &[u8]) -> usize {
    let (mut rest, mut next_offset) = (bytes, None);
    while let Ok(header) = RecordBatchHeader::parse(rest)
        && next_offset.is_none_or(|offset| offset == header.base_offset)
        && let Some((batch, after)) = rest.split_at_checked(header.size_bytes())
        && header.crc_fits(batch)
    {
        (rest, next_offset) = (after, Some(header.next_offset()));
    }
    bytes.len() - rest.len()
}
