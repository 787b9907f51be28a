//! Which member consumes which partition, as the members themselves see it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use corelog_io::clock::{Clock, Monotonic};
use corelog_io::simulation::trace_line;
use uuid::Uuid;

use crate::counts::Counts;

pub const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Topic names with partition indexes.
pub type Partitions = BTreeSet<(&'static str, i32)>;

/// What the clients of one seed share.
pub struct Owners {
    pub clock: Clock,
    pub brokers: Range<usize>,
    /// The id and the partition count of each topic, as far as they are acknowledged.
    pub topics: RefCell<BTreeMap<&'static str, (Uuid, i32)>>,
    /// From now on members stay as they are, and lose no response.
    pub is_calm: Cell<bool>,
    pub counts: RefCell<Counts>,
    /// By group and client.
    claims: RefCell<BTreeMap<(&'static str, usize), Claim>>,
}

#[derive(Debug)]
struct Claim {
    topics: Vec<&'static str>,
    partitions: Partitions,
    /// A member that is cut off stops consuming when its session may have ended.
    until: Monotonic,
}

impl Owners {
    pub fn new(clock: Clock, brokers: Range<usize>) -> Self {
        Self {
            clock,
            brokers,
            topics: RefCell::default(),
            is_calm: Cell::new(false),
            counts: RefCell::default(),
            claims: RefCell::default(),
        }
    }

    /// Panics if another member of the group consumes one of the partitions.
    pub fn claim(
        &self,
        (group, client): (&'static str, usize),
        topics: &[&'static str],
        partitions: &Partitions,
        until: Monotonic,
    ) {
        let (now, mut claims) = (self.clock.monotonic(), self.claims.borrow_mut());
        let old = claims.remove(&(group, client));
        if old.is_none_or(|old| old.partitions != *partitions) {
            trace_line(format_args!(
                "client {client} of {group} owns {partitions:?}"
            ));
        }
        for ((_, other), claim) in claims.range((group, 0)..=(group, usize::MAX)) {
            let shared = claim.partitions.intersection(partitions).next();
            assert!(
                now >= until.min(claim.until) || shared.is_none(),
                "a partition has two owners: {shared:?} of {group}, clients {client} and {other}"
            );
        }
        let claim = Claim {
            topics: topics.to_vec(),
            partitions: partitions.clone(),
            until,
        };
        claims.insert((group, client), claim);
    }

    pub fn partitions_of(&self, topics: &[&'static str]) -> Partitions {
        let known = self.topics.borrow();
        let counts = topics
            .iter()
            .filter_map(|name| Some((*name, known.get(name)?.1)));
        counts
            .flat_map(|(name, count)| (0..count).map(move |index| (name, index)))
            .collect()
    }

    /// Every member is in its group and owns a partition, and every subscribed partition has an owner that subscribes to it. Each
    /// subscription has a topic with at least as many partitions as the group has members, so no assignor leaves a member idle.
    pub fn has_converged(&self) -> bool {
        let now = self.clock.monotonic();
        let mut by_group: BTreeMap<&str, (Partitions, Partitions)> = BTreeMap::new();
        for ((group, _), claim) in self.claims.borrow().iter() {
            let wanted = self.partitions_of(&claim.topics);
            if claim.until <= now
                || claim.partitions.is_empty()
                || !claim.partitions.is_subset(&wanted)
            {
                return false;
            }
            let (all_wanted, all_owned) = by_group.entry(group).or_default();
            all_wanted.extend(wanted);
            all_owned.extend(&claim.partitions);
        }
        by_group.values().all(|(wanted, owned)| wanted == owned)
    }
}
