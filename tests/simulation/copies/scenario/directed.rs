//! Repeats the one step that can expose a planted fault. Random faults would need many seeds for these, and other ones after each change
//! of the broker.

use corelog_io::planted::Planted;
use corelog_io::simulation::NetworkFaults;

use super::Scenario;
use crate::copies::load::Topic;

const ROUND_COUNT: usize = 6;

impl Scenario {
    /// Call this when the clients have started.
    pub(super) fn provoke(&mut self, planted: Option<Planted>) -> Option<()> {
        let step: fn(&mut Self) -> Option<()> = match planted {
            Some(Planted::StaleDiskTrusted) => {
                return self.without_moves(Self::restore_disks_one_by_one);
            }
            Some(
                Planted::LoneAckWithoutLease
                | Planted::LeaderCheckSkipped
                | Planted::TruncationSkipped,
            ) => Self::isolate_leader,
            Some(Planted::LeaseFromAnswer) => Self::answer_leader_late,
            Some(Planted::RestartedReplicaTrusted | Planted::UncleanElectionByDefault) => {
                Self::damage_one_of_all_killed
            }
            Some(Planted::MissingRingIgnored) => Self::damage_journals,
            Some(Planted::CachingMarkIgnored) => Self::cache_writes,
            Some(Planted::DurableAcrossHole) => Self::stall_all_segment_writes,
            Some(Planted::TimedOutGroupWriteDropped) => Self::outlast_group_writes,
            Some(Planted::EndTxnBeforePrepare) => Self::kill_coordinator_at_acknowledgement,
            Some(Planted::ClassicMarkerIgnored) => Self::delay_messages,
            _ => return Some(()),
        };
        for _ in 0..ROUND_COUNT {
            step(self)?;
            self.heal()?;
            self.stage.run_for(500)?;
        }
        Some(())
    }

    fn leader(&self) -> usize {
        let leader = self.load.state(Topic::Kept).leader;
        leader.map_or(self.stage.first_broker, |node| node.0 as usize)
    }

    /// Clients still reach the leader, while the other nodes replace it.
    fn isolate_leader(&mut self) -> Option<()> {
        let host = self.stage.machines[self.leader()].host;
        self.stage.counts.link_cuts += 1;
        self.stage.set_links(|from, to| from != host && to != host);
        self.stage.run_for(5_000)
    }

    fn answer_leader_late(&mut self) -> Option<()> {
        self.answer_late(self.leader())
    }

    fn stall_all_segment_writes(&mut self) -> Option<()> {
        (0..self.stage.machines.len()).for_each(|at| self.stall_segment_writes(at));
        self.stage.run_for(3_000)?;
        self.stage.kill(self.leader());
        Some(())
    }

    fn delay_messages(&mut self) -> Option<()> {
        self.stage.world.set_network_faults(NetworkFaults {
            late_share: 0.2,
            ..NetworkFaults::default()
        });
        self.stage.run_for(6_000)
    }
}
