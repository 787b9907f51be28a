//! Plans changes to the cluster's membership.

use super::planner::Basis;
use crate::command::MemberChange;
use crate::error::MemberError;
use corelog_base::config::{CORDONED_LOG_DIRS, is_cordoned};
use corelog_base::model::NodeId;
use corelog_metadata::{Member, MetadataRecord, NodeRecord, QuorumRole};

/// Returns the records for a change to the Raft membership of `node`. Rejects a change that would leave the running voters without a majority,
/// because the quorum could then commit nothing, not even the reversal.
pub(super) fn plan(
    basis: &Basis,
    node: NodeId,
    change: MemberChange,
) -> Result<Vec<MetadataRecord>, MemberError> {
    let nodes = basis.image.nodes();
    let member = nodes.member(node).ok_or(MemberError::Unknown(node))?;
    let follows = |member: &Member| basis.following.contains(&member.node);
    let others = || nodes.voters().filter(|it| it.node != node);
    let with_role = |role| {
        let member = Member {
            role,
            ..member.clone()
        };
        Ok(vec![NodeRecord::MemberSet(member).into()])
    };
    match change {
        MemberChange::AddVoter(_) | MemberChange::Unregister
            if member.role == QuorumRole::Voter =>
        {
            Err(MemberError::Voter(node))
        }
        MemberChange::AddVoter(directory) | MemberChange::RemoveVoter(directory)
            if directory != member.directory =>
        {
            Err(MemberError::OtherDirectory(node, member.directory))
        }
        MemberChange::AddVoter(_) if !member.may_vote => Err(MemberError::NoController(node)),
        MemberChange::AddVoter(_) if !follows(member) => Err(MemberError::Behind(node)),
        MemberChange::AddVoter(_) => with_role(QuorumRole::Voter),
        MemberChange::RemoveVoter(_) if member.role == QuorumRole::Observer => {
            Err(MemberError::NoVoter(node))
        }
        MemberChange::RemoveVoter(_)
            if 2 * others().filter(|it| follows(it)).count() <= others().count() =>
        {
            Err(MemberError::Needed(node))
        }
        MemberChange::RemoveVoter(_) => with_role(QuorumRole::Observer),
        MemberChange::Unregister => {
            if follows(member) || nodes.serves(node) {
                return Err(MemberError::InUse(node));
            }
            let removed = NodeRecord::NodeRemoved(node).into();
            Ok(uncordoned(basis, node)
                .into_iter()
                .chain(basis.image.retire_declarations(node))
                .chain([removed])
                .collect())
        }
    }
}

/// Returns the record that removes the dynamic `cordoned.log.dirs` of `node`, so that a new broker with the same id can get replicas.
fn uncordoned(basis: &Basis, node: NodeId) -> Option<MetadataRecord> {
    let overrides = basis.image.broker_settings(Some(node));
    let others = overrides
        .iter()
        .filter(|(name, _)| *name != CORDONED_LOG_DIRS);
    is_cordoned(&overrides).then(|| MetadataRecord::BrokerSettingsReplaced {
        node_id: Some(node.0),
        settings: others
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
    })
}
