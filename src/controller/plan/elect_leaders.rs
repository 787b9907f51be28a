//! Plans preferred and unclean leader elections.

use crate::command::Election;
use crate::error::ElectionError;
use corelog_base::model::TopicPartition;
use corelog_metadata::{MetadataImage, Partition, give_up_missing_logs};

/// Returns the state of the partition after the election.
pub(super) fn plan(
    image: &MetadataImage,
    election: Election,
    id: TopicPartition,
) -> Result<Partition, ElectionError> {
    let before = image
        .partition(id)
        .ok_or(ElectionError::UnknownPartition(id))?;
    let nodes = &image.nodes().for_partition(id);
    match (election, before.leader) {
        (Election::Preferred, leader) => match before.replicas.first() {
            Some(first) if leader == Some(*first) => Err(ElectionError::NotNeeded),
            Some(first) if leader.is_some() && before.isr.contains(first) => Ok(before
                .changed(|it| it.successor = Some(*first))
                .checked(before, nodes)),
            _ => Err(ElectionError::PreferredNotInSync),
        },
        (Election::Unclean, Some(_)) => before
            .after_ending_wait(nodes)
            .ok_or(ElectionError::NotNeeded),
        (Election::Unclean, None) => before
            .after_unclean_election(nodes)
            .or_else(|| give_up_missing_logs(image, id))
            .ok_or(ElectionError::NoCandidate),
        (Election::Next, Some(leader)) => {
            let after = before.isr.iter().skip_while(|it| **it != leader).nth(1);
            Ok(before
                .changed(|it| it.set_leader(after.or(before.isr.first()).copied()))
                .checked(before, nodes))
        }
        (Election::Next, None) => Err(ElectionError::NoCandidate),
    }
}
