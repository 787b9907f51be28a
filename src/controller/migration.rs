//! Migrates metadata from below the oldest cluster level at which this release runs.
//!
//! The migration is one Raft entry that raises the level. The first leader appends it before any
//! other, and no node joins, registers or opens a log until it has applied that entry.
//!
//! | Case | Outcome |
//! |---|---|
//! | The old release left uncommitted entries | Raft commits or drops them first, at the old level |
//! | A crash before the entry is committed | The next leader commits it, or appends it again |
//! | A node starts later, with old data | It catches up like any follower. A majority suffices |
//! | A node of an older release still runs | This node exits before it has voted or stored an entry |
//!
//! The last row only keeps the way back open after a mistake. If the older node cannot be reached,
//! the cluster migrates without it, and it loses its lease like any node that is cut off.

use std::time::Duration;

use super::contacts::PRESENCE;
use super::error::ControllerError;
use super::log::{BadChange, Change};
use super::quorum::Quorum;
use corelog_io::planted::Planted;
use corelog_metadata::{LevelSupport, NodeRecord, Nodes};
use corelog_peer::Identity;

/// How long a node with old metadata only exchanges heartbeats, so that it notices older nodes.
pub(super) const LISTENING_TIME: Duration = PRESENCE;

/// Whether a node that supports the levels `own` must wait for the migration.
pub(super) fn is_due(own: LevelSupport, nodes: &Nodes) -> bool {
    nodes.level().number() < own.oldest && !Planted::ServedBeforeMigration.is_here()
}

/// Appends the entry, once the Raft leader has applied all that the old release left in its log.
pub(super) fn append(own: LevelSupport, quorum: &mut Quorum) -> Result<(), BadChange> {
    if !quorum.may_append() {
        return Ok(());
    }
    let records = vec![NodeRecord::FeatureLevelFinalized(own.oldest).into()];
    quorum.append(Change { id: 0, records }.encode())
}

/// Fails if this node must exit because `peer` may be running below this node's oldest level.
/// `nodes` is `None` while this node has no metadata. A migrated node refuses such a peer instead.
pub(super) fn check_peer(
    own: LevelSupport,
    nodes: Option<&Nodes>,
    peer: &Identity,
) -> Result<(), ControllerError> {
    let is_too_old = match nodes {
        Some(nodes) => is_due(own, nodes) && peer.levels.oldest < own.oldest,
        // A pin sets the level of a new cluster. Below the level of an existing one it has no effect.
        None if peer.cluster.is_none() => peer.levels.initial_level().number() < own.oldest,
        None => peer.levels.newest < own.oldest,
    };
    if is_too_old {
        return Err(ControllerError::OlderPeer {
            node: peer.node,
            oldest: own.oldest,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::config::HostPort;
    use corelog_base::model::{BrokerEpoch, NodeId};
    use corelog_metadata::{ClusterId, DirectoryId, MetadataImage};

    const NO_PIN: u16 = u16::MAX;

    /// `level` is that of this node's metadata.
    fn exits(level: Option<u16>, [oldest, newest, pin]: [u16; 3], is_peer_empty: bool) -> bool {
        let cluster = ClusterId::from_bits(1);
        let image = level.map(|level| {
            let record = NodeRecord::FeatureLevelFinalized(level).into();
            MetadataImage::new(cluster).apply(&[record]).unwrap()
        });
        let peer = Identity {
            cluster: (!is_peer_empty).then_some(cluster),
            node: NodeId(2),
            directory: DirectoryId(2),
            incarnation: 2,
            last_epoch: BrokerEpoch(0),
            epoch: None,
            address: HostPort::parse("host:2").unwrap(),
            may_vote: true,
            levels: LevelSupport {
                oldest,
                newest,
                pin,
            },
        };
        let nodes = image.as_ref().map(MetadataImage::nodes);
        check_peer(LevelSupport::of_this_release(None), nodes, &peer).is_err()
    }

    #[test]
    fn a_node_with_old_metadata_exits_beside_every_earlier_release() {
        for levels in [[1, 1, NO_PIN], [1, 8, NO_PIN], [1, 9, 8], [1, 9, NO_PIN]] {
            assert!(exits(Some(8), levels, false), "{levels:?}");
            assert!(!exits(Some(9), levels, false), "{levels:?}");
        }
        assert!(!exits(Some(8), [9, 10, 9], false));
    }

    #[test]
    fn an_empty_node_forms_no_cluster_below_its_oldest_level() {
        assert!(exits(None, [1, 9, 8], true) && exits(None, [1, 8, NO_PIN], true));
        assert!(!exits(None, [1, 9, NO_PIN], true));
    }

    #[test]
    fn an_empty_node_ignores_the_pin_of_an_existing_cluster() {
        assert!(!exits(None, [1, 9, 8], false));
        assert!(exits(None, [1, 8, NO_PIN], false));
    }
}
