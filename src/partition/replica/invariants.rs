//! Checks the invariants that [`Replica`] lists. The log checks its own, because the shard also changes the log directly.

use super::{Replica, Role};
use crate::fetch_waiters::WaitsForBytes;

impl<A, W: WaitsForBytes> Replica<A, W> {
    pub(super) fn assert_invariants(&self) {
        let (high_watermark, durable) = (self.high_watermark(), self.durable_end());
        let (written, end) = (self.log.durable().offset, self.log.end().offset);
        assert!(
            high_watermark <= durable && durable <= written && written <= end,
            "only durable records are acknowledged: {high_watermark}, {durable}, {written}, {end}"
        );
        if !cfg!(debug_assertions) {
            return;
        }
        assert_eq!(
            self.committed_mark.appended_end(),
            end,
            "the high watermark knows of every append"
        );
        assert!(
            self.counted_stable_end.offset <= high_watermark,
            "only committed records are stable"
        );
        match &self.role {
            Role::Leader(leader) => leader.assert_invariants(high_watermark, durable, end),
            Role::Follower(_) => {}
            Role::Resigned => assert!(
                self.waiters.is_empty() && self.stable_waiters.is_empty(),
                "no fetch waits on a replica without a role"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::replica::*;
    use corelog_io::chunk::ChunkPool;
    use corelog_storage::index::index_builder::IndexBuilder;
    use corelog_storage::log::LogSettings;
    use corelog_storage::recovery::recover::{ActiveSegmentInfo, FoundLog};
    use corelog_storage::segment::active_segment::RollRules;
    use corelog_storage::segment::segment_key::LogId;
    use corelog_storage::segment::segment_times::SegmentTimes;

    struct Fetch;

    impl WaitsForBytes for Fetch {
        fn count(&mut self, _: u64) -> bool {
            false
        }

        fn is_over(&self) -> bool {
            false
        }
    }

    /// Builds a replica with ten durable records, of which none is committed.
    fn replica() -> Replica<(), Fetch> {
        let settings = LogSettings {
            roll: RollRules {
                segment_bytes: 1 << 20,
                segment_ms: 1,
                jitter_ms: 0,
                index_entries_max: 1,
            },
            index_interval_bytes: 1,
        };
        let found = FoundLog {
            start: Offset::ZERO,
            end: Offset(10),
            sealed: Vec::new(),
            active: ActiveSegmentInfo {
                base_offset: Offset(0),
                size_bytes: 4096,
                indexes: IndexBuilder::new(Offset(0), 1),
                saved: Default::default(),
            },
            active_times: SegmentTimes::EMPTY,
            epochs: Default::default(),
            tail_page: Box::default(),
        };
        let log = Log::open(LogId(1), "t-0".into(), settings, ChunkPool::new(0), found);
        Replica::new(
            log,
            ProducerState::default(),
            LogMark::segment_start(Offset::ZERO),
            1,
        )
    }

    fn leader(inherited_end: i64, acks: Acks) -> Role<()> {
        let mut leader = Leader::new(LeaderEpoch::FIRST, Offset(inherited_end), Monotonic::ZERO);
        leader.wait_for_ack(acks, Offset(10), ());
        Role::Leader(Box::new(leader))
    }

    #[test]
    #[should_panic(expected = "only durable")]
    fn the_high_watermark_does_not_pass_the_durable_end() {
        let mut replica = replica();
        replica.durable = DurableEnd::new(1, Offset(9));
        replica.committed_mark.advance(Offset(10));
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "only durable")]
    fn the_durable_end_does_not_pass_the_written_records() {
        let mut replica = replica();
        replica.durable = DurableEnd::new(1, Offset(11));
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "every append")]
    fn no_append_bypasses_the_high_watermark() {
        let mut replica = replica();
        replica.committed_mark = HighWatermark::new(replica.committed_mark());
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "are stable")]
    fn uncommitted_records_are_not_stable() {
        let mut replica = replica();
        replica.counted_stable_end = replica.log.end();
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "without a role")]
    fn a_fetch_does_not_outlive_the_role() {
        let mut replica = replica();
        replica.waiters.push(Fetch, 1);
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "inherited")]
    fn a_leader_keeps_its_inherited_records() {
        let mut replica = replica();
        replica.role = leader(11, Acks::All);
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "below the durable end")]
    fn a_durable_batch_is_acknowledged() {
        let mut replica = replica();
        replica.role = leader(0, Acks::Leader);
        replica.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "below the high watermark")]
    fn a_committed_batch_is_acknowledged() {
        let mut replica = replica();
        replica.role = leader(0, Acks::All);
        replica.committed_mark.advance(Offset(10));
        replica.assert_invariants();
    }
}
