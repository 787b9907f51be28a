//! Which broker a producer sends each partition to, and whose turn it is. A broker is known by a number that it keeps when leaders move.

use std::collections::VecDeque;

use crate::client::cluster::BrokerAddress;

#[derive(Default)]
pub struct Routes {
    addresses: Vec<BrokerAddress>,
    /// By partition.
    leaders: Vec<usize>,
    /// By broker, the next in turn first.
    led: Vec<VecDeque<usize>>,
    /// The leader of this partition gets the next request.
    turn: usize,
}

impl Routes {
    pub fn new(leaders: &[BrokerAddress], first_partition: usize) -> Self {
        let mut routes = Self {
            turn: first_partition,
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
        for partition in self.in_turn() {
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

    /// The next broker in turn that can take a request. Each has as many turns as it leads partitions.
    pub fn next_broker(&self, is_ready: impl Fn(usize) -> bool) -> Option<usize> {
        (0..self.led.len()).find(|it| self.led_count(*it) > 0 && is_ready(*it))?;
        self.in_turn()
            .map(|it| self.leaders[it])
            .find(|it| is_ready(*it))
    }

    /// It has had a request.
    pub fn pass_turn(&mut self, broker: usize) {
        self.turn = 1 + self
            .in_turn()
            .find(|it| self.leaders[*it] == broker)
            .expect("it leads");
    }

    /// The one of that broker's that has waited longest.
    pub fn take_partition(&mut self, broker: usize) -> usize {
        let partition = self.led[broker][0];
        self.led[broker].rotate_left(1);
        partition
    }

    fn in_turn(&self) -> impl Iterator<Item = usize> + use<> {
        let count = self.leaders.len();
        (self.turn..self.turn + count).map(move |it| it % count)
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
        routes.pass_turn(broker);
        [(); BATCHES].map(|()| routes.take_partition(broker))
    }

    #[test]
    fn single_batches_go_round_the_partitions_however_they_are_led() {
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
    fn a_broker_that_leads_nothing_keeps_its_number_and_has_no_turn() {
        let mut routes = Routes::new(&leaders("ab"), 0);
        routes.follow(&leaders("cb"));
        assert_eq!(routes.addresses(), leaders("abc"));
        assert_eq!(
            (routes.next_broker(|it| it == 0), routes.leader_of(0)),
            (None, 2)
        );
    }
}
