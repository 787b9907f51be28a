//! Remembers the cluster views of all nodes, and checks each new view against them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use corelog_base::model::{LeaderEpoch, NodeId, TopicPartition};
use corelog_controller::ClusterView;
use corelog_metadata::{
    BrokerFault, ClusterLevel, DirectoryId, Ending, ImageVersion, Loss, MetadataImage, Partition,
};

use super::upgrade::check_level;

#[derive(Default)]
pub struct Watcher {
    leaders: BTreeMap<u64, NodeId>,
    images: BTreeMap<ImageVersion, Arc<MetadataImage>>,
    /// The latest view of each directory, kept across restarts.
    last_views: BTreeMap<DirectoryId, Arc<ClusterView>>,
    accepted_losses: AcceptedLosses,
}

/// The partitions for which an operator has asked for an unclean election, each with its leader
/// epoch at that time.
type AcceptedLosses = BTreeSet<(TopicPartition, LeaderEpoch)>;

impl Watcher {
    pub fn term_count(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// Forgets a directory's last view, because the scenario has restored an older snapshot of it.
    pub fn forget(&mut self, directory: DirectoryId) {
        self.last_views.remove(&directory);
    }

    /// Allows the one election that ends `epoch` to be unclean.
    pub fn allow_unclean_election(&mut self, id: TopicPartition, epoch: LeaderEpoch) {
        self.accepted_losses.insert((id, epoch));
    }

    pub fn see(&mut self, view: &Arc<ClusterView>) -> Result<(), String> {
        let (node, term, version) = (view.node, view.term, view.image.version());
        if self
            .images
            .values()
            .next()
            .is_some_and(|it| it.cluster_id() != view.image.cluster_id())
        {
            return Err(format!("a second cluster is formed at node {node}"));
        }
        if let Some(leader) = view.leader
            && *self.leaders.entry(term).or_insert(leader) != leader
        {
            return Err(format!("two controllers lead in term {term}"));
        }
        if let Some(last) = self.last_views.insert(view.directory, view.clone()) {
            if version < last.image.version() || term < last.term {
                return Err(format!(
                    "version or term go back at node {node}, to {version:?} and {term}"
                ));
            }
            if term == last.term && last.vote != 0 && view.vote != last.vote {
                return Err(format!(
                    "a vote is taken back by node {node} in term {term}"
                ));
            }
            if Arc::ptr_eq(&last.image, &view.image) {
                return Ok(());
            }
        }
        if *self
            .images
            .entry(version)
            .or_insert_with(|| view.image.clone())
            != view.image
        {
            return Err(format!(
                "images differ at {version:?}: node {node} has another one"
            ));
        }
        self.images
            .range(..version)
            .next_back()
            .map_or(Ok(()), |(_, before)| {
                check_level(before, &view.image)?;
                check_leaders(before, &view.image, &self.accepted_losses)
            })
    }
}

/// A leader epoch belongs to one incarnation of one unfenced broker. Only a single replica on a hung disk keeps a fenced leader.
fn check_leaders(
    before: &MetadataImage,
    after: &MetadataImage,
    accepted: &AcceptedLosses,
) -> Result<(), String> {
    for (id, partition) in after.topics().flat_map(|it| it.partitions_from(0)) {
        if partition.is_replicated() {
            check_copies(id, partition, [before, after], accepted).map_err(|rule| {
                format!(
                    "{rule}: {id} is {partition:?} after {:?}",
                    before.partition(id)
                )
            })?;
        }
        let Some(leader) = partition.leader else {
            continue;
        };
        let is_kept = |image: &MetadataImage| {
            let is_single = image
                .partition(id)
                .is_some_and(|state| !state.is_replicated());
            is_single && image.nodes().fault(leader) == Some(BrokerFault::DiskHangs)
        };
        if !after.nodes().serves(leader) && !is_kept(after) {
            return Err(format!("a fenced broker leads {id}"));
        }
        let has_returned = if is_kept(before) || is_kept(after) {
            let epoch_in = |image: &MetadataImage| Some(image.nodes().broker(leader)?.epoch);
            epoch_in(before) != epoch_in(after)
        } else {
            before.nodes().broker(leader) != after.nodes().broker(leader)
        };
        if has_returned
            && before
                .partition(id)
                .is_some_and(|it| it.leader_epoch >= partition.leader_epoch)
        {
            return Err(format!("a leader epoch outlives its broker at {id}"));
        }
    }
    Ok(())
}

fn check_copies(
    id: TopicPartition,
    is: &Partition,
    [before, after]: [&MetadataImage; 2],
    accepted: &AcceptedLosses,
) -> Result<(), &'static str> {
    let was = before.partition(id).unwrap_or(is);
    let has_just_lost = |node| {
        after
            .nodes()
            .broker(node)
            .is_some_and(|it| it.ending >= Ending::PowerLost && it.served_epoch != it.epoch)
    };
    let is_next_image = before.version().0 + 1 == after.version().0;
    // All replicas have reported an empty log, the last of them in this change.
    let was_never_written = was
        .replicas
        .iter()
        .all(|it| !was.counts_on(*it, Loss::Everything))
        && was.candidates.len() + 1 == was.replicas.len()
        && was.candidates.iter().all(|it| it.end.offset.0 == 0);
    // The disk checks hold a replica that wins against an unverified leader to having all records.
    let has_won_comparison = |node| {
        was.has_unverified_leader()
            && (was.awaited_replicas().contains(&node)
                || is.unclean_election_epoch() == Some(is.leader_epoch))
    };
    let is_allowed_unclean_election = is.unclean_election_epoch() == Some(is.leader_epoch)
        && (accepted.contains(&(id, was.leader_epoch))
            || after
                .topic_by_id(id.topic)
                .and_then(|topic| topic.overrides.get("unclean.leader.election.enable"))
                .is_some_and(|value| value == "true"));
    // An only replica does not maintain the bounds, so a partition that has been one may start anew.
    let keeps_bounds = before.level() >= ClusterLevel::RisingBounds && was.history == is.history;
    let rules = [
        (
            !keeps_bounds
                || is.log_start >= was.log_start
                    && is.bounds.compacted_end() >= was.bounds.compacted_end(),
            "a bound falls",
        ),
        (
            !is.has_unverified_leader() || !is.awaited_replicas().is_empty(),
            "an unverified leader waits for no replica",
        ),
        (
            is.leader_epoch > was.leader_epoch
                || is.has_unverified_leader() == was.has_unverified_leader(),
            "a leader is verified and unverified in one epoch",
        ),
        (
            !is_next_image
                || !was.has_unverified_leader()
                || is.leader_epoch == was.leader_epoch
                || is.unclean_election_epoch() != Some(is.leader_epoch)
                || is_allowed_unclean_election
                || (after.broker_settings(None))
                    .get("unclean.recovery.timeout.ms")
                    .is_some(),
            "a read-only leader's wait ends by an unclean election that no config allows",
        ),
        (
            is.isr.iter().all(|it| after.nodes().serves(*it)),
            "a fenced broker is in sync",
        ),
        (
            is.elr.iter().all(|it| !has_just_lost(*it)),
            "a broker that may have lost records is eligible",
        ),
        (
            is.leader
                .map_or(is.isr.is_empty(), |it| is.isr.contains(&it)),
            "the leader is not of the ISR",
        ),
        (
            is.leader_epoch > was.leader_epoch
                || (is.leader_epoch, is.leader) == (was.leader_epoch, was.leader),
            "an epoch has two leaders",
        ),
        (
            !is_next_image
                || is.leader.is_none_or(|it| {
                    was.is_eligible(it)
                        || was_never_written
                        || has_won_comparison(it)
                        || is_allowed_unclean_election
                        || was
                            .elr
                            .iter()
                            .all(|it| has_just_lost(*it) && !is.last_known.contains(it))
                            && was.last_known.contains(&it)
                }),
            "a leader comes from outside ISR and ELR",
        ),
    ];
    rules
        .into_iter()
        .try_for_each(|(holds, broken)| holds.then_some(()).ok_or(broken))
}
