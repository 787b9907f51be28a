//! AddRaftVoter (key 80) and RemoveRaftVoter (key 81) of KIP-853, and UnregisterBroker (key 64) of KIP-631; each in version 0.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::message;
use corelog_base::model::NodeId;
use corelog_controller::{ControllerCommand, MemberChange, MemberError};
use corelog_io::executor;
use corelog_metadata::DirectoryId;

/// The controller takes a node for running until it has been silent for half a second. A request
/// for a node that has just stopped therefore waits this long, and then asks once more.
const STOP_NOTICED_WITHIN: Duration = Duration::from_secs(1);

/// Handles AddRaftVoter. The request's listeners are ignored, because each node registers its own address with the cluster.
pub async fn add_voter(
    context: impl AdminContext,
    request: AddRaftVoterRequest,
    _version: i16,
) -> AddRaftVoterResponse {
    let change = MemberChange::AddVoter(DirectoryId(request.voter_directory_id.as_u128()));
    let (code, why) = ask(
        &context,
        request.cluster_id,
        NodeId(request.voter_id),
        change,
    )
    .await;
    AddRaftVoterResponse::default()
        .with_error_code(code)
        .with_error_message(why)
}

pub async fn remove_voter(
    context: impl AdminContext,
    request: RemoveRaftVoterRequest,
    _version: i16,
) -> RemoveRaftVoterResponse {
    let change = MemberChange::RemoveVoter(DirectoryId(request.voter_directory_id.as_u128()));
    let (code, why) = ask(
        &context,
        request.cluster_id,
        NodeId(request.voter_id),
        change,
    )
    .await;
    RemoveRaftVoterResponse::default()
        .with_error_code(code)
        .with_error_message(why)
}

pub async fn unregister(
    context: impl AdminContext,
    request: UnregisterBrokerRequest,
    _version: i16,
) -> UnregisterBrokerResponse {
    let (code, why) = ask(
        &context,
        None,
        NodeId(request.broker_id.0),
        MemberChange::Unregister,
    )
    .await;
    UnregisterBrokerResponse::default()
        .with_error_code(code)
        .with_error_message(why)
}

/// Asks the controller to add or remove a voter, or to unregister a node. Returns an error code and its message. Code 0 means that the change
/// is committed in the metadata log.
async fn ask(
    context: &impl AdminContext,
    cluster: Option<StrBytes>,
    node: NodeId,
    change: MemberChange,
) -> (i16, Option<StrBytes>) {
    let own = context.image().cluster_id().to_string();
    if cluster.is_some_and(|it| it.as_str() != own) {
        return (
            ResponseError::InconsistentClusterId.code(),
            message(format!(
                "the cluster id does not match: this is cluster {own}"
            )),
        );
    }
    let command = |reply| ControllerCommand::ChangeMember {
        node,
        change,
        reply,
    };
    let mut reply = context.controller().ask(command).await;
    if matches!(reply, Ok(Err(MemberError::InUse(_)))) {
        executor::sleep(STOP_NOTICED_WITHIN).await;
        reply = context.controller().ask(command).await;
    }
    match reply {
        Ok(Ok(())) => (0, None),
        Ok(Err(error)) => (error_code::of_member(&error, change).code(), message(error)),
        Err(gone) => (error_code::CONTROLLER_GONE.code(), message(gone)),
    }
}
