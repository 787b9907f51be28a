//! The transaction state as it is stored in a producer snapshot. The aborted transactions themselves are in the `.txnindex` files.

use crate::transactions::aborted_index::IndexDigest;
use crate::transactions::transaction_state::TRANSACTIONAL_PRODUCERS_MAX;
use crate::transactions::transaction_state::{
    Change, OpenTransaction, TransactionState, TransactionalProducer, UNCOMMITTED_CHANGES_MAX,
};
use corelog_base::model::{
    CoordinatorEpoch, FilePosition, LogMark, Offset, ProducerEpoch, ProducerId, TimestampMs,
};

/// An upper bound on the size of the stored state.
pub const STORED_BYTES_MAX: u64 =
    256 * (TRANSACTIONAL_PRODUCERS_MAX + UNCOMMITTED_CHANGES_MAX) as u64;

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StoredState {
    /// Sorted by id.
    producers: Vec<(i64, ProducerRow)>,
    changes: Vec<ChangeRow>,
    undoable_from: Offset,
    aborted_floor: Offset,
    aborted_count: u64,
    aborted_sum: u64,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct ProducerRow {
    epoch: i16,
    coordinator_epoch: i32,
    marker_offset: Offset,
    marker_timestamp: i64,
    open: Option<OpenRow>,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct OpenRow {
    segment: Offset,
    position: u64,
    offset: Offset,
    seen_at: i64,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct ChangeRow {
    offset: Offset,
    producer_id: i64,
    before: Option<ProducerRow>,
    ended: Option<Offset>,
}

impl StoredState {
    pub fn of(state: &TransactionState) -> Self {
        let producers = state.producers();
        let rows = producers.map(|(id, producer)| (id.0, ProducerRow::of(producer)));
        let mut producers: Vec<_> = rows.collect();
        producers.sort_unstable_by_key(|(id, _)| *id);
        let changes = state.changes.iter().map(|change| ChangeRow {
            offset: change.offset,
            producer_id: change.producer_id.0,
            before: change.before.as_ref().map(ProducerRow::of),
            ended: change.ended,
        });
        let digest = state.aborted().digest();
        Self {
            producers,
            changes: changes.collect(),
            undoable_from: state.undoable_from,
            aborted_floor: digest.floor,
            aborted_count: digest.count,
            aborted_sum: digest.sum,
        }
    }

    /// Rebuilds the transaction state with an empty aborted-transaction index. Also returns the digest that the loaded index must match.
    pub fn restore(self) -> (TransactionState, IndexDigest) {
        let producers = self.producers.into_iter();
        let producers = producers.map(|(id, row)| (ProducerId(id), row.restore()));
        let changes = self.changes.into_iter().map(|row| Change {
            offset: row.offset,
            producer_id: ProducerId(row.producer_id),
            before: row.before.map(ProducerRow::restore),
            ended: row.ended,
        });
        let digest = IndexDigest {
            floor: self.aborted_floor,
            count: self.aborted_count,
            sum: self.aborted_sum,
        };
        let state =
            TransactionState::restored(producers.collect(), changes.collect(), self.undoable_from);
        (state, digest)
    }
}

impl ProducerRow {
    fn of(producer: &TransactionalProducer) -> Self {
        Self {
            epoch: producer.epoch.0,
            coordinator_epoch: producer.coordinator_epoch.0,
            marker_offset: producer.marker_offset,
            marker_timestamp: producer.marker_timestamp.0,
            open: producer.open.map(|open| OpenRow {
                segment: open.start.segment,
                position: open.start.position.0,
                offset: open.start.offset,
                seen_at: open.seen_at.0,
            }),
        }
    }

    fn restore(self) -> TransactionalProducer {
        TransactionalProducer {
            epoch: ProducerEpoch(self.epoch),
            coordinator_epoch: CoordinatorEpoch(self.coordinator_epoch),
            marker_offset: self.marker_offset,
            marker_timestamp: TimestampMs(self.marker_timestamp),
            classic_marker_offset: Offset::UNKNOWN,
            open: self.open.map(|open| OpenTransaction {
                start: LogMark {
                    segment: open.segment,
                    position: FilePosition(open.position),
                    offset: open.offset,
                },
                seen_at: TimestampMs(open.seen_at),
            }),
        }
    }
}
