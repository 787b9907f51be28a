//! The fuzzing checks for the peer port: no message from another node may make the controller panic.

use std::collections::VecDeque;

use corelog_base::config::BrokerConfig;
use corelog_base::model::NodeId;
use corelog_controller::{Action, ClusterWatch, Controller, Save};
use corelog_io::archive;
use corelog_io::clock::Monotonic;
use corelog_metadata::DirectoryId;
use corelog_peer::frame::{FrameKind, Header, PIECE_BYTES, header_of};
use corelog_peer::shard_call::{Request, Requests, Response, Responses};
use corelog_peer::transaction_message::{MarkerResult, take_message};
use corelog_peer::{Hello, Identity, PeerEvent, PeerMessage, Sender, Verdict};

/// The directory id of the node that receives the messages.
pub const DIRECTORY: DirectoryId = DirectoryId(1);

/// Parses the bytes as a frame, as a hello, as transaction requests and responses, and as a sequence of messages to the active controller.
pub fn peer_frame(bytes: &[u8]) {
    let kinds = [FrameKind::Hello, FrameKind::Piece, FrameKind::Message];
    if let Some((head, body)) = bytes.split_first_chunk()
        && let Ok(header) = Header::parse(*head, &kinds)
    {
        assert!(header.body_bytes() <= PIECE_BYTES);
        assert_eq!(
            header.check(body).is_ok(),
            header_of(header.kind(), body) == *head
        );
    }
    let _either = archive::decode::<Verdict>(bytes);
    if let Ok(hello) = Hello::decode(bytes) {
        let _either = hello.judge(&hello.from, [10, 0, 0, 1].into());
    }
    if let Ok(messages) = archive::decode(bytes) {
        send_to_leader(messages);
    }
    let _either = archive::decode::<Responses>(bytes);
    if let Ok(requests) = Requests::decode(bytes) {
        transaction_requests(requests);
    }
}

/// Every request that a shard accepts, and its response, must fit into frames.
fn transaction_requests(mut requests: Requests) {
    let mut responses = VecDeque::new();
    for (number, request) in &requests.items {
        if let Request::WriteMarkers(markers) = request {
            let results = vec![MarkerResult::Retry; markers.partitions.len()];
            responses.push_back((*number, Response::WriteMarkers(results)));
        }
    }
    while !responses.is_empty() {
        let message = take_message(&mut responses, Response::size_bytes_max);
        assert!(archive::encode(&message).len() <= PIECE_BYTES);
    }
    let mut unsent = VecDeque::from(std::mem::take(&mut requests.items));
    while !unsent.is_empty() {
        requests.items = take_message(&mut unsent, Request::size_bytes_max);
        let body = archive::encode(&requests);
        assert!(body.len() <= PIECE_BYTES);
        assert_eq!(Requests::decode(&body).as_ref(), Ok(&requests));
    }
}

/// Returns `None` if the controller exits with an error, which a member of its cluster is allowed to cause.
fn send_to_leader(messages: Vec<PeerMessage>) -> Option<()> {
    let (mut saved, mut now) = (Save::of_new_directory(NodeId(1)), Monotonic::ZERO);
    saved.state.directory = DIRECTORY;
    let mut controller = Controller::new(
        BrokerConfig::default(),
        &saved,
        None,
        ClusterWatch::default(),
        now,
    )
    .unwrap();
    advance(&mut controller, now).unwrap();
    assert!(controller.has_joined(now));
    let mut identity = Identity {
        node: NodeId(2),
        directory: DirectoryId(2),
        ..controller.identity().clone()
    };
    identity.address.port += 1;
    let sender = Sender {
        identity,
        source: [127, 0, 0, 1].into(),
    };
    controller
        .on_peer(
            PeerEvent::Reached(&sender.identity.address, sender.identity.incarnation),
            now,
        )
        .unwrap();
    // Deliver two messages at a time, so that the second arrives while the first one's changes are still unsaved.
    for some in messages.chunks(2) {
        for message in some {
            let mut message = message.clone();
            if let PeerMessage::HeartbeatAnswer(_, Some(heard)) = &mut message {
                heard.incarnation = controller.identity().incarnation;
            }
            controller
                .on_peer(PeerEvent::Message(&sender, message), now)
                .ok()?;
        }
        now = now + controller.tick(now);
        advance(&mut controller, now)?;
    }
    Some(())
}

fn advance(controller: &mut Controller, now: Monotonic) -> Option<()> {
    while controller
        .advance(now)
        .ok()?
        .iter()
        .any(|it| matches!(it, Action::Save(..)))
    {
        controller.on_saved(Ok(0), now).ok()?;
    }
    Some(())
}
