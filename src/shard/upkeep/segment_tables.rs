//! Keeps the segment tables of long logs close to the ends of those logs.

use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use corelog_io::executor;
use corelog_storage::segment::segment_table::{self, NewTable};

/// The most tables that one call begins to write. The others wait for the next call.
const TABLES_AT_ONCE_MAX: usize = 16;

/// Begins to write the tables that are due. Call this periodically.
pub fn renew_in_background(partitions: Vec<Rc<HostedPartition>>) {
    let due = partitions.into_iter().filter(|partition| is_due(partition));
    for partition in due.take(TABLES_AT_ONCE_MAX) {
        executor::spawn_background(async move { renew(&partition).await }).detach();
    }
}

/// Writes the partition's table if it is due.
pub async fn renew(partition: &HostedPartition) {
    if !is_due(partition) {
        return;
    }
    // Mark the table as written before the wait for the lock, so that no second task joins the wait.
    let (files, recovery_point) = (partition.sealed_files(), || {
        partition.writer().status().recovery_point
    });
    files.set_table_point(recovery_point());
    let Some(lock) = partition.directory().lock().await else {
        return;
    };
    if !may_write(partition) {
        return files.request_table();
    }
    let table = {
        let replica = partition.replica();
        NewTable::of(replica.log(), replica.producers().transactions().aborted())
    };
    let point = recovery_point();
    files.set_table_point(point);
    if let Err(error) = lock.change(move |dir| table.write(dir, point)).await {
        files.request_table();
        if error.shortage().is_none() && !partition.is_gone() {
            partition.writer().log_dir().fail(&error);
        }
    }
}

fn is_due(partition: &HostedPartition) -> bool {
    let replica = partition.replica();
    let unlisted = replica
        .log()
        .sealed_from(partition.sealed_files().listed_end());
    let settled = unlisted
        .take_while(|segment| segment.next_offset() <= partition.writer().status().recovery_point);
    let (count, aborted) = (
        replica.log().sealed().len(),
        replica.producers().transactions().aborted(),
    );
    segment_table::is_due(count, aborted, settled.map(|segment| segment.size().0))
        && may_write(partition)
}

fn may_write(partition: &HostedPartition) -> bool {
    partition.check_usable().is_ok()
        && partition.writer().log_dir().room().takes(true)
        && partition.sealed_files().rewrites().try_take().is_some()
        && partition
            .replica()
            .log()
            .sealed()
            .settled()
            .next()
            .is_some()
}
