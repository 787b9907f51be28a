//! Chooses which replicas move between the disks of one broker. These functions only compute.
//!
//! A disk's load is the used fraction of its capacity. Each replica moves at most once. The space that a move frees is not available to other
//! moves, because all moves of a plan start together.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Two disks count as balanced if their loads (used fractions) differ by at most this fraction of the average load that the replicas cause.
const TOLERANCE: f64 = 0.05;

/// Files other than replicas count towards a disk's load only above a baseline: their lowest share of any open disk's capacity, plus this
/// fraction. Journal files and preallocated space would otherwise decide the plan for nearly empty disks.
const OTHER_SHARE_IGNORED: f64 = 0.02;

/// A replica of at most this fraction of the average replica size counts as small: moving it hardly changes a disk's usage.
const SMALL_SIZE_RATIO: f64 = 0.1;

/// A moved replica may be up to this multiple of the bytes that would make its source and target disks equally full. Even then, the move halves
/// the difference between the two disks.
const OVERSHOOT_MAX: f64 = 1.5;

#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub capacity_bytes: u64,
    /// The disk space used by files other than replicas.
    pub other_bytes: u64,
    /// The most bytes that the moves may copy to the disk.
    pub room_bytes: u64,
    /// False if the disk is offline or cordoned, or is being drained.
    pub is_open: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    /// A number that identifies the replica's topic.
    pub topic: usize,
    pub size_bytes: u64,
    pub disk: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub replica: usize,
    pub target: usize,
}

/// Plans moves that make the disks about equally full. Only disks with `is_open` take part.
pub(super) fn rebalance(disks: &[Disk], replicas: &[Replica]) -> Vec<Move> {
    let mut layout = Layout::new(disks, replicas);
    while let Some(next) = layout.best_move() {
        layout.apply(next);
    }
    layout.moves
}

/// Plans moves for all replicas on the disks `sources`, which must have `is_open` false. The error lists the replicas for which no disk has space.
pub(super) fn drain(
    disks: &[Disk],
    replicas: &[Replica],
    sources: &[usize],
) -> Result<Vec<Move>, Vec<usize>> {
    assert!(sources.iter().all(|source| !disks[*source].is_open));
    let mut layout = Layout::new(disks, replicas);
    let of_sources = sources
        .iter()
        .flat_map(|source| &layout.loads[*source].movable);
    let mut leaving: Vec<_> = of_sources.copied().collect();
    leaving.sort_by_key(|replica| Reverse(replicas[*replica].size_bytes));
    let mut unplaced = Vec::new();
    for replica in leaving {
        match layout.target_for(replica) {
            Some(target) => layout.apply(Move { replica, target }),
            None => unplaced.push(replica),
        }
    }
    if unplaced.is_empty() {
        Ok(layout.moves)
    } else {
        Err(unplaced)
    }
}

struct Layout<'a> {
    replicas: &'a [Replica],
    /// One for each disk.
    loads: Vec<Load>,
    open: Vec<usize>,
    small_bytes: f64,
    tolerance: f64,
    moves: Vec<Move>,
}

#[derive(Default)]
struct Load {
    capacity_bytes: f64,
    used_bytes: f64,
    room_bytes: u64,
    replica_count: usize,
    topic_counts: BTreeMap<usize, usize>,
    /// The replicas that have not moved yet.
    movable: Vec<usize>,
}

impl Load {
    fn share_with(&self, added_bytes: f64) -> f64 {
        (self.used_bytes + added_bytes) / self.capacity_bytes
    }

    fn share(&self) -> f64 {
        self.share_with(0.0)
    }

    fn topic_count(&self, topic: usize) -> f64 {
        self.topic_counts.get(&topic).copied().unwrap_or(0) as f64
    }

    fn add(&mut self, replica: &Replica) {
        self.used_bytes += replica.size_bytes as f64;
        self.replica_count += 1;
        *self.topic_counts.entry(replica.topic).or_default() += 1;
    }

    fn remove(&mut self, replica: &Replica) {
        self.used_bytes -= replica.size_bytes as f64;
        self.replica_count -= 1;
        *self.topic_counts.entry(replica.topic).or_default() -= 1;
    }
}

impl<'a> Layout<'a> {
    fn new(disks: &[Disk], replicas: &'a [Replica]) -> Self {
        let open: Vec<_> = (0..disks.len()).filter(|at| disks[*at].is_open).collect();
        let capacity = |disk: &Disk| disk.capacity_bytes.max(1) as f64;
        let other_share = |disk: &Disk| disk.other_bytes as f64 / capacity(disk);
        let other_shares = open.iter().map(|at| other_share(&disks[*at]));
        let ignored_share = other_shares.fold(1.0, f64::min) + OTHER_SHARE_IGNORED;
        let load = |disk: &Disk| Load {
            capacity_bytes: capacity(disk),
            used_bytes: (other_share(disk) - ignored_share).max(0.0) * capacity(disk),
            room_bytes: disk.room_bytes,
            ..Load::default()
        };
        let mut loads: Vec<_> = disks.iter().map(load).collect();
        for (index, replica) in replicas.iter().enumerate() {
            loads[replica.disk].add(replica);
            loads[replica.disk].movable.push(index);
        }
        let log_bytes: f64 = replicas.iter().map(|it| it.size_bytes as f64).sum();
        let open_bytes: f64 = open.iter().map(|at| loads[*at].capacity_bytes).sum();
        Self {
            replicas,
            loads,
            open,
            small_bytes: SMALL_SIZE_RATIO * log_bytes / replicas.len().max(1) as f64,
            tolerance: TOLERANCE * log_bytes / open_bytes.max(1.0),
            moves: Vec::new(),
        }
    }

