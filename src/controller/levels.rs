//! Decides whether the cluster level (metadata version) may rise, from the supported levels that the running nodes announce.
//!
//! Announcements are not stored. A member that is down may return with any release, so the level rises only while every member is running.

use std::collections::BTreeMap;

use super::contacts::Contacts;
use super::error::LevelError;
use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{ClusterLevel, LevelSupport, MetadataRecord, NodeRecord, Nodes};
use corelog_peer::{Identity, Refusal};

/// The cluster levels (metadata versions) that each running node says it supports. Empty if the cluster is at the newest level, which cannot rise.
#[derive(Clone, Debug, Default)]
pub struct Announcements(BTreeMap<NodeId, Announcement>);

#[derive(Clone, Copy, Debug)]
struct Announcement {
    levels: LevelSupport,
    /// The node is not a broker, or has opened its logs. Until then, an upgraded node may still fail to start and need a rollback to the old
    /// release, so the cluster level does not rise automatically.
    has_started: bool,
}

impl Announcements {
    pub(super) fn collect(nodes: &Nodes, contacts: &Contacts, now: Monotonic) -> Self {
        if nodes.level() == ClusterLevel::NEWEST {
            return Self::default();
        }
        let running = nodes.members().filter_map(|member| {
            let contact = contacts.of_member(member)?;
            let serves_in = contact.heartbeat.and_then(|(beat, _)| beat.serves_in);
            let broker = nodes.broker(member.node);
            let announcement = Announcement {
                levels: contact.identity.levels,
                has_started: broker.is_none_or(|broker| serves_in == Some(broker.epoch)),
            };
            contact
                .is_present(now)
                .then_some((member.node, announcement))
        });
        Self(running.collect())
    }

    /// Checks that the cluster level (metadata version) may rise to `level` without a request from the operator.
    pub(super) fn check_automatic(&self, nodes: &Nodes, level: u16) -> Result<(), LevelError> {
        self.check_supported(nodes, level)?;
        for (&node, announcement) in &self.0 {
            if announcement.levels.pin < level {
                return Err(LevelError::Pinned(node, announcement.levels.pin));
            }
            if !announcement.has_started {
                return Err(LevelError::Starting(node));
            }
        }
        Ok(())
    }

    /// Returns the record for an operator's request to raise the cluster level to `level`, or `None` if the cluster is already there. Such a
    /// request overrides every node's `cluster.level.pin`.
    pub fn plan_request(
        &self,
        nodes: &Nodes,
        level: u16,
    ) -> Result<Option<MetadataRecord>, LevelError> {
        let current = nodes.level();
        if level < current.number() {
            return Err(LevelError::Downgrade(current));
        }
        if level == current.number() {
            return Ok(None);
        }
        if ClusterLevel::from_number(level).is_none() {
            return Err(LevelError::Unknown);
        }
        self.check_supported(nodes, level)?;
        Ok(Some(NodeRecord::FeatureLevelFinalized(level).into()))
    }

    fn check_supported(&self, nodes: &Nodes, level: u16) -> Result<(), LevelError> {
        for node in nodes.members().map(|member| member.node) {
            if Planted::LevelRisesWithoutMember.is_here() && !self.0.contains_key(&node) {
                continue;
            }
            let levels = self.0.get(&node).ok_or(LevelError::Absent(node))?.levels;
            if !levels.includes(level) {
                return Err(LevelError::Unsupported(node, levels));
            }
        }
        Ok(())
    }
}

