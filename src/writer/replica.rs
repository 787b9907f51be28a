//! The part of a replica that the writer uses: the log and the state that checkpoints store, but not the role or the pending requests.

use corelog_base::model::{LogMark, Offset};
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_partition::replica::Replica;
use corelog_storage::log::Log;
use corelog_storage::producers::producer_state::ProducerState;

pub trait WrittenReplica {
    fn log(&self) -> &Log;
    fn log_mut(&mut self) -> &mut Log;
    fn producers(&self) -> &ProducerState;
    fn producers_mut(&mut self) -> &mut ProducerState;
    fn high_watermark(&self) -> LogMark;
    fn syncs_next_ack(&self) -> bool;
    fn required_sync_end(&self) -> Offset;
    fn has_unwritten_transactions(&self) -> bool;
    fn keep_roll_snapshot(&mut self);
}

impl<A, W: WaitsForBytes> WrittenReplica for Replica<A, W> {
    fn log(&self) -> &Log {
        self.log()
    }

    fn log_mut(&mut self) -> &mut Log {
        self.log_mut()
    }

    fn producers(&self) -> &ProducerState {
        self.producers()
    }

    fn producers_mut(&mut self) -> &mut ProducerState {
        self.producers_mut()
    }

    fn high_watermark(&self) -> LogMark {
        self.committed_mark()
    }

    fn syncs_next_ack(&self) -> bool {
        self.syncs_next_ack()
    }

    fn required_sync_end(&self) -> Offset {
        Self::required_sync_end(self)
    }

    fn has_unwritten_transactions(&self) -> bool {
        self.has_unwritten_transactions()
    }

    fn keep_roll_snapshot(&mut self) {
        self.keep_roll_snapshot();
    }
}