    fn is_small(&self, replica: &Replica) -> bool {
        replica.size_bytes as f64 <= self.small_bytes
    }

    /// Picks the next move: from the fullest disk that can give up a replica, to the emptiest disk that can take it.
    fn best_move(&self) -> Option<Move> {
        let mut rising = self.open.clone();
        rising.sort_by(|a, b| self.loads[*a].share().total_cmp(&self.loads[*b].share()));
        let sum = |bytes: fn(&Load) -> f64| -> f64 {
            rising.iter().map(|at| bytes(&self.loads[*at])).sum()
        };
        let mean_share = sum(|load| load.used_bytes) / sum(|load| load.capacity_bytes);
        rising.iter().rev().find_map(|&source| {
            let mut targets = rising.iter();
            targets.find_map(|&target| self.best_between(source, target, mean_share))
        })
    }

    fn best_between(&self, source: usize, target: usize, mean_share: f64) -> Option<Move> {
        let (from, to) = (&self.loads[source], &self.loads[target]);
        let difference = from.share() - to.share();
        if difference <= self.tolerance {
            return None;
        }
        let level_bytes = difference / (1.0 / from.capacity_bytes + 1.0 / to.capacity_bytes);
        let excess_bytes = (from.share() - mean_share) * from.capacity_bytes;
        let lacking_bytes = (mean_share - to.share()) * to.capacity_bytes;
        let wanted_bytes = Some(excess_bytes.min(lacking_bytes)).filter(|bytes| *bytes > 0.0);
        let wanted_bytes = wanted_bytes.unwrap_or(level_bytes);
        let helps = |index: &&usize| {
            let replica = &self.replicas[**index];
            let size_bytes = replica.size_bytes as f64;
            !self.is_small(replica)
                && replica.size_bytes <= to.room_bytes
                && size_bytes <= OVERSHOOT_MAX * level_bytes
                && to.share_with(size_bytes) < from.share()
                && from.share_with(-size_bytes) > to.share()
        };
        // Prefer a replica whose move does not concentrate its topic on the target disk, and then the one closest to `wanted_bytes`. The largest
        // replicas often all belong to the busiest topic.
        let cost = |index: usize| {
            let Replica {
                topic, size_bytes, ..
            } = self.replicas[index];
            let gathers = (to.topic_count(topic) + 1.0) / to.capacity_bytes
                > from.topic_count(topic) / from.capacity_bytes;
            (gathers, (size_bytes as f64 - wanted_bytes).abs() as u64)
        };
        let candidates = from.movable.iter().filter(helps).copied();
        let replica = candidates.min_by_key(|index| cost(*index))?;
        Some(Move { replica, target })
    }

    /// Picks the target disk for a replica that is drained. A small replica may just be new, so small replicas are spread by count, and others
    /// by size.
    fn target_for(&self, replica: usize) -> Option<usize> {
        let replica = &self.replicas[replica];
        let cost = |at: &usize| {
            let load = &self.loads[*at];
            if self.is_small(replica) {
                (load.replica_count + 1) as f64 / load.capacity_bytes
            } else {
                load.share_with(replica.size_bytes as f64)
            }
        };
        let has_room = |at: &usize| self.loads[*at].room_bytes >= replica.size_bytes.max(1);
        let targets = self.open.iter().copied().filter(has_room);
        targets.min_by(|a, b| cost(a).total_cmp(&cost(b)))
    }