/// Builds the refusal for a node that does not support the cluster's `level` (metadata version). It uses `Refusal::NoPlace`, because even an
/// early release (0.1.1) can decode that variant, and exits with its text as the error.
pub(super) fn refusal_of(process: &Identity, level: ClusterLevel) -> Refusal {
    Refusal::NoPlace(format!(
        "the cluster is at level {level}, but node {} supports only {}; run a release that supports level {level}",
        process.node, process.levels
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::contacts::PRESENCE;
    use corelog_base::model::BrokerEpoch;
    use corelog_metadata::{ClusterId, DirectoryId, MetadataImage, QuorumRole, Registration};
    use corelog_peer::Heartbeat;

    const OLD: LevelSupport = LevelSupport {
        oldest: 1,
        newest: 9,
        pin: u16::MAX,
    };
    const NEW: LevelSupport = LevelSupport::of_this_release(None);
    const PINNED: LevelSupport = LevelSupport::of_this_release(Some(9));

    /// A cluster at level 9 with the brokers 1 and 2 and the controller-only node 3.
    struct Cluster {
        image: MetadataImage,
        contacts: Contacts,
        now: Monotonic,
    }

    fn process(node: i32, levels: LevelSupport) -> Identity {
        Identity {
            cluster: None,
            node: NodeId(node),
            directory: DirectoryId(node as u128),
            incarnation: node as u128,
            last_epoch: BrokerEpoch(0),
            epoch: None,
            address: corelog_base::config::HostPort::parse(&format!("host:{node}")).unwrap(),
            may_vote: true,
            levels,
        }
    }

    impl Cluster {
        fn running(levels: [LevelSupport; 3]) -> Self {
            let mut records = vec![NodeRecord::FeatureLevelFinalized(9)];
            records.extend([1, 2, 3].map(|node| {
                NodeRecord::MemberSet(process(node, OLD).as_member(QuorumRole::Voter))
            }));
            records.extend([1, 2].map(|node| {
                NodeRecord::BrokerRegistered(Registration::example(NodeId(node), None))
            }));
            let records: Vec<_> = records.into_iter().map(Into::into).collect();
            let mut cluster = Self {
                image: MetadataImage::new(ClusterId::from_bits(1))
                    .apply(&records)
                    .unwrap(),
                contacts: Contacts::default(),
                now: Monotonic::ZERO,
            };
            for (node, levels) in (1..).zip(levels) {
                cluster.hear(node, levels, (node < 3).then_some(BrokerEpoch(1)));
            }
            cluster
        }

        fn hear(&mut self, node: i32, levels: LevelSupport, serves_in: Option<BrokerEpoch>) {
            let heartbeat = Heartbeat {
                serves_in,
                ..Heartbeat::default()
            };
            self.contacts
                .hear_self(&process(node, levels), heartbeat, self.now);
        }

        fn announcements(&self) -> Announcements {
            Announcements::collect(self.image.nodes(), &self.contacts, self.now)
        }

        fn automatic(&self) -> Result<(), String> {
            let checked = self.announcements().check_automatic(self.image.nodes(), 10);
            checked.map_err(|error| error.to_string())
        }

        fn request(&self, level: u16) -> Result<bool, LevelError> {
            let planned = self.announcements().plan_request(self.image.nodes(), level);
            planned.map(|record| record.is_some())
        }
    }

    #[test]
    fn one_broker_or_controller_of_an_older_release_holds_the_level() {
        assert_eq!(Cluster::running([NEW; 3]).automatic(), Ok(()));
        for (levels, node) in [([OLD, NEW, NEW], 1), ([NEW, NEW, OLD], 3)] {
            let cluster = Cluster::running(levels);
            assert_eq!(
                cluster.automatic(),
                Err(format!("node {node} supports only levels 1 to 9"))
            );
            assert!(matches!(
                cluster.request(10),
                Err(LevelError::Unsupported(..))
            ));
        }
    }

    #[test]
    fn a_silent_member_holds_the_level_whatever_it_announced() {
        let mut cluster = Cluster::running([NEW; 3]);
        cluster.now = cluster.now + PRESENCE + Duration::from_millis(1);
        cluster.hear(1, NEW, Some(BrokerEpoch(1)));
        cluster.hear(2, NEW, Some(BrokerEpoch(1)));
        assert!(
            cluster
                .automatic()
                .unwrap_err()
                .contains("node 3 is not running")
        );
        assert!(matches!(
            cluster.request(10),
            Err(LevelError::Absent(NodeId(3)))
        ));
    }

    #[test]
    fn a_pin_or_a_starting_broker_holds_the_level_unless_the_operator_asks() {
        let pinned = Cluster::running([NEW, PINNED, NEW]);
        let mut starting = Cluster::running([NEW; 3]);
        starting.hear(2, NEW, None);
        for (cluster, reason) in [(pinned, "cluster.level.pin=9"), (starting, "not serving")] {
            assert!(cluster.automatic().unwrap_err().contains(reason));
            assert!(cluster.request(10).unwrap());
        }
    }

    #[test]
    fn a_request_never_lowers_the_level_or_names_an_unknown_one() {
        let cluster = Cluster::running([NEW; 3]);
        assert!(matches!(cluster.request(0), Err(LevelError::Downgrade(_))));
        assert!(!cluster.request(9).unwrap());
        assert!(matches!(cluster.request(99), Err(LevelError::Unknown)));
    }
}
