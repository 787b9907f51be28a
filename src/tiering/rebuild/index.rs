//! Rebuilds a remote segment's index from its batches. Aborted transactions that cross the segment's ends come from the neighbours' indexes.

use std::collections::BTreeMap;

use bytes::Bytes;

use corelog_base::model::{Marker, Offset, ProducerId, TransactionOutcome};
use corelog_base::record::RecordBatchHeader;

use super::{Inventory, Rebuild};
use crate::error::{StoreError, unless_lost};
use crate::format::{Damage, SegmentEntry, SegmentIndex, SegmentIndexBuilder};
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

impl Rebuild<'_> {
    /// Rebuilds the index, and returns it with the encoded index object. That object keeps the stored producer snapshot if it is still readable,
    /// because the batches are not enough to rebuild the snapshot.
    ///
    /// `segment.index_bytes` implies how many aborted transactions the lost index had. The rebuild fails unless it finds exactly that many.
    pub async fn index(self, segment: &SegmentEntry) -> Result<(SegmentIndex, Bytes), StoreError> {
        let span = segment.span;
        let (mut builder, mut transactions) = (
            SegmentIndexBuilder::new(segment.id, span.start),
            Transactions::default(),
        );
        self.add_batches(&mut builder, span.size_bytes, |header, marker| {
            transactions.add(header, marker)
        })
        .await?;
        if builder.span().end != span.end {
            return Err(self.damage(segment.data(), Damage::OtherObject));
        }
        let encode = |aborted: &[AbortedTransaction]| {
            builder
                .clone()
                .finish(span.end, aborted, &[], span.newest)
                .1
        };
        let mut object = encode(&[]);
        if object.len() != segment.index_bytes as usize {
            object = encode(&transactions.aborted_with(self.aborted_across_ends(segment).await?));
        }
        if object.len() != segment.index_bytes as usize {
            return Err(self.damage(segment.index(), Damage::UnknownOutcome));
        }
        let index = SegmentIndex::decode(&object, segment)
            .map_err(|damage| self.damage(segment.index(), damage))?;
        let producers = unless_lost(self.store.read_producers(self.location, segment).await)?;
        object.extend_from_slice(&producers.unwrap_or_default());
        Ok((index, object.into()))
    }

    /// Returns the segment's index and index object. Rebuilds them if the stored index is missing or damaged.
    pub(crate) async fn intact_index(
        self,
        segment: &SegmentEntry,
    ) -> Result<(SegmentIndex, Bytes), StoreError> {
        let object = unless_lost(self.store.get(&self.location.key(segment.index())).await)?
            .unwrap_or_default();
        let frame = object
            .get(..segment.index_bytes as usize)
            .unwrap_or_default();
        match SegmentIndex::decode(frame, segment) {
            Ok(index) => Ok((index, object)),
            Err(_) => self.index(segment).await,
        }
    }

    async fn aborted_across_ends(
        self,
        segment: &SegmentEntry,
    ) -> Result<Vec<AbortedTransaction>, StoreError> {
        let span = segment.span;
        let mut inventory = Inventory::of_offsets(self, Offset::ZERO..span.end.plus(1)).await?;
        let mut aborted = Vec::new();
        for below in [span.end.plus(1), span.start] {
            for neighbour in inventory.last_below(below) {
                if let Some((index, _)) = unless_lost(self.index_of(&neighbour).await)? {
                    aborted.extend(index.aborted(span.start..span.end));
                    break;
                }
            }
        }
        Ok(aborted)
    }
}

/// The open and aborted transactions, as far as the batches of one segment show them.
#[derive(Default)]
struct Transactions {
    /// The first offset in this segment of each open transaction.
    open: BTreeMap<ProducerId, Offset>,
    aborted: Vec<AbortedTransaction>,
}

impl Transactions {
    fn add(&mut self, header: &RecordBatchHeader, marker: Option<Marker>) {
        let (producer_id, attributes) = (header.producer_id, header.attributes);
        if attributes.is_transactional() && !attributes.is_control() {
            self.open.entry(producer_id).or_insert(header.base_offset);
        } else if let Some(marker) = marker
            && let Some(first_offset) = self.open.remove(&producer_id)
            && marker.outcome == TransactionOutcome::Abort
        {
            self.aborted.push(AbortedTransaction {
                producer_id,
                first_offset,
                marker_offset: header.base_offset,
                // The real last stable offset is unknown. Zero is safe: it only makes a lookup read further entries.
                stable_offset: Offset::ZERO,
            });
        }
    }

    /// Merges this segment's aborted transactions with those from its neighbours' indexes. A neighbour's entry wins: it has the real first offset.
    fn aborted_with(self, mut of_neighbours: Vec<AbortedTransaction>) -> Vec<AbortedTransaction> {
        of_neighbours.extend(self.aborted);
        of_neighbours.sort_by_key(|entry| entry.marker_offset);
        // Compare the producer id too: after a restore, an entry from the old cluster may name a marker offset that the new cluster has reused.
        of_neighbours.dedup_by_key(|entry| (entry.marker_offset, entry.producer_id));
        of_neighbours
    }
}
