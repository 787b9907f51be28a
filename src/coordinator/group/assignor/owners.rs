//! The assignment that the `uniform` assignor improves step by step.

use std::cell::Cell;
use std::collections::BTreeSet;

use super::Problem;

/// Bounds the search for a better assignment to a few seconds. At the limit the assignment is complete and valid, but may be less balanced or
/// less rack-local than possible. Groups of 10,000 members with one subscription and a few racks stay far below it.
const SEARCH_STEPS_MAX: usize = 50_000_000;

pub struct Owners<'a> {
    problem: &'a Problem,
    owner: Vec<Option<usize>>,
    /// For each member, its partitions that it also had in the previous target assignment.
    kept: Vec<BTreeSet<usize>>,
    /// For each member, its newly assigned partitions. These change owner anyway, so giving them to yet another member does not hurt stickiness.
    gained: Vec<BTreeSet<usize>>,
    step_count: Cell<usize>,
}

impl<'a> Owners<'a> {
    /// Starts from the previous target assignment: each member keeps those of its partitions that it still subscribes to.
    pub fn new(problem: &'a Problem) -> Self {
        let mut owners = Self {
            problem,
            owner: vec![None; problem.partitions.len()],
            kept: vec![BTreeSet::new(); problem.members.len()],
            gained: vec![BTreeSet::new(); problem.members.len()],
            step_count: Cell::new(0),
        };
        for (index, partition) in problem.partitions.iter().enumerate() {
            if let Some(member) = partition.previous {
                owners.give(index, member);
            }
        }
        owners
    }

    pub fn problem(&self) -> &'a Problem {
        self.problem
    }

    pub fn owner(&self, partition: usize) -> Option<usize> {
        self.owner[partition]
    }

    pub fn load(&self, member: usize) -> usize {
        self.kept[member].len() + self.gained[member].len()
    }

    /// The member's partitions as two sets: first the newly assigned ones, which are cheaper to move, and then those kept from before.
    pub fn held(&self, member: usize) -> [&BTreeSet<usize>; 2] {
        [&self.gained[member], &self.kept[member]]
    }

    pub fn is_kept(&self, partition: usize) -> bool {
        self.owner[partition] == self.problem.partitions[partition].previous
    }

    pub fn give(&mut self, partition: usize, member: usize) {
        if let Some(old) = self.owner[partition].replace(member) {
            self.kept[old].remove(&partition);
            self.gained[old].remove(&partition);
        }
        if self.is_kept(partition) {
            self.kept[member].insert(partition);
        } else {
            self.gained[member].insert(partition);
        }
    }

    pub fn count_steps(&self, count: usize) {
        self.step_count.update(|steps| steps + count);
    }

    pub fn may_search(&self) -> bool {
        self.step_count.get() < SEARCH_STEPS_MAX
    }

    pub fn finish(self) -> Vec<usize> {
        let owners = self.owner.into_iter();
        owners
            .map(|owner| owner.expect("every topic has a subscriber"))
            .collect()
    }
}
