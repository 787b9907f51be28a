//! The offsets below which a partition's records are gone for good, whichever replica leads.

use super::lowered_bounds::EarlierDeletedEnds;
use super::partition::{LogEnd, Partition};
use corelog_base::model::{LeaderEpoch, Offset};

/// The offsets up to which a partition's log is compacted and deleted. Metadata of 0.1.2 or earlier lacks them.
/// The rkyv layout is part of the file format.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct LogBounds {
    compacted_end: Offset,
    deleted_end: Option<LogEnd>,
    #[rkyv(with = rkyv::with::Skip)]
    pub(super) earlier_deleted_ends: EarlierDeletedEnds,
}

impl LogBounds {
    /// The offset up to which every replica has compacted its log, so no replica still has a record that a tombstone below it deletes. That also
    /// holds for a replica that is added or rebuilt later, because it copies from the others.
    pub fn compacted_end(&self) -> Offset {
        self.compacted_end
    }

    /// The end of the deleted records, as an offset and a leader epoch: a record below the offset is deleted if it is from that epoch or an earlier
    /// one. Unlike [`Partition::log_start`], this value needs no reset after an election or a reassignment, because a log that has lost records
    /// reuses their offsets only in later epochs.
    pub fn deleted_end(&self) -> Option<LogEnd> {
        self.deleted_end
    }

    /// The contents of the `BoundsSet` records that build these bounds from the default.
    pub(super) fn parts(self) -> impl Iterator<Item = Self> {
        let earlier = self.earlier_deleted_ends.oldest_first().map(Some);
        let parts = earlier
            .chain([self.deleted_end])
            .map(move |deleted_end| Self {
                compacted_end: self.compacted_end,
                deleted_end,
                ..Self::default()
            });
        parts.filter(|part| *part != Self::default())
    }

    /// Applies the content of a `BoundsSet` record.
    pub(super) fn apply(&mut self, part: &Self) {
        self.compacted_end = part.compacted_end;
        self.set_deleted_end(part.deleted_end);
    }

    fn set_deleted_end(&mut self, end: Option<LogEnd>) {
        self.earlier_deleted_ends = EarlierDeletedEnds::not_covered_by(end, self);
        self.deleted_end = end;
    }

    /// Whether `deleted_end` must still be updated for `start`, the log start offset on the leader of `epoch`.
    pub fn lacks_start(&self, start: Offset, epoch: LeaderEpoch) -> bool {
        start > Offset::ZERO
            && self.deleted_end.is_none_or(|known| {
                start > known.offset || start < known.offset && epoch > known.epoch
            })
    }

    /// Lowers the compacted end to at most `end`. An only replica does not maintain it, so it restarts at 0 when a second is added.
    pub(super) fn limit_compacted_end(&mut self, end: Offset) {
        self.compacted_end = self.compacted_end.min(end);
    }
}

/// Whether a leader whose log ends at `end` must not accept records, because the log start offset or
/// the compacted end lies above `end`. Such a leader has lost committed records, and its new records
/// would count as deleted or compacted.
///
/// An unverified leader accepts no records anyway. An only replica ignores both offsets.
pub fn is_too_short_to_lead(state: &Partition, end: Offset) -> bool {
    state.is_replicated() && !state.has_unverified_leader() && ends_below_bounds(state, end)
}

/// Whether a log that ends at `end` lacks records that were committed and then deleted or compacted.
pub fn ends_below_bounds(state: &Partition, end: Offset) -> bool {
    end < state.log_start.max(state.bounds.compacted_end)
}

impl Partition {
    /// The partition after its leader has reported the log start offset `start`. `None` if nothing changes.
    pub(super) fn with_log_start(&self, start: Offset) -> Option<Self> {
        let epoch = self.leader_epoch;
        let is_recorded = (start >= self.log_start || !self.is_replicated())
            && (self.bounds.lacks_start(start, epoch) || start > self.log_start.max(Offset::ZERO));
        (is_recorded || start > self.log_start).then(|| {
            self.changed(|next| {
                next.log_start = next.log_start.max(start);
                if is_recorded {
                    let deleted = Some(LogEnd {
                        epoch,
                        offset: start,
                    });
                    next.bounds
                        .set_deleted_end(next.bounds.deleted_end.max(deleted));
                }
            })
        })
    }

