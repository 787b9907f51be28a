//! Checks a damaged entry that starts inside a batch against the segment, which has the start of that batch.

use std::io;

use corelog_base::model::FilePosition;
use corelog_base::record::RecordBatchHeader;
use corelog_io::fs::File;

/// How far before the entry its batch's header is looked for, in growing steps.
const LOOK_BACK_BYTES: [u64; 3] = [64 << 10, 2 << 20, 128 << 20];

/// Record bytes can imitate headers, and each one costs a CRC of its batch.
const HEADERS_CHECKED_MAX: usize = 16;

/// How many of the entry's first `bytes` complete a batch of the segment, and continue it with intact batches.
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
