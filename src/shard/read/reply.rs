//! Builds the result of a read of one partition.

use smallvec::SmallVec;

use crate::io::reached::Reached;
use crate::model::FilePosition;
use crate::shard::command::{ReadDone, Unread};
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::read::position::Detour;
use crate::storage::reading::byte_run::ByteRun;

pub fn nothing() -> ByteRun {
    ByteRun::starting_at(FilePosition::ZERO)
}

pub fn done(partition: &HostedPartition, run: ByteRun) -> ReadDone {
    let replica = partition.replica.borrow();
    Reached::ReadFromFollower.count_if(!run.is_empty() && replica.follower().is_some());
    partition.traffic.count_read(run.len());
    ReadDone {
        high_watermark: replica.high_watermark(),
        log_start: replica.log().start(),
        records_bytes: run.len(),
        records: if run.is_empty() {
            SmallVec::new()
        } else {
            run.into_pieces()
        },
        unread: Unread::default(),
        diverging_epoch: None,
        preferred_replica: None,
    }
}

pub fn detoured(partition: &HostedPartition, detour: Detour) -> ReadDone {
    let mut done = done(partition, nothing());
    match detour {
        Detour::Diverged(end) => done.diverging_epoch = Some(end),
        Detour::Redirected(node) => {
            Reached::ConsumerRedirected.count();
            done.preferred_replica = Some(node);
        }
    }
    done
}