    /// The partition after its leader has reported that all replicas are compacted up to `end`. `None` if nothing changes.
    pub(super) fn with_compacted_end(&self, end: Offset) -> Option<Self> {
        (end > self.bounds.compacted_end)
            .then(|| self.changed(|next| next.bounds.compacted_end = end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lowered_bounds::deleted_ends;
    use crate::record::{RECORD_LAYOUT_VERSION, decode_records, encode_records};
    use crate::{Candidate, ClusterId, MetadataImage, MetadataRecord, Nodes};
    use corelog_base::model::{NodeId, PartitionIndex, TopicId, TopicPartition};

    const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// Records below 40 are deleted, and all replicas are compacted up to 90.
    fn bounded() -> Partition {
        Partition::new(ALL.into())
            .with_log_start(Offset(40))
            .and_then(|state| state.with_compacted_end(Offset(90)))
            .unwrap()
    }

    #[test]
    fn a_log_start_offset_from_old_metadata_gets_its_deleted_end() {
        let mut state = Partition::new(ALL.into());
        state.log_start = Offset(40);
        let recorded = state.with_log_start(Offset(40)).unwrap();
        assert_eq!(recorded.bounds.deleted_end, bounded().bounds.deleted_end);
    }

    #[test]
    fn a_shrink_and_a_new_replica_keep_the_deleted_end_and_reset_the_compacted_end() {
        let nodes = Nodes::example();
        let mut single = bounded().reassigned(&ALL[..1], 1, &nodes).unwrap();
        single.complete_reassignment(&nodes);
        let grown = single.reassigned(&ALL[..2], 1, &nodes).unwrap();
        assert_eq!(grown.bounds.deleted_end, bounded().bounds.deleted_end);
        assert_eq!(grown.bounds.compacted_end, Offset::ZERO);
    }

    #[test]
    fn an_election_lowers_the_bounds_only_below_level_9() {
        let mut state = bounded();
        let end = LogEnd {
            epoch: LeaderEpoch::FIRST,
            offset: Offset(10),
        };
        state.candidates.push(Candidate { node: ALL[1], end });
        for (level, bounds, accepted_end) in [(8, [10, 10], None), (9, [40, 90], Some(end))] {
            let mut nodes = Nodes::example();
            let finalized = crate::NodeRecord::FeatureLevelFinalized(level);
            nodes.apply(&finalized).unwrap();
            let elected = state.after_unclean_election(&nodes).unwrap();
            assert_eq!(
                [elected.log_start.0, elected.bounds.compacted_end.0],
                bounds
            );
            assert_eq!(elected.reported_log_end(ALL[1]), accepted_end);
        }
    }

    /// After each of the `starts`, an election lowers the log start offset to 0.
    fn after_deletions(starts: &[i64]) -> Partition {
        starts.iter().fold(bounded(), |mut state, start| {
            state.log_start = Offset::ZERO;
            state.leader_epoch.0 += 1;
            state.with_log_start(Offset(*start)).unwrap()
        })
    }

    #[test]
    fn a_deleted_end_stays_until_a_later_one_covers_it() {
        let ends = |starts| {
            let ends = deleted_ends(&after_deletions(starts).bounds);
            Vec::from_iter(ends.map(|end| (end.epoch.0, end.offset.0)))
        };
        assert_eq!(ends(&[30, 20]), [(0, 40), (1, 30), (2, 20)]);
        assert_eq!(ends(&[30, 20, 35]), [(0, 40), (3, 35)]);
        assert_eq!(ends(&[40]), [(1, 40)]);
        assert_eq!(ends(&[4, 3, 2, 1]), [(1, 4), (2, 3), (3, 2), (4, 1)]);
    }

    #[test]
    fn the_bounds_survive_a_snapshot() {
        let state = after_deletions(&[30, 20, 10]);
        let id = TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(7)),
            partition: PartitionIndex(0),
        };
        let mut records = vec![MetadataRecord::TopicCreated {
            topic_id: 7,
            name: "t".into(),
            partitions: vec![(&state).into()],
            settings: Vec::new(),
        }];
        records.extend(MetadataRecord::setting(id, &state));
        let image = MetadataImage::new(ClusterId::from_bits(1));
        let snapshot = image.apply(&records).unwrap().to_records();
        let snapshot = decode_records(RECORD_LAYOUT_VERSION, &encode_records(&snapshot)).unwrap();
        let restored = MetadataImage::from_records(&snapshot).unwrap();
        assert_eq!(restored.partition(id), Some(&state));
    }
}
