//! The topic configs `leader.replication.throttled.replicas` and `follower.replication.throttled.replicas` (KIP-73). A value is either `*`
//! or a list of `partition:broker` pairs.

use super::check::parse_list;
use super::overrides::Overrides;
use crate::model::{NodeId, PartitionIndex};

/// Which side of replication a throttle limits: the leader's sending or the follower's receiving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThrottleSide {
    Leader,
    Follower,
}

impl ThrottleSide {
    /// The name of the broker config that has this side's rate.
    pub const fn rate_config(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.rate",
            Self::Follower => "follower.replication.throttled.rate",
        }
    }

    /// The name of the topic config that lists this side's replicas.
    pub const fn replicas_config(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.replicas",
            Self::Follower => "follower.replication.throttled.replicas",
        }
    }

    /// Whether a topic with these overrides lists the replica of `partition` on `broker`. This parses the list, so callers keep the result.
    pub fn lists(self, topic: &Overrides, partition: PartitionIndex, broker: NodeId) -> bool {
        let raw = topic.get(self.replicas_config()).unwrap_or_default();
        parse_list(raw).any(|entry| entry == "*" || parse_pair(entry) == Some((partition, broker)))
    }
}

pub(super) fn check(raw: &str) -> Result<(), String> {
    match parse_list(raw).find(|entry| raw != "*" && parse_pair(entry).is_none()) {
        None => Ok(()),
        Some(entry) => Err(format!(
            "{entry:?} is not PARTITION:BROKER; expected a list such as 0:1,0:2 or a single *"
        )),
    }
}

fn parse_pair(entry: &str) -> Option<(PartitionIndex, NodeId)> {
    let number = |text: &str| text.parse().ok().filter(|number| *number >= 0);
    let (partition, broker) = entry.split_once(':')?;
    Some((PartitionIndex(number(partition)?), NodeId(number(broker)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_a_list_of_pairs_or_a_single_wildcard() {
        for accepted in ["", "*", "0:1", "0:1, 12:3,"] {
            assert_eq!(check(accepted), Ok(()), "{accepted}");
        }
        for refused in ["0", "0:", "a:1", "0:-1", "0:1:2", "*,0:1", "0:*"] {
            assert!(check(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn each_side_has_its_own_list() {
        let topic = [
            (ThrottleSide::Leader.replicas_config(), "*"),
            (ThrottleSide::Follower.replicas_config(), "0:1, 1:2"),
        ];
        let topic = topic.into_iter().collect();
        let lists = |side: ThrottleSide, partition, broker| {
            side.lists(&topic, PartitionIndex(partition), NodeId(broker))
        };
        assert!(lists(ThrottleSide::Leader, 7, 9));
        assert!(lists(ThrottleSide::Follower, 1, 2));
        assert!(!lists(ThrottleSide::Follower, 0, 2));
        assert!(!ThrottleSide::Leader.lists(&Overrides::default(), PartitionIndex(0), NodeId(1)));
    }
}
