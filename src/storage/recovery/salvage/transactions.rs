//! Ends the transactions that are open where a hole (a range of lost offsets) starts. If the hole held such a transaction's marker, the
//! transaction would stay open forever, or get the outcome of its producer's next transaction. So new markers take some of the hole's offsets:
//!
//! | What is known of the transaction | The marker that is written into the hole |
//! |---|---|
//! | The hole held no marker of its producer, or the transaction ends after the hole | None |
//! | It committed, because the intact aborted-transaction index does not list it | Commit, unless its producer's next marker is a commit too |
//! | It aborted in the hole, or nothing is known | Abort |
//!
//! If the hole has too few offsets for its markers, the batches of the remaining transactions are dropped from the log.

use std::collections::BTreeMap;
use std::ops::Range;

use super::damaged_log::DamagedLog;
use super::piece::{Hole, LostMarkers};
use super::splice::empty_batch;
use crate::producers::producer_snapshot;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use crate::transactions::aborted_transaction::AbortedTransaction;
use crate::transactions::index_file;
use corelog_base::model::{
    CoordinatorEpoch, Marker, Offset, ProducerEpoch, ProducerId, TimestampMs, TransactionOutcome,
};
use corelog_base::record::{RecordBatchHeader, header, marker};
use corelog_io::file_error::FileError;

/// The batches that one producer has written in one transaction.
pub struct Transaction {
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    offsets: Range<Offset>,
    timestamp: TimestampMs,
}

impl Transaction {
    pub fn has(&self, header: &RecordBatchHeader) -> bool {
        header.producer_id == self.producer_id
            && header.attributes.is_transactional()
            && self.offsets.contains(&header.base_offset)
    }
}

/// What an intact producer snapshot says about transactions, beyond what the `.txnindex` files say.
struct Snapshot {
    /// The snapshot's offset. The aborted-transaction index is complete below it.
    end: Offset,
    /// The first offset of each transaction that is open at `end`, by producer.
    open: BTreeMap<ProducerId, Offset>,
}

pub struct Transactions {
    aborted: Vec<AbortedTransaction>,
    snapshot: Option<Snapshot>,
    open: BTreeMap<ProducerId, Transaction>,
    /// Committed transactions whose marker was lost. Each needs a new commit marker, unless its producer's next marker is a commit too. Each is
    /// paired with an index into `holes`: the range of lost offsets that would get the marker.
    committed: BTreeMap<ProducerId, Vec<(usize, Transaction)>>,
    holes: Vec<(Hole, Vec<(Transaction, TransactionOutcome)>)>,
}

impl Transactions {
    pub fn read(log: DamagedLog<'_>, now_ns: u64) -> Result<Self, FileError> {
        let mut aborted = Vec::new();
        for base_offset in index_file::listed(log.files) {
            let name = SegmentFileName::new(base_offset, SegmentFileKind::TransactionIndex);
            aborted.extend(index_file::read(&log.dir.join(name.to_string()))?.unwrap_or_default());
        }
        let mut snapshot = None;
        if let Some(point) = log.checkpoint.map(|stored| stored.recovery_point) {
            let end = point.offset;
            if point.producer_count == 0 {
                // The checkpoint has no producer snapshot, which means that no transaction was open or aborted.
                let open = BTreeMap::new();
                snapshot = Some(Snapshot { end, open });
            } else if let Ok(producers) = producer_snapshot::read(log.dir, end, now_ns)? {
                let open = producers.transactions().open_transactions().collect();
                snapshot = Some(Snapshot { end, open });
            }
        }
        Ok(Self {
            aborted,
            snapshot,
            open: BTreeMap::new(),
            committed: BTreeMap::new(),
            holes: Vec::new(),
        })
    }

    pub fn on_batch(&mut self, header: &RecordBatchHeader, marker: Option<Marker>) {
        let producer_id = header.producer_id;
        if let Some(marker) = marker {
            self.open.remove(&producer_id);
            match marker.outcome {
                TransactionOutcome::Commit => drop(self.committed.remove(&producer_id)),
                TransactionOutcome::Abort => self.place_commits(producer_id),
            }
        } else if header.attributes.is_transactional() && !header.attributes.is_control() {
            let before = self.open.get(&producer_id);
            let first_offset = before.map_or(header.base_offset, |open| open.offsets.start);
            let transaction = Transaction {
                producer_id,
                producer_epoch: header.producer_epoch,
                offsets: first_offset..header.next_offset(),
                timestamp: header.max_timestamp,
            };
            self.open.insert(producer_id, transaction);
        }
    }

