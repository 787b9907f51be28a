//! Finds the stored producer state from which a replay of a tiered log can continue.

use std::path::Path;

use crate::directory::partition_files::PartitionFiles;
use crate::leader_epochs::LeaderEpochs;
use crate::local_start::LocalStart;
use crate::producers::producer_state::ProducerState;
use crate::producers::roll_snapshot::{read, restore};
use corelog_base::model::Offset;
use corelog_io::file_error::FileError;

/// The newest stored producer state below `end` and its offset, from which a replay of the log can continue. Without a usable `.roll` file,
/// that is the state at `base`, the base offset of the first local segment. Does blocking I/O.
pub fn latest_below(
    dir: &Path,
    base: Offset,
    end: Offset,
    epochs: &LeaderEpochs,
    now_ns: u64,
) -> Result<(Offset, ProducerState), FileError> {
    let files = PartitionFiles::list_names(dir)?;
    for &offset in files.roll_snapshots.range(base..end).rev() {
        let snapshot = read(dir, offset, epochs)?;
        if let Some(Ok(state)) = snapshot.map(|bytes| restore(&bytes, offset, now_ns)) {
            return Ok((offset, state));
        }
    }
    let evicted = LocalStart::read_intact(dir, &files)?.filter(|start| start.offset == base);
    let state = evicted.map(|start| start.producer_state(now_ns));
    Ok((base, state.unwrap_or_default()))
}
