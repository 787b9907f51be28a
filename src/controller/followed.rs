//! The result of waiting for the shards to apply a metadata change that is already stored in the metadata log.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_base::model::TopicId;

/// How long a reply waits for the shards to apply its change before it reports REQUEST_TIMED_OUT. The change is already stored by then, and
/// a late shard still applies it, in order.
pub const FOLLOW_METADATA_MS: u64 = 60_000;

/// The result of applying a stored change on the shards. It determines the response to the client.
#[derive(Clone, Debug, Default)]
pub struct Followed {
    unopened: BTreeMap<TopicId, (usize, Arc<str>)>,
    is_late: bool,
}

/// Why a stored change is not yet in effect on every shard. The change will take effect without further action by the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFollowed {
    #[error(
        "the change is stored, but {partition_count} of its partitions could not be opened; the \
         broker keeps retrying: {why}"
    )]
    Unopened {
        partition_count: usize,
        why: Arc<str>,
    },
    #[error("the change is stored, but not every shard applied it within {FOLLOW_METADATA_MS} ms")]
    Late,
}

impl Followed {
    /// Records that one new partition of `topic` could not be opened.
    pub fn note_unopened(&mut self, topic: TopicId, why: Arc<str>) {
        let (partition_count, _) = self.unopened.entry(topic).or_insert((0, why));
        *partition_count += 1;
    }

    /// Adds the partitions that another shard could not open.
    pub fn add(&mut self, other: &Self) {
        for (topic, (partition_count, why)) in &other.unopened {
            self.unopened.entry(*topic).or_insert((0, why.clone())).0 += partition_count;
        }
    }

    /// Records that a shard did not report its result in time.
    pub fn note_late(&mut self) {
        self.is_late = true;
    }

    /// Checks that every shard has applied the metadata change in time, and has opened its new partitions of `topic`.
    pub fn check(&self, topic: TopicId) -> Result<(), NotFollowed> {
        if let Some((partition_count, why)) = self.unopened.get(&topic) {
            return Err(NotFollowed::Unopened {
                partition_count: *partition_count,
                why: why.clone(),
            });
        }
        if self.is_late {
            Err(NotFollowed::Late)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_with_partitions_that_are_not_open_is_not_in_effect_and_the_others_are() {
        let topic = |number| TopicId(uuid::Uuid::from_u128(number));
        let mut followed = Followed::default();
        for why in ["first", "second"] {
            followed.note_unopened(topic(1), why.into());
        }
        let unopened = NotFollowed::Unopened {
            partition_count: 2,
            why: "first".into(),
        };
        assert_eq!(followed.check(topic(1)), Err(unopened.clone()));
        assert_eq!(followed.check(topic(2)), Ok(()));
        followed.note_late();
        assert_eq!(followed.check(topic(1)), Err(unopened));
        assert_eq!(followed.check(topic(2)), Err(NotFollowed::Late));
    }
}
