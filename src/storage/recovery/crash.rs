//! How the previous process ended decides which gaps in a log are damage.
//!
//! | After | A gap beyond the recovery point that unwritten sectors explain |
//! |---|---|
//! | A kill, or an unknown crash | May be an interrupted write or damage. The rest of the log is set aside, but no loss is reported. |
//! | A power loss, below the synced end | Is damage. |
//! | A power loss, from the synced end on | Ends the log. The rest was never synced, and is dropped without a report. |

use std::ops::Range;

use corelog_base::model::Offset;
use corelog_base::model::limits::SECTOR_BYTES;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Crash {
    /// Every completed write has survived.
    Kill,
    /// A reboot or a remount may have dropped any unsynced write. The segments were synced at least up to `synced_end`.
    PowerLoss { synced_end: Offset },
    /// The broker ran without a journal, which would have told.
    #[default]
    Unknown,
}

impl Crash {
    pub fn is_power_loss(self) -> bool {
        matches!(self, Self::PowerLoss { .. })
    }

    /// The offset up to which the log is known to have been synced, apart from its recovery point.
    pub fn synced_end(self) -> Offset {
        match self {
            Self::PowerLoss { synced_end } => synced_end,
            Self::Kill | Self::Unknown => Offset::ZERO,
        }
    }
}

/// The last two bytes that the batch at the file positions `batch` has in each sector. If a write of the batch was lost, one of these ranges is
/// zero. The whole sector need not be: journal replay may have put the next batch into it.
pub(crate) fn sector_ends(batch: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let sectors = batch.start / SECTOR_BYTES..batch.end.div_ceil(SECTOR_BYTES);
    sectors.map(move |sector| {
        let end = batch.end.min((sector + 1) * SECTOR_BYTES);
        batch
            .start
            .max(sector * SECTOR_BYTES)
            .max(end.saturating_sub(2))..end
    })
}

/// Whether the part of a batch's `header` that lies in its first sector is zero. No CRC covers the first fields, so the batch may still verify.
pub(crate) fn lacks_first_sector(position: u64, header: &[u8]) -> bool {
    let in_sector_bytes = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
    header.iter().take(in_sector_bytes).all(|byte| *byte == 0)
}
