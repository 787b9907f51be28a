//! Plans changes to the cluster's membership.

use super::planner::Basis;
use crate::controller::command::MemberChange;
use crate::controller::error::MemberError;
use crate::metadata::{Member, MetadataRecord, NodeRecord, Seat};
use crate::model::NodeId;

/// Returns the record for a membership change. Rejects a change that would leave the running voters without a majority, because that change
/// could never be undone.
pub(super) fn plan(
    basis: &Basis,
    node: NodeId,
    change: MemberChange,
) -> Result<MetadataRecord, MemberError> {
    let nodes = basis.image.nodes();
    let member = nodes.member(node).ok_or(MemberError::Unknown(node))?;
    let follows = |member: &Member| basis.following.contains(&member.node);
    let others = || nodes.voters().filter(|it| it.node != node);
    let seated = |seat| {
        Ok(NodeRecord::MemberSet(Member {
            seat,
            ..member.clone()
        })
        .into())
    };
    match change {
        MemberChange::AddVoter(_) | MemberChange::Unregister if member.seat == Seat::Voter => {
            Err(MemberError::Voter(node))
        }
        MemberChange::AddVoter(directory) | MemberChange::RemoveVoter(directory)
            if directory != member.directory =>
        {
            Err(MemberError::OtherDirectory(node, member.directory))
        }
        MemberChange::AddVoter(_) if !member.may_vote => Err(MemberError::NoController(node)),
        MemberChange::AddVoter(_) if !follows(member) => Err(MemberError::Behind(node)),
        MemberChange::AddVoter(_) => seated(Seat::Voter),
        MemberChange::RemoveVoter(_) if member.seat == Seat::Observer => {
            Err(MemberError::NoVoter(node))
        }
        MemberChange::RemoveVoter(_)
            if 2 * others().filter(|it| follows(it)).count() <= others().count() =>
        {
            Err(MemberError::Needed(node))
        }
        MemberChange::RemoveVoter(_) => seated(Seat::Observer),
        MemberChange::Unregister => {
            if follows(member) || nodes.serves(node) {
                return Err(MemberError::InUse(node));
            }
            Ok(NodeRecord::NodeRemoved(node).into())
        }
    }
}
