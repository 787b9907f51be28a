//! Reads batches for the repair of another replica. The role, the ISR and damage elsewhere in this log do not matter: a batch with the same
//! offset and leader epoch is the same batch.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::replication::backlog::{self, Unreadable};
use corelog_base::model::Offset;
use corelog_io::blocking;
use corelog_partition::recovery::bounds;
use corelog_peer::shard_call::{REPAIR_PIECE_BYTES_MAX, RepairPiece, RepairRead};
use corelog_storage::cleaner;
use corelog_storage::segment::segment_key::LogId;

/// The most bytes that one read returns, unless its first batch is larger.
const RUN_BYTES_MAX: usize = 4 * REPAIR_PIECE_BYTES_MAX;

pub struct Supplier {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    /// The newest read whose last piece has not been sent. Any other is read again for each piece.
    unfinished: RefCell<Option<Run>>,
}

struct Run {
    of: (LogId, Offset),
    bytes: Bytes,
    is_compacted: bool,
}

impl Supplier {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Self {
        Self {
            context: context.clone(),
            table: table.clone(),
            unfinished: RefCell::default(),
        }
    }

    pub async fn piece(&self, read: RepairRead) -> RepairPiece {
        let partition = self.table.get(read.partition);
        let Some(partition) = partition.filter(|partition| partition.check_usable().is_ok()) else {
            return RepairPiece::Unavailable;
        };
        let epoch = partition.replica().log().epochs().epoch_of(read.offset);
        let is_other = epoch
            .zip(read.epoch)
            .is_some_and(|(own, wanted)| own != wanted);
        if is_other && read.offset < partition.replica().high_watermark() {
            return RepairPiece::Different;
        }
        if is_other || read.offset >= partition.replica().log().end().offset {
            return RepairPiece::Lacking;
        }
        let is_same =
            |run: &Run| run.of == (partition.log_id(), read.offset) && read.received_bytes > 0;
        let run = match self.unfinished.take().filter(is_same) {
            Some(run) => Ok(run),
            None => self.read(&partition, &read).await,
        };
        let run = match run {
            _ if partition.is_gone() => return RepairPiece::Unavailable,
            Ok(run) => run,
            Err(Unreadable::Retry) => return RepairPiece::Unavailable,
            Err(Unreadable::Gone | Unreadable::Damaged) => return RepairPiece::Lacking,
        };
        let rest = run
            .bytes
            .get(read.received_bytes as usize..)
            .unwrap_or_default();
        let piece = RepairPiece::Bytes {
            bytes: rest[..rest.len().min(REPAIR_PIECE_BYTES_MAX)].to_vec(),
            total_bytes: run.bytes.len() as u32,
            is_compacted: run.is_compacted,
        };
        if rest.len() > REPAIR_PIECE_BYTES_MAX {
            self.unfinished.replace(Some(run));
        }
        piece
    }

    async fn read(
        &self,
        partition: &HostedPartition,
        read: &RepairRead,
    ) -> Result<Run, Unreadable> {
        let from = backlog::batch_of(&self.context, partition, read.offset).await?;
        let batches = backlog::read(&self.context, partition, from, RUN_BYTES_MAX).await?;
        Ok(Run {
            of: (partition.log_id(), read.offset),
            bytes: batches.run.to_contiguous(),
            is_compacted: may_be_compacted(partition, &self.context).await?,
        })
    }
}

/// Whether compaction may ever have removed records from this replica, or from one that it was copied from.
pub(super) async fn may_be_compacted(
    partition: &HostedPartition,
    context: &ShardContext,
) -> Result<bool, Unreadable> {
    let image = context.newest_image();
    if partition.config().cleanup_policy.compact
        || partition.health().is_known_compacted()
        || image
            .partition(partition.id())
            .is_some_and(bounds::was_compacted)
    {
        return Ok(true);
    }
    let directory = partition.directory().path().to_owned();
    let stored = blocking::run(move || cleaner::checkpoint::read(&directory)).await;
    Ok(stored.map_err(|_| Unreadable::Retry)?.is_some())
}
