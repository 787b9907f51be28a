//! What a partition that was closed for a truncation or a move hands to its successor, so that neither has to list the directory.

use crate::hosted::partition::HostedPartition;
use corelog_base::model::Offset;
use corelog_storage::loss_marks::LossMark;
use corelog_storage::recovery::reopen::ClosedLog;

#[derive(Clone, Copy)]
pub struct Closed<'a> {
    pub partition: &'a HostedPartition,
    /// The offset at which the files end.
    end: Offset,
}

impl<'a> Closed<'a> {
    /// Call this in the step that closes the partition. `None` if its files may differ from the log in memory.
    pub fn of(partition: &'a HostedPartition) -> Option<Self> {
        let replica = partition.replica();
        let (log, end) = (replica.log(), replica.log().end().offset);
        let is_known = partition.sealed_files().are_as_in_memory()
            && log.is_sealed_up()
            && partition.writer().status().recovery_point == end;
        is_known.then_some(Self { partition, end })
    }

    pub fn truncated_to(self, end: Offset) -> Self {
        Self { end, ..self }
    }

    /// Each base offset that may have a file, from the segment that holds `offset` on. A roll creates its file before the log has the segment.
    pub fn bases_from(self, offset: Offset) -> Vec<Offset> {
        let replica = self.partition.replica();
        let sealed = replica
            .log()
            .sealed_from(offset)
            .map(|segment| segment.base_offset());
        sealed
            .chain([replica.log().active().base_offset(), self.end])
            .collect()
    }

    pub fn log_and_marks(self) -> (ClosedLog, Vec<LossMark>) {
        let replica = self.partition.replica();
        let log = ClosedLog {
            base: replica.log().base(),
            end: self.end,
            aborted: replica.producers().transactions().aborted().clone(),
        };
        (log, replica.loss_marks().to_vec())
    }
}
