//! Maps partitions to leaders and picks the next partition round-robin. A broker is identified by its index in `addresses`, which does not
//! change when leaders move.

use std::collections::VecDeque;

use crate::kafka::client::cluster::BrokerAddress;

#[derive(Default)]
pub struct Routes {
    addresses: Vec<BrokerAddress>,
    /// The broker index of each partition's leader.
    leaders: Vec<usize>,
    /// For each broker, the partitions that it leads, in round-robin order. The partition at the front gets the next batch.
    led: Vec<VecDeque<usize>>,
    /// For each partition, the value of the batch counter `turn_count` when it last got a batch. The lowest value has waited longest.
    last_turns: Vec<usize>,
    turn_count: usize,
}

impl Routes {
    pub fn new(leaders: &[BrokerAddress], first_partition: usize) -> Self {
        let count = leaders.len();
        let mut routes = Self {
            last_turns: (0..count)
                .map(|it| (it + count - first_partition % count) % count)
                .collect(),
            turn_count: count,
            ..Self::default()
        };
        routes.follow(leaders);
        routes
    }

    pub fn follow(&mut self, leaders: &[BrokerAddress]) {
        let number = |leader: &BrokerAddress| {
            self.addresses
                .iter()
                .position(|it| it == leader)
                .unwrap_or_else(|| {
                    self.addresses.push(leader.clone());
                    self.addresses.len() - 1
                })
        };
        self.leaders = leaders.iter().map(number).collect();
        self.led = vec![VecDeque::new(); self.addresses.len()];
        let mut in_turn: Vec<_> = (0..leaders.len()).collect();
        in_turn.sort_by_key(|it| self.last_turns[*it]);
        for partition in in_turn {
            self.led[self.leaders[partition]].push_back(partition);
        }
    }

    pub fn addresses(&self) -> &[BrokerAddress] {
        &self.addresses
    }

    pub fn leader_of(&self, partition: usize) -> usize {
        self.leaders[partition]
    }

    pub fn led_count(&self, broker: usize) -> usize {
        self.led[broker].len()
    }

    /// Picks the broker for the next request: of those that `is_ready` accepts, the leader of the partition that has gone longest without a batch.
    pub fn next_broker(&self, is_ready: impl Fn(usize) -> bool) -> Option<usize> {
        let ready = (0..self.led.len()).filter(|it| self.led_count(*it) > 0 && is_ready(*it));
        ready.min_by_key(|it| self.last_turns[self.led[*it][0]])
    }

    /// Picks the partition for the next batch to this broker: of those that it leads, the one that has waited longest.
    pub fn take_partition(&mut self, broker: usize) -> usize {
        let partition = self.led[broker][0];
        self.led[broker].rotate_left(1);
        self.turn_count += 1;
        self.last_turns[partition] = self.turn_count;
        partition
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaders(names: &str) -> Vec<BrokerAddress> {
        names.chars().map(|it| BrokerAddress(it.into())).collect()
    }

    fn request<const BATCHES: usize>(routes: &mut Routes) -> [usize; BATCHES] {
        let broker = routes.next_broker(|_| true).unwrap();

        [(); BATCHES].map(|()| routes.take_partition(broker))
    }

    #[test]
    fn single_batches_rotate_over_the_partitions_whatever_their_leaders() {
        let mut routes = Routes::new(&leaders("abaa"), 2);
        assert_eq!(
            [(); 5].map(|()| request(&mut routes)),
            [[2], [3], [0], [1], [2]]
        );
    }

    #[test]
    fn a_request_takes_partitions_of_its_broker_that_lie_apart() {
        let mut routes = Routes::new(&leaders("ababab"), 0);
        assert_eq!(
            [(); 3].map(|()| request(&mut routes)),
            [[0, 2], [1, 3], [4, 0]]
        );
    }

    #[test]
    fn a_broker_that_leads_nothing_keeps_its_index_and_is_skipped() {
        let mut routes = Routes::new(&leaders("ab"), 0);
        routes.follow(&leaders("cb"));
        assert_eq!(routes.addresses(), leaders("abc"));
        assert_eq!(
            (routes.next_broker(|it| it == 0), routes.leader_of(0)),
            (None, 2)
        );
    }

    #[test]
    fn a_request_for_two_partitions_moves_both_to_the_end_of_the_rotation() {
        let mut routes = Routes::new(&leaders("aba"), 0);
        for _ in 0..3 {
            assert_eq!((request(&mut routes), request(&mut routes)), ([0, 2], [1]));
        }
    }
}
