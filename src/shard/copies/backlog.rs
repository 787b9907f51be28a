//! Batches of a log as a copy would take them, read from wherever they are. Blocks from the disk have a budget of their own, so that this
//! pushes no tail out of the cache.

use crate::io::blocking;
use crate::model::Offset;
use crate::model::limits::READ_BLOCK_BYTES;
use crate::replication::gapless::Gapless;
use crate::shard::context::ShardContext;
use crate::shard::hosted::partition::HostedPartition;
use crate::storage::cleaner;
use crate::storage::log::ReadPlan;
use crate::storage::reading::batch_selection::Wanted;
use crate::storage::reading::read_steps::ReadSteps;
use crate::storage::reading::reader::{ReadError, read_batches};

/// About a block of batches from `from` on, which lies in what is written. `None`: not now; damage has been reported.
pub async fn read(
    context: &ShardContext,
    partition: &HostedPartition,
    from: Offset,
) -> Option<Gapless> {
    let (plan, end) = {
        let replica = partition.replica.borrow();
        let (log, written) = (replica.log(), replica.log().written().offset);
        if partition.is_gone() || !(log.base()..written).contains(&from) {
            return None;
        }
        let wanted = Wanted {
            offset: from,
            max_bytes: READ_BLOCK_BYTES,
            first_whole: true,
            below: written,
        };
        (
            log.plan_read(wanted, None, &mut ReadSteps::unbounded()),
            log.sealed()
                .find(from)
                .map_or(written, |it| it.next_offset()),
        )
    };
    let run = match plan {
        ReadPlan::Memory { run, .. } => Some(run),
        ReadPlan::Nothing | ReadPlan::Corrupt { .. } => None,
        ReadPlan::Disk(read) => {
            let key = read.key;
            match read_batches(read, context.read_ahead()).await {
                _ if context.files().is_retired(key) => return None,
                Ok(run) => Some(run),
                Err(ReadError::Corrupt { .. }) => None,
                Err(error) => {
                    tracing::debug!(%error, "batches for a copy were not read");
                    return None;
                }
            }
        }
    };
    let made =
        run.and_then(|it| Gapless::of(&it, from, end, partition.replica.borrow().log().epochs()));
    if let Some(made) = made
        && (!made.had_gap || was_compacted(partition).await?)
    {
        return Some(made);
    }
    partition.report_damage(from, context);
    None
}

async fn was_compacted(partition: &HostedPartition) -> Option<bool> {
    if partition.config.get().cleanup_policy.compact {
        return Some(true);
    }
    let directory = partition.directory.path().to_owned();
    Some(
        blocking::run(move || cleaner::checkpoint::read(&directory))
            .await
            .ok()?
            .is_some(),
    )
}
