use crate::controller::command::Election;
use crate::controller::error::ElectionError;
use crate::metadata::{MetadataImage, Partition};
use crate::model::{Offset, TopicPartition};

/// What the partition becomes.
pub(super) fn plan(
    image: &MetadataImage,
    election: Election,
    id: TopicPartition,
) -> Result<Partition, ElectionError> {
    let before = image
        .partition(id)
        .ok_or(ElectionError::UnknownPartition(id))?;
    match (election, before.leader) {
        (Election::Preferred, leader) => match before.replicas.first() {
            Some(first) if leader == Some(*first) => Err(ElectionError::NotNeeded),
            Some(first) if leader.is_some() && before.isr.contains(first) => {
                Ok(before.changed(|it| it.successor = Some(*first)))
            }
            _ => Err(ElectionError::PreferredNotInSync),
        },
        (Election::Unclean, Some(_)) => Err(ElectionError::NotNeeded),
        (Election::Unclean, None) => {
            let serving = before
                .replicas
                .iter()
                .rev()
                .filter(|it| image.nodes().serves(**it));
            let told = serving.map(|it| (before.candidate(*it).and_then(|it| it.end), *it));
            let (end, leader) = told
                .max_by_key(|(end, _)| *end)
                .ok_or(ElectionError::NoCandidate)?;
            Ok(before.changed(|it| {
                it.set_unclean_leader(leader, end.map_or(Offset::ZERO, |it| it.offset))
            }))
        }
        (Election::Next, Some(leader)) => {
            let after = before.isr.iter().skip_while(|it| **it != leader).nth(1);
            Ok(before.changed(|it| it.set_leader(after.or(before.isr.first()).copied())))
        }
        (Election::Next, None) => Err(ElectionError::NoCandidate),
    }
}