    fn apply(&mut self, planned: Move) {
        let replica = &self.replicas[planned.replica];
        let source = &mut self.loads[replica.disk];
        source.remove(replica);
        source.movable.retain(|index| *index != planned.replica);
        let target = &mut self.loads[planned.target];
        target.add(replica);
        target.room_bytes -= replica.size_bytes;
        self.moves.push(planned);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks(capacities: &[u64]) -> Vec<Disk> {
        let disk = |&capacity_bytes: &u64| Disk {
            capacity_bytes,
            other_bytes: 0,
            room_bytes: capacity_bytes,
            is_open: true,
        };
        capacities.iter().map(disk).collect()
    }

    /// Builds replicas of one topic. `sizes` has the replica sizes of each disk.
    fn replicas(sizes: &[&[u64]]) -> Vec<Replica> {
        let mut all = Vec::new();
        for (disk, sizes) in sizes.iter().enumerate() {
            all.extend(sizes.iter().map(|&size_bytes| Replica {
                topic: 0,
                size_bytes,
                disk,
            }));
        }
        all
    }

    fn bytes_after(disk_count: usize, replicas: &[Replica], moves: &[Move]) -> Vec<u64> {
        let mut bytes = vec![0; disk_count];
        for (index, replica) in replicas.iter().enumerate() {
            let moved = moves.iter().find(|planned| planned.replica == index);
            bytes[moved.map_or(replica.disk, |planned| planned.target)] += replica.size_bytes;
        }
        bytes
    }

    #[test]
    fn a_new_disk_gets_its_share_of_the_capacity_with_the_fewest_moves() {
        let all = replicas(&[&[10; 8], &[10; 8], &[]]);
        let moves = rebalance(&disks(&[100, 100, 200]), &all);
        assert_eq!(bytes_after(3, &all, &moves), [40, 40, 80]);
        assert_eq!(moves.len(), 8);
        let all = replicas(&[&[5, 5, 5, 5, 20], &[]]);
        assert_eq!(rebalance(&disks(&[100, 100]), &all).len(), 1);
    }

    #[test]
    fn nothing_moves_if_the_disks_are_nearly_even_or_no_move_helps() {
        let two = disks(&[10_000, 10_000]);
        for sizes in [
            [&[10; 102][..], &[10; 98]],
            [&[9_000, 1, 1, 1], &[]],
            [&[0, 0], &[]],
            [&[], &[]],
        ] {
            assert_eq!(rebalance(&two, &replicas(&sizes)), [], "{sizes:?}");
        }
    }

    #[test]
    fn other_files_count_only_if_they_take_a_noticeable_share() {
        let (mut two, all) = (disks(&[10_000, 10_000]), replicas(&[&[10; 4], &[10; 4]]));
        two[0].other_bytes = 150;
        assert_eq!(rebalance(&two, &all), []);
        two[0].other_bytes = 4_200;
        let all = replicas(&[&[1_000; 4], &[1_000; 4]]);
        assert_eq!(bytes_after(2, &all, &rebalance(&two, &all)), [2_000, 6_000]);
    }

    #[test]
    fn a_rebalance_leaves_closed_disks_alone_and_keeps_within_the_room() {
        let mut four = disks(&[100; 4]);
        (four[1].is_open, four[2].is_open, four[3].room_bytes) = (false, false, 25);
        let all = replicas(&[&[10; 8], &[10; 9]]);
        assert_eq!(
            bytes_after(4, &all, &rebalance(&four, &all)),
            [60, 90, 0, 20]
        );
    }

    #[test]
    fn the_topic_with_the_largest_replicas_does_not_gather_on_the_new_disk() {
        let mut all = replicas(&[&[20, 20, 20, 20, 10, 10, 10, 10, 10, 10, 10, 10]]);
        all[4..].iter_mut().for_each(|replica| replica.topic = 1);
        let moves = rebalance(&disks(&[200, 200]), &all);
        assert_eq!(moves.iter().filter(|it| it.replica < 4).count(), 2);
        assert_eq!(bytes_after(2, &all, &moves), [80, 80]);
    }

    #[test]
    fn a_rebalance_never_widens_the_range_of_the_loads() {
        let mut state = 72_u64;
        let mut below = |limit: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 33) % limit
        };
        for _ in 0..300 {
            let capacities: Vec<_> = (0..2 + below(5)).map(|_| 2_000 + below(8_000)).collect();
            let replica = |_| Replica {
                topic: below(3) as usize,
                size_bytes: below(20).pow(2),
                disk: below(capacities.len() as u64) as usize,
            };
            let all: Vec<_> = (0..20).map(replica).collect();
            let range = |moves: &[Move]| {
                let bytes = bytes_after(capacities.len(), &all, moves).into_iter();
                let shares = bytes.zip(&capacities).map(|(a, b)| a as f64 / *b as f64);
                shares.fold((f64::MAX, 0.0), |(low, high), it| {
                    (it.min(low), it.max(high))
                })
            };
            let (before, after) = (range(&[]), range(&rebalance(&disks(&capacities), &all)));
            assert!(after.0 >= before.0 && after.1 <= before.1, "{all:?}");
        }
    }

    #[test]
    fn a_drain_fills_the_other_disks_evenly_or_names_what_does_not_fit() {
        let mut three = disks(&[100; 3]);
        three[0].is_open = false;
        let all = replicas(&[&[10, 30, 20], &[20], &[]]);
        let moves = drain(&three, &all, &[0]).unwrap();
        assert_eq!(bytes_after(3, &all, &moves), [0, 40, 40]);
        (three[1].room_bytes, three[2].room_bytes) = (25, 25);
        assert_eq!(drain(&three, &all, &[0]), Err(vec![1]));
    }

    #[test]
    fn a_drain_spreads_empty_replicas_by_their_number() {
        let mut three = disks(&[100; 3]);
        three[0].is_open = false;
        let moves = drain(&three, &replicas(&[&[0; 4], &[50], &[10]]), &[0]).unwrap();
        assert_eq!(moves.iter().filter(|it| it.target == 1).count(), 2);
    }
}
