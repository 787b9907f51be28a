//! Which part of the partitions each broker leads and follows, with all brokers up and after a failure.
//!
//! The partitions are taken as one topic that is created on a new cluster, and each carries the same load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use corelog_base::model::NodeId;
use corelog_metadata::balance::{self, BrokerState, Goal};
use corelog_metadata::placement::BrokerLoads;

use crate::lost_sets;
use crate::shape::Shape;

/// Limits the simulation time. If brokers times partitions is at most this, the reassignment after a broker loss is simulated for every broker.
/// Otherwise it is simulated once for each set of brokers that have the same replica count, leader count and rack size.
const ALL_REPAIRS_MAX: u64 = 4_096;

/// The worst failure that a plan must survive. A plan for one variant must also survive those listed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failure {
    None,
    Broker,
    Rack,
    /// The loss of `Shape::lost_broker_count` brokers at the same time.
    Brokers,
}

impl Failure {
    fn of_brokers(lost_count: usize) -> Self {
        if lost_count > 1 {
            Self::Brokers
        } else {
            Self::Broker
        }
    }
}

/// What one broker leads and follows, as fractions of all partitions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub led: f64,
    pub followed: f64,
}

impl Share {
    fn even(replication_factor: u64, brokers: u64) -> Self {
        Self {
            led: 1.0 / brokers as f64,
            followed: (replication_factor - 1) as f64 / brokers as f64,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Spread {
    pub shape: Shape,
    /// Every distinct pair of led and followed fractions of the partitions that a broker can end up with, and the failure that leads to it.
    shares: Vec<(Failure, Share)>,
    /// True if `shares` comes from the controller's replica placement. False for the ideal even spread, which treats partitions as divisible.
    pub is_placed: bool,
}

impl Spread {
    /// Runs the controller's replica placement and, with `LostBroker::Heal`, its reassignment after a broker loss. A cluster beyond Corelog's
    /// size limits gets the even spread instead.
    pub fn placed(shape: Shape) -> Self {
        // Placing takes most of a sizing's time, and a list of machines asks for the same shapes.
        static KNOWN: Mutex<BTreeMap<Shape, Spread>> = Mutex::new(BTreeMap::new());
        let known = || KNOWN.lock().expect("no holder panics");
        if let Some(spread) = known().get(&shape) {
            return spread.clone();
        }
        let spread = Self::simulated(shape);
        known().insert(shape, spread.clone());
        spread
    }

    fn simulated(shape: Shape) -> Self {
        if !shape.is_possible() {
            return Self::even(shape);
        }
        // The placement depends on how node ids map to racks. Try both usual numberings, round-robin and rack by rack, and plan for the worse.
        let in_turn: Vec<usize> = (0..shape.brokers)
            .map(|broker| (broker % shape.racks) as usize)
            .collect();
        let mut in_blocks = in_turn.clone();
        in_blocks.sort_unstable();
        let mut counts = BTreeSet::new();
        for racks in BTreeSet::from([in_turn, in_blocks]) {
            Placed::new(shape, &racks).add_counts(&racks, &mut counts);
        }
        let fraction = |count: usize| count as f64 / shape.partitions as f64;
        let shares = counts.into_iter().map(|(failure, led, held)| {
            let (led, followed) = (fraction(led), fraction(held - led));
            (failure, Share { led, followed })
        });
        Self {
            shape,
            shares: shares.collect(),
            is_placed: true,
        }
    }

    /// Stands for the placement of thousands of partitions, which is slow and nearly even.
    pub fn nearly_placed(shape: Shape) -> Self {
        Self {
            is_placed: shape.is_possible(),
            ..Self::even(shape)
        }
    }

    /// The ideal even spread, as if partitions could be split between brokers. No real placement is better.
    pub fn even(shape: Shape) -> Self {
        let all_up = Share::even(shape.replication_factor, shape.brokers);
        let leading = |survivors: u64| {
            let led = 1.0 / survivors as f64;
            let followed = (all_up.led + all_up.followed - led).max(0.0);
            Share { led, followed }
        };
        let mut shares = vec![(Failure::None, all_up)];
        if shape.replication_factor > 1 {
            shares.push((Failure::Broker, leading(shape.brokers - 1)));
        }
        if shape.survives_rack_loss() {
            let largest_rack = shape.brokers.div_ceil(shape.racks);
            shares.push((Failure::Rack, leading(shape.brokers - largest_rack)));
        }
        if shape.lost_broker_count > 1 {
            shares.push((
                Failure::Brokers,
                leading(shape.brokers - shape.lost_broker_count),
            ));
        }
        let spare_count = shape.brokers.saturating_sub(shape.replication_factor);
        for lost_count in (1..=shape.lost_broker_count.min(spare_count)).filter(|_| shape.heals()) {
            let mut healed = Share::even(shape.replication_factor, shape.brokers - lost_count);
            // With one replica in each rack, the rest of a lost broker's rack gets its replicas.
            let rest_of_rack = (shape.brokers / shape.racks).saturating_sub(lost_count);
            if shape.racks == shape.replication_factor && rest_of_rack > 0 {
                healed.followed = 1.0 / rest_of_rack as f64 - healed.led;
            }
            shares.push((Failure::of_brokers(lost_count as usize), healed));
        }
        Self {
            shape,
            shares,
            is_placed: false,
        }
    }

    /// The same placement, in which only brokers get lost.
    pub fn without_rack_loss(&self) -> Self {
        let mut spread = self.clone();
        spread
            .shares
            .retain(|(failure, _)| *failure != Failure::Rack);
        spread
    }

    /// Every `Share` (the fractions of partitions led and followed) that a broker has with all brokers up, or after a failure up to `worst`.
    pub fn shares(&self, worst: Failure) -> impl Iterator<Item = Share> {
        let possible = self.shares.iter().filter(move |share| share.0 <= worst);
        possible.map(|(_, share)| *share)
    }

    /// Scales up `share`, the fractions of all partitions that a broker leads and follows, as if all its `disks` were as busy as its busiest disk.
    ///
    /// A broker puts a new replica on the disk with the fewest replicas, so the disks' replica counts differ by at most one. It ignores
    /// leadership when doing so, and with the usual numbers of disks and racks, its leaders end up on the same few disks. So the busiest disk is
    /// assumed to hold as many of the broker's leaders as it can.
    pub fn at_fullest_disk(&self, share: Share, disks: u64) -> Share {
        if disks == 1 || !self.is_placed {
            return share;
        }
        let held = self.replicas(share.led + share.followed).div_ceil(disks);
        let led = self.replicas(share.led).min(held);
        let fraction = |count: u64| (count * disks) as f64 / self.shape.partitions as f64;
        Share {
            led: fraction(led),
            followed: fraction(held - led),
        }
    }

    /// The number of replicas on the fullest disk of the fullest broker, if each broker has `disks` disks.
    pub fn replicas_max(&self, disks: u64) -> u64 {
        self.replicas(self.held_max()).div_ceil(disks).max(1)
    }

    fn replicas(&self, fraction: f64) -> u64 {
        (fraction * self.shape.partitions as f64).round() as u64
    }

    /// The fraction of all partitions of which the fullest broker holds a replica.
    pub fn held_max(&self) -> f64 {
        self.held_after(Failure::None)
    }

    /// The same after any failure up to `worst`. Only healing makes it higher.
    pub fn held_after(&self, worst: Failure) -> f64 {
        let held = |share: Share| share.led + share.followed;
        self.shares(worst).map(held).fold(0.0, f64::max)
    }
}

/// The replica placement of one topic. Brokers and partitions are identified by their indexes.
struct Placed {
    shape: Shape,
    replicas: Vec<Vec<usize>>,
    /// For each broker, the partitions that it leads.
    led: Vec<Vec<usize>>,
    held_counts: Vec<usize>,
}

impl Placed {
    fn new(shape: Shape, racks: &[usize]) -> Self {
        let (partitions, factor) = (shape.partitions as usize, shape.replication_factor as usize);
        let replicas: Vec<Vec<usize>> = BrokerLoads::of_new_cluster(racks)
            .spread(&[], partitions, factor)
            .expect("no broker is fenced")
            .iter()
            .map(|nodes| nodes.iter().map(|node| node.0 as usize).collect())
            .collect();
        let (mut led, mut held_counts) = (vec![Vec::new(); racks.len()], vec![0; racks.len()]);
        for (partition, brokers) in replicas.iter().enumerate() {
            led[brokers[0]].push(partition);
            brokers.iter().for_each(|broker| held_counts[*broker] += 1);
        }
        Self {
            shape,
            replicas,
            led,
            held_counts,
        }
    }

    /// Inserts into `counts`, for each possible failure and each surviving broker, how many partitions that broker leads and holds afterwards.
    fn add_counts(&self, racks: &[usize], counts: &mut BTreeSet<(Failure, usize, usize)>) {
        let brokers = 0..racks.len();
        // If several replicas could become the new leader, the choice depends on the order of partitions and failures. Allow for that with
        // one extra leadership on each broker that gains any.
        let depends_on_order = (3..self.shape.brokers).contains(&self.shape.replication_factor);
        let mut add = |failure, lost: &[usize]| {
            let led = self.led_after(lost);
            for broker in brokers.clone().filter(|broker| !lost.contains(broker)) {
                let (count, held) = (led[broker].len(), self.held_counts[broker]);
                let margin = usize::from(depends_on_order && count > self.led[broker].len());
                counts.insert((failure, (count + margin).min(held), held));
            }
            led.iter().map(Vec::len).max().unwrap_or(0)
        };
        add(Failure::None, &[]);
        for broker in brokers.clone() {
            add(Failure::Broker, &[broker]);
        }
        if self.shape.survives_rack_loss() {
            for rack in 0..self.shape.racks as usize {
                let lost = brokers.clone().filter(|broker| racks[*broker] == rack);
                add(Failure::Rack, &lost.collect::<Vec<_>>());
            }
        }
        let worst_sets = lost_sets::search(self.shape, |lost| add(Failure::Brokers, lost));
        if self.shape.heals() {
            let single = self
                .brokers_to_repair(racks)
                .into_iter()
                .map(|lost| vec![lost]);
            for lost in single
                .chain(worst_sets)
                .chain(lost_sets::within_racks(self.shape, racks))
            {
                self.add_healed_counts(racks, &lost, usize::from(depends_on_order), counts);
            }
        }
    }

    fn brokers_to_repair(&self, racks: &[usize]) -> Vec<usize> {
        let repairs_all = self.shape.brokers * self.shape.partitions <= ALL_REPAIRS_MAX;
        let mut kinds = BTreeSet::new();
        let is_new_kind = |broker: &usize| {
            let rack_size = racks.iter().filter(|rack| **rack == racks[*broker]).count();
            repairs_all
                || kinds.insert((
                    rack_size,
                    self.held_counts[*broker],
                    self.led[*broker].len(),
                ))
        };
        (0..racks.len()).filter(is_new_kind).collect()
    }

    /// Inserts into `counts` each broker's leader and replica counts after the replicas of the
    /// `lost` brokers are reassigned. It inserts two cases: with the leaders that were elected at
    /// the failure, and after the preferred leader election for the new replica lists.
    fn add_healed_counts(
        &self,
        racks: &[usize],
        lost: &[usize],
        margin: usize,
        counts: &mut BTreeSet<(Failure, usize, usize)>,
    ) {
        let (mut preferred, mut held) = (vec![0; racks.len()], vec![0; racks.len()]);
        for replicas in self.repaired(racks, lost) {
            preferred[replicas[0].0 as usize] += 1;
            replicas.iter().for_each(|node| held[node.0 as usize] += 1);
        }
        let led = self.led_after(lost);
        for broker in (0..racks.len()).filter(|broker| !lost.contains(broker)) {
            let count = led[broker].len();
            let count = count
                + if count > self.led[broker].len() {
                    margin
                } else {
                    0
                };
            for led in [count.min(held[broker]), preferred[broker]] {
                counts.insert((Failure::of_brokers(lost.len()), led, held[broker]));
            }
        }
    }

    /// The replicas of each partition after the loss of the `lost` brokers, as self-healing and
    /// `corelog cluster drain` would reassign them.
    fn repaired(&self, racks: &[usize], lost: &[usize]) -> Vec<Vec<NodeId>> {
        let node = |broker: &usize| NodeId(*broker as i32);
        let broker = |(broker, rack): (usize, &usize)| balance::Broker {
            node: node(&broker),
            rack: Some(rack.to_string()),
            state: if lost.contains(&broker) {
                BrokerState::Leaving
            } else {
                BrokerState::Open
            },
            room_bytes: u64::MAX,
        };
        let partition = |replicas: &Vec<usize>| balance::Partition {
            topic: 0,
            replicas: replicas.iter().map(node).collect(),
            replication_factor: replicas.len(),
            size_bytes: 1,
            is_pinned: false,
        };
        let brokers: Vec<_> = racks.iter().enumerate().map(broker).collect();
        let mut partitions: Vec<_> = self.replicas.iter().map(partition).collect();
        for planned in balance::plan(&brokers, &partitions, Goal::Repair).moves {
            partitions[planned.partition].replicas = planned.target;
        }
        partitions
            .into_iter()
            .map(|partition| partition.replicas)
            .collect()
    }

    /// Returns the partitions that each broker leads after the `lost` brokers are fenced one after another. As in the controller, the new
    /// leader is the replica that leads the fewest partitions.
    fn led_after(&self, lost: &[usize]) -> Vec<Vec<usize>> {
        let mut led = self.led.clone();
        let mut is_up = vec![true; led.len()];
        for &broker in lost {
            is_up[broker] = false;
            let mut leaderless = std::mem::take(&mut led[broker]);
            leaderless.sort_unstable();
            for partition in leaderless {
                let running = self.replicas[partition].iter().filter(|at| is_up[**at]);
                if let Some(&successor) = running.min_by_key(|at| led[**at].len()) {
                    led[successor].push(partition);
                }
            }
        }
        led
    }
}