    pub fn on_hole(&mut self, hole: Hole) {
        let affected: Vec<_> = match hole.markers {
            LostMarkers::None => Vec::new(),
            LostMarkers::Of(id) if self.open.contains_key(&id) => vec![id],
            LostMarkers::Of(_) | LostMarkers::Any => self.open.keys().copied().collect(),
        };
        let mut markers = Vec::new();
        for id in affected {
            let Some(outcome) = self.outcome(&self.open[&id], hole.offsets.end) else {
                continue;
            };
            let transaction = self.open.remove(&id).expect("it is open");
            match outcome {
                TransactionOutcome::Commit => {
                    let of_producer = self.committed.entry(id).or_default();
                    of_producer.push((self.holes.len(), transaction));
                }
                TransactionOutcome::Abort => {
                    self.place_commits(id);
                    markers.push((transaction, outcome));
                }
            }
        }
        self.holes.push((hole, markers));
    }

    /// The outcome to give a transaction that is open where a hole (a range of lost offsets) starts. `None` if it is known to end after the hole.
    fn outcome(&self, transaction: &Transaction, hole_end: Offset) -> Option<TransactionOutcome> {
        let (id, first_offset) = (transaction.producer_id, transaction.offsets.start);
        let aborted = self.aborted.iter().find(|entry| {
            entry.producer_id == id
                && (entry.first_offset..entry.marker_offset).contains(&first_offset)
        });
        let snapshot = self
            .snapshot
            .as_ref()
            .filter(|snapshot| hole_end <= snapshot.end);
        match (aborted, snapshot) {
            // Trust the index entry's marker offset only with a producer snapshot, which holds the checksum of the index.
            (Some(entry), Some(_)) if entry.marker_offset >= hole_end => None,
            (Some(_), _) | (None, None) => Some(TransactionOutcome::Abort),
            (None, Some(snapshot)) => {
                let is_open = snapshot
                    .open
                    .get(&id)
                    .is_some_and(|first| *first <= first_offset);
                (!is_open).then_some(TransactionOutcome::Commit)
            }
        }
    }

    fn place_commits(&mut self, id: ProducerId) {
        for (hole, transaction) in self.committed.remove(&id).unwrap_or_default() {
            self.holes[hole]
                .1
                .push((transaction, TransactionOutcome::Commit));
        }
    }

    /// Returns each hole (range of lost offsets) with the encoded batches that fill it. Also returns the transactions whose batches must be dropped
    /// from the log, because their hole has no offset left for a marker.
    pub fn finish(mut self) -> (Vec<(Hole, Vec<u8>)>, Vec<Transaction>) {
        while let Some(&id) = self.committed.keys().next() {
            self.place_commits(id);
        }
        let (mut filled, mut dropped) = (Vec::new(), Vec::new());
        for (hole, mut markers) in self.holes {
            markers.sort_by_key(|(_, outcome)| *outcome == TransactionOutcome::Abort);
            let (mut bytes, mut offset) = (Vec::new(), hole.offsets.start);
            for (transaction, outcome) in markers {
                let (producer_id, first_offset) =
                    (transaction.producer_id, transaction.offsets.start);
                if offset == hole.offsets.end {
                    tracing::error!(?producer_id, %first_offset, "dropping a transaction whose marker may be lost");
                    dropped.push(transaction);
                    continue;
                }
                tracing::warn!(?producer_id, %first_offset, ?outcome, "ending a transaction whose marker may be lost");
                let marker = Marker {
                    producer_id,
                    producer_epoch: transaction.producer_epoch,
                    // Use coordinator epoch 0, so that this marker fences no transaction coordinator.
                    coordinator_epoch: CoordinatorEpoch(0),
                    outcome,
                };
                let mut batch = marker::encode(&marker, transaction.timestamp);
                let head = batch.first_chunk_mut().expect("a batch has a header");
                header::stamp(head, offset, hole.leader_epoch);
                bytes.append(&mut batch);
                offset = offset.plus(1);
            }
            bytes.append(&mut empty_batch(
                offset..hole.offsets.end,
                hole.leader_epoch,
            ));
            filled.push((hole, bytes));
        }
        (filled, dropped)
    }
}
