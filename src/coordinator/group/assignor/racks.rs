//! Exchanges partitions among the members of one subscription until as many as possible have a replica in their member's rack.
//!
//! The racks are the nodes of a graph, and an edge moves one partition from a member in one rack to a member in another. A cycle leaves every
//! member's partition count unchanged, and a cycle of negative cost makes more partitions rack-local. Without such a cycle the assignment is
//! optimal. If the partitions do not divide evenly, some members have one "spare" partition more than the others. One extra graph node
//! represents those: a cycle through it lets a member in another rack have the spare partition instead.

use std::collections::{BTreeMap, BTreeSet};

use super::owners::Owners;
use crate::group::cluster::RackSet;

/// The cost of assigning a partition to a member whose rack has no replica of it. Taking a partition from its previous owner costs only 1, so
/// rack locality outweighs stickiness, even in an exchange in which every partition leaves its previous owner.
const LOCALITY_COST: i64 = 128;

/// What matters about a partition in this search: its replicas' racks, and whether it is still with its previous owner. Partitions of the same
/// `Kind` are interchangeable.
type Kind = (RackSet, bool);

/// The members in one rack.
#[derive(Default)]
struct Pool {
    rack: RackSet,
    /// The members that have one partition more than the rest, when the partitions do not divide evenly. `lighter` has the other members.
    fuller: BTreeSet<usize>,
    lighter: BTreeSet<usize>,
    /// The partitions of these members, grouped by `Kind`. No list is empty.
    partitions: BTreeMap<Kind, Vec<usize>>,
}

#[derive(Clone, Copy)]
enum Edge {
    Move {
        from: usize,
        to: usize,
        kind: Kind,
    },
    /// A member in the rack with this index ends up with one partition less.
    Shrink(usize),
    /// A member in the rack with this index ends up with one partition more.
    Grow(usize),
}

pub fn improve_locality(owners: &mut Owners<'_>, members: &[usize]) {
    let problem = owners.problem();
    let rack_of = |member: usize| problem.members[member].rack;
    let racks: BTreeSet<RackSet> = members.iter().map(|&member| rack_of(member)).collect();
    let loads = || members.iter().map(|&member| owners.load(member));
    let load_min = loads().min().unwrap_or(0);
    if racks.len() < 2 || loads().any(|load| load > load_min + 1) {
        return;
    }
    let pools = racks.into_iter().map(|rack| Pool {
        rack,
        ..Pool::default()
    });
    let mut pools: Vec<Pool> = pools.collect();
    for &member in members {
        let index = pools.partition_point(|pool| pool.rack < rack_of(member));
        let pool = &mut pools[index];
        if owners.load(member) > load_min {
            pool.fuller.insert(member);
        } else {
            pool.lighter.insert(member);
        }
        for &partition in owners.held(member).into_iter().flatten() {
            pool.add(owners, partition);
        }
    }
    while owners.may_search()
        && let Some(cycle) = find_gainful_cycle(owners, &pools)
    {
        while cycle.iter().all(|edge| edge.is_open(&pools)) {
            rotate(owners, &mut pools, &cycle);
        }
    }
}

impl Pool {
    fn add(&mut self, owners: &Owners<'_>, partition: usize) {
        let racks = owners.problem().partitions[partition].racks;
        let kind = (racks, owners.is_kept(partition));
        self.partitions.entry(kind).or_default().push(partition);
    }

    fn take(&mut self, kind: Kind) -> usize {
        let list = self.partitions.get_mut(&kind).expect("the edge is open");
        let partition = list.pop().expect("no list is empty");
        if list.is_empty() {
            self.partitions.remove(&kind);
        }
        partition
    }

    /// Restores the balance after member `giver` has lost a partition. If `giver` was already among the members with the fewest partitions, it gets
    /// one from a member of the same rack that has more.
    fn shrink(&mut self, owners: &mut Owners<'_>, giver: usize) {
        if self.fuller.remove(&giver) {
            self.lighter.insert(giver);
            return;
        }
        let fuller = self.fuller.pop_first().expect("the edge is open");
        let spare = owners.held(fuller).into_iter().flatten().next().copied();
        owners.give(spare.expect("a fuller member has a partition"), giver);
        self.lighter.insert(fuller);
    }

    fn grow(&mut self) -> usize {
        let member = self.lighter.pop_first().expect("the edge is open");
        self.fuller.insert(member);
        member
    }
}

