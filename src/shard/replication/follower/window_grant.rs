//! Decides how large a flow-control window one connection grants to its leader.
//!
//! Half of the broker's replication memory is divided evenly among the shards and their
//! connections, so no connection ever waits for another. The other half is lent to the connections
//! whose leaders ask for more. A hot partition's window therefore does not shrink with the number of
//! shards or leaders. If the leaders ask for more than there is, each gets the same fraction.

use crate::shared_budgets::{SharedBudgets, Usage};
use corelog_partition::replication::window::{WINDOW_BYTES_MAX, WINDOW_BYTES_MIN};
use corelog_peer::replication_message::WindowDemand;

pub struct WindowGrant {
    /// One shard's share of the replication memory.
    shard_bytes: usize,
    lendable_bytes: usize,
    /// The window without a loan.
    own_bytes: usize,
    /// `None` until the leader of an open connection has sent one.
    demand: Option<WindowDemand>,
    loan: Usage,
    wanted_loan: Usage,
}

impl WindowGrant {
    /// The broker has `broker_bytes` for replication, of which `shard_bytes` are this shard's share.
    pub fn new(budgets: &SharedBudgets, shard_bytes: usize, broker_bytes: usize) -> Self {
        Self {
            shard_bytes,
            lendable_bytes: broker_bytes / 2,
            own_bytes: WINDOW_BYTES_MIN,
            demand: Some(WindowDemand::default()),
            loan: budgets.window_loans.usage(),
            wanted_loan: budgets.wanted_window_loans.usage(),
        }
    }

    /// `count` is the number of leader shards that this shard follows.
    pub fn set_connection_count(&mut self, count: usize) {
        self.own_bytes = (self.shard_bytes / 2 / count).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }

    pub fn on_connected(&mut self) {
        self.demand = None;
    }

    pub fn on_demand(&mut self, demand: WindowDemand) {
        self.demand = Some(demand);
    }

    /// Returns the loan.
    pub fn on_disconnected(&mut self) {
        self.on_demand(WindowDemand::default());
        self.renew();
    }

    /// Adapts the loan to the demand of all leaders, and returns the window to grant.
    pub fn renew(&mut self) -> usize {
        // A leader that sends no demand gets an even share of both halves.
        let demand = self.demand.unwrap_or(WindowDemand {
            wanted_bytes: 2 * self.own_bytes,
            used_bytes: 0,
        });
        let above_own = |bytes: usize| bytes.min(WINDOW_BYTES_MAX).saturating_sub(self.own_bytes);
        let wanted_bytes = above_own(demand.wanted_bytes);
        self.wanted_loan.set(wanted_bytes);
        let all_wanted_bytes = wanted_bytes + self.wanted_loan.of_others_bytes();
        let fraction = (self.lendable_bytes as f64 / all_wanted_bytes.max(1) as f64).min(1.0);
        let free_bytes = self
            .lendable_bytes
            .saturating_sub(self.loan.of_others_bytes());
        let loan_bytes = free_bytes.min((wanted_bytes as f64 * fraction) as usize);
        self.loan.set(loan_bytes.max(above_own(demand.used_bytes)));
        self.own_bytes + loan_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// The idle connections of a broker whose shards each follow `leader_count` leader shards.
    fn connections(
        broker_bytes: usize,
        shard_count: usize,
        leader_count: usize,
    ) -> Vec<WindowGrant> {
        let budgets = SharedBudgets::default();
        let connect = |_| {
            let mut grant = WindowGrant::new(&budgets, broker_bytes / shard_count, broker_bytes);
            grant.set_connection_count(leader_count);
            ask(&mut grant, WINDOW_BYTES_MIN, 0);
            grant
        };
        (0..shard_count * leader_count).map(connect).collect()
    }

    fn ask(grant: &mut WindowGrant, wanted_bytes: usize, used_bytes: usize) -> usize {
        grant.on_demand(WindowDemand {
            wanted_bytes,
            used_bytes,
        });
        grant.renew()
    }

    #[test]
    fn a_hot_connection_gets_the_whole_window_with_any_number_of_shards_and_leaders() {
        for (shard_count, leader_count) in [(2, 1), (2, 30), (63, 2), (63, 30)] {
            let mut all = connections(32 * MIB, shard_count, leader_count);
            assert_eq!(ask(&mut all[0], usize::MAX, 0), WINDOW_BYTES_MAX);
        }
    }

    #[test]
    fn hot_connections_share_the_memory_evenly_and_never_exceed_it() {
        let mut all = connections(8 * MIB, 2, 4);
        let mut windows = Vec::from_iter(all.iter_mut().map(WindowGrant::renew));
        for index in (0..all.len()).cycle().take(3 * all.len()) {
            windows[index] = ask(&mut all[index], WINDOW_BYTES_MAX, 0);
            assert!(windows.iter().sum::<usize>() <= 8 * MIB, "{windows:?}");
        }
        assert!(
            windows.iter().all(|bytes| bytes.abs_diff(MIB) <= 1),
            "{windows:?}"
        );
    }

    #[test]
    fn a_loan_is_lent_again_only_when_its_batches_are_written_or_its_connection_has_closed() {
        let mut all = connections(8 * MIB, 2, 1);
        assert_eq!(ask(&mut all[0], 6 * MIB, 0), 6 * MIB);
        assert_eq!(ask(&mut all[1], 6 * MIB, 0), 2 * MIB);
        assert_eq!(ask(&mut all[0], 6 * MIB, 5 * MIB), 4 * MIB);
        assert_eq!(all[1].renew(), 3 * MIB);
        all[0].on_disconnected();
        assert_eq!(all[1].renew(), 6 * MIB);
    }

    #[test]
    fn a_leader_that_sends_no_demand_gets_an_even_share() {
        let mut all = connections(8 * MIB, 2, 2);
        all.iter_mut().for_each(WindowGrant::on_connected);
        assert!(all.iter_mut().all(|grant| grant.renew() == 2 * MIB));
    }
}
