//! What the rest of the cluster expects of a replica, and when a replica whose log is missing may start an empty one.

use super::facts::Damage;
use corelog_base::model::NodeId;
use corelog_metadata::{Loss, Partition};

/// Whether a clean election could choose the replica on `node`. The high watermark waits for such a replica.
pub fn is_counted_on(state: &Partition, node: NodeId) -> bool {
    state.counts_on(node, Loss::Everything)
}

/// Whether the controller or a leader still assumes that the damaged replica on `me` is intact.
pub(super) fn is_relied_on(damage: Damage, state: &Partition, me: NodeId) -> bool {
    is_counted_on(state, me) || state.leader_epoch <= damage.found_in
}

/// Whether another replica has all committed records.
pub fn has_eligible_peer(state: &Partition, me: NodeId) -> bool {
    let mut others = state.replicas.iter().filter(|node| **node != me);
    others.any(|node| state.is_eligible(*node))
}

/// Whether the partition continues without the replica on `node`, which no election would choose.
pub fn is_released(state: &Partition, node: NodeId) -> bool {
    state.leader.is_none() || !state.is_eligible(node)
}

/// Whether the replica on `node` is eligible only until the leader notices that its ISR suffices.
pub fn awaits_release(state: &Partition, node: NodeId, min_in_sync_count: usize) -> bool {
    state.elr.contains(&node) && state.isr.len() >= min_in_sync_count
}

/// Whether the partition has a leader that is not read-only.
pub fn has_writable_leader(state: &Partition) -> bool {
    state.leader.is_some() && !state.has_unverified_leader()
}

/// Whether an unclean election has started the current leader epoch.
pub fn is_elected_uncleanly(state: &Partition) -> bool {
    state.unclean_election_epoch() == Some(state.leader_epoch)
}

pub fn has_had_unclean_election(state: &Partition) -> bool {
    state.unclean_election_epoch().is_some()
}

/// The replicas that the partition waits for, while it has no leader or a read-only one.
pub fn awaited(state: &Partition) -> Vec<NodeId> {
    match state.leader {
        Some(_) => state.awaited_replicas(),
        None if state.elr.is_empty() => state.last_known.clone(),
        None => state.elr.clone(),
    }
}

/// Whether another replica leads, or has reported for an election a log that the partition counts on.
pub fn shows_log_elsewhere(state: &Partition, me: NodeId) -> bool {
    let mut candidates = state.candidates.iter().filter(|other| other.node != me);
    state.leader.is_some_and(|leader| leader != me)
        || candidates.any(|other| is_counted_on(state, other.node))
}

/// Why a replica whose log is missing may be created again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    NeverCreated,
    /// Another replica has all committed records, so the old log is outdated if it returns.
    LogElsewhere,
    /// Another replica leads after an unclean election. The old log may have committed records that the leader lacks.
    ReplacedUncleanly,
    GivenUp,
}

/// What a broker knows about a replica whose log is missing.
#[derive(Clone, Copy, Debug)]
pub struct MissingLog {
    pub was_never_created: bool,
    /// The metadata lists the replica as offline.
    pub is_offline: bool,
    /// [`shows_log_elsewhere`] has held for long enough.
    pub is_log_elsewhere: bool,
}

/// `None` while the replica must stay offline.
pub fn release(missing: MissingLog, state: &Partition, me: NodeId) -> Option<Release> {
    if missing.was_never_created {
        Some(Release::NeverCreated)
    } else if state.leader == Some(me) && missing.is_offline {
        // Only an operator's unclean election makes an offline replica the leader.
        Some(Release::GivenUp)
    } else if !missing.is_log_elsewhere || is_counted_on(state, me) {
        None
    } else if state.unclean_election_epoch().is_some() {
        Some(Release::ReplacedUncleanly)
    } else {
        Some(Release::LogElsewhere)
    }
}