impl Edge {
    fn is_open(self, pools: &[Pool]) -> bool {
        match self {
            Self::Move { from, kind, .. } => pools[from].partitions.contains_key(&kind),
            Self::Shrink(pool) => !pools[pool].fuller.is_empty(),
            Self::Grow(pool) => !pools[pool].lighter.is_empty(),
        }
    }

    /// The graph nodes at the start and the end of this edge. Each is a rack's index, or `spare_node`: the extra node through which a member in one
    /// rack ends up with one partition less and a member in another with one more.
    fn ends(self, spare_node: usize) -> (usize, usize) {
        match self {
            Self::Move { from, to, .. } => (from, to),
            Self::Shrink(pool) => (spare_node, pool),
            Self::Grow(pool) => (pool, spare_node),
        }
    }
}

/// Builds the graph: the cheapest edge for each pair of nodes, with its cost.
fn edges_of(owners: &Owners<'_>, pools: &[Pool]) -> Vec<(Edge, i64)> {
    let mut edges = Vec::new();
    for (from, pool) in pools.iter().enumerate() {
        owners.count_steps(pools.len() * pool.partitions.len());
        for (to, other) in pools.iter().enumerate().filter(|(to, _)| *to != from) {
            let moves = pool.partitions.keys().map(|&kind| {
                let (racks, is_kept) = kind;
                let lost =
                    i64::from(racks.overlaps(pool.rack)) - i64::from(racks.overlaps(other.rack));
                let cost = lost * LOCALITY_COST + i64::from(is_kept);
                (Edge::Move { from, to, kind }, cost)
            });
            edges.extend(moves.min_by_key(|(_, cost)| *cost));
        }
        let spare_edges = [Edge::Shrink(from), Edge::Grow(from)].into_iter();
        let open = spare_edges.filter(|edge| edge.is_open(pools));
        edges.extend(open.map(|edge| (edge, 0)));
    }
    edges
}

/// Finds a cycle of negative cost with the Bellman-Ford algorithm. Each edge of the result ends where the next begins.
fn find_gainful_cycle(owners: &Owners<'_>, pools: &[Pool]) -> Option<Vec<Edge>> {
    let edges = edges_of(owners, pools);
    let (spare_node, node_count) = (pools.len(), pools.len() + 1);
    let mut distances = vec![0; node_count];
    let mut arrivals: Vec<Option<Edge>> = vec![None; node_count];
    let mut node = 0;
    for _ in 0..node_count {
        owners.count_steps(edges.len());
        let mut improved = None;
        for &(edge, cost) in &edges {
            let (from, to) = edge.ends(spare_node);
            if distances[from] + cost < distances[to] {
                distances[to] = distances[from] + cost;
                arrivals[to] = Some(edge);
                improved = Some(to);
            }
        }
        node = improved?;
    }
    // Follow the predecessors back until `node` is on the cycle. A node that improved in the last round is on a negative cycle or reachable from one.
    for _ in 0..node_count {
        node = arrivals[node]?.ends(spare_node).0;
    }
    let (start, mut cycle) = (node, Vec::new());
    while cycle.is_empty() || node != start {
        let edge = arrivals[node]?;
        cycle.push(edge);
        node = edge.ends(spare_node).0;
    }
    cycle.reverse();
    Some(cycle)
}

/// Performs the partition moves of a cycle of racks. In each rack, the member that gives up a partition receives the incoming one.
fn rotate(owners: &mut Owners<'_>, pools: &mut [Pool], cycle: &[Edge]) {
    let mut moved = Vec::new();
    // For each rack (pool index) on the cycle, the member that receives the incoming partition.
    let mut vacancies = BTreeMap::new();
    for &edge in cycle {
        match edge {
            Edge::Move { from, to, kind } => {
                let partition = pools[from].take(kind);
                let giver = owners.owner(partition).expect("all partitions are placed");
                vacancies.insert(from, giver);
                moved.push((partition, to));
            }
            Edge::Grow(pool) => {
                vacancies.insert(pool, pools[pool].grow());
            }
            Edge::Shrink(_) => {}
        }
    }
    for (partition, to) in moved {
        owners.give(partition, vacancies[&to]);
        pools[to].add(owners, partition);
    }
    for &edge in cycle {
        if let Edge::Shrink(pool) = edge {
            pools[pool].shrink(owners, vacancies[&pool]);
        }
    }
}
