//! Converts between the types of the `raft` crate and the types that Corelog sends and stores. The crate panics on messages that no correct
//! Raft node would send, so this module rejects such messages first.

use bytes::Bytes;
use raft::eraftpb::{self, ConfState, EntryType, Message, MessageType};

use crate::log::{Change, image_of};
use corelog_metadata::{Member, MetadataImage, QuorumRole};
use corelog_peer::{Entry, RaftKind, RaftMessage, Refusal, Snapshot};

/// An upper bound that no real term or index reaches. Arithmetic on smaller values does not overflow.
const NUMBER_MAX: u64 = 1 << 62;

pub(super) fn members_of(image: &MetadataImage) -> ConfState {
    let id = |member: &Member| member.directory.raft_id();
    let learners = image
        .nodes()
        .members()
        .filter(|it| it.role != QuorumRole::Voter);
    ConfState::from((image.nodes().voters().map(id), learners.map(id)))
}

/// Converts an entry for the `raft` crate. The metadata change goes into `context`, because the crate uses `data` itself for membership changes.
pub(super) fn to_raft_entry(entry: Entry) -> eraftpb::Entry {
    let entry_type = if entry.changes_members {
        EntryType::EntryConfChange
    } else {
        EntryType::EntryNormal
    };
    eraftpb::Entry {
        entry_type,
        index: entry.index,
        term: entry.term,
        context: entry.change.into(),
        ..Default::default()
    }
}

pub(super) fn from_raft_entry(entry: &eraftpb::Entry) -> Entry {
    Entry {
        index: entry.index,
        term: entry.term,
        changes_members: entry.entry_type != EntryType::EntryNormal,
        change: entry.context.to_vec(),
    }
}

pub(super) fn to_raft_snapshot(snapshot: Snapshot, image: &MetadataImage) -> eraftpb::Snapshot {
    let mut converted = eraftpb::Snapshot {
        data: snapshot.change.into(),
        ..Default::default()
    };
    let metadata = converted.mut_metadata();
    (metadata.index, metadata.term) = (snapshot.index, snapshot.term);
    metadata.set_conf_state(members_of(image));
    converted
}

pub(super) fn from_raft_snapshot(snapshot: &eraftpb::Snapshot) -> Snapshot {
    let metadata = snapshot.get_metadata();
    Snapshot {
        index: metadata.index,
        term: metadata.term,
        change: snapshot.data.to_vec(),
    }
}

/// Validates a snapshot received from a peer and returns its image.
pub fn check_snapshot(snapshot: &Snapshot) -> Result<MetadataImage, Refusal> {
    require(
        [snapshot.index, snapshot.term]
            .iter()
            .all(|it| (1..NUMBER_MAX).contains(it)),
        "a snapshot without an entry",
    )?;
    image_of(snapshot).map_err(Refusal::body)
}

pub(super) fn context_of(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_le_bytes)
}

pub(super) fn from_raft(message: &Message) -> RaftMessage {
    let kind = match message.msg_type {
        MessageType::MsgAppend => {
            RaftKind::Append(message.entries.iter().map(from_raft_entry).collect())
        }
        MessageType::MsgAppendResponse => RaftKind::AppendResponse,
        MessageType::MsgSnapshot => RaftKind::Snapshot(from_raft_snapshot(message.get_snapshot())),
        MessageType::MsgHeartbeat => RaftKind::Heartbeat,
        MessageType::MsgHeartbeatResponse => RaftKind::HeartbeatResponse,
        MessageType::MsgRequestPreVote => RaftKind::PreVote,
        MessageType::MsgRequestPreVoteResponse => RaftKind::PreVoteResponse,
        MessageType::MsgRequestVote => RaftKind::Vote,
        MessageType::MsgRequestVoteResponse => RaftKind::VoteResponse,
        MessageType::MsgReadIndex => RaftKind::ReadIndex,
        MessageType::MsgReadIndexResp => RaftKind::ReadIndexResponse,
        other => unreachable!("Raft is never asked to send {other:?}"),
    };
    let context = context_of(
        message
            .entries
            .first()
            .map_or(&message.context, |it| &it.data),
    );
    let &Message {
        to,
        term,
        index,
        log_term,
        commit,
        commit_term,
        reject,
        reject_hint,
        ..
    } = message;
    RaftMessage {
        kind,
        to,
        term,
        index,
        log_term,
        commit,
        commit_term,
        reject,
        reject_hint,
        context,
    }
}

pub(super) fn to_raft(from: u64, message: RaftMessage) -> Result<Message, Refusal> {
    let RaftMessage {
        kind,
        to,
        term,
        index,
        log_term,
        commit,
        commit_term,
        reject,
        reject_hint,
        context,
    } = message;
    require(
        [term, index, log_term, commit, commit_term, reject_hint]
            .iter()
            .all(|it| *it < NUMBER_MAX),
        "a number out of range",
    )?;
    require(
        (term == 0) == (kind == RaftKind::ReadIndex) && from != to,
        "a missing term or sender",
    )?;
    let context = context.map_or_else(Bytes::new, |it| it.to_le_bytes().to_vec().into());
    let mut message = Message {
        from,
        to,
        term,
        index,
        log_term,
        commit,
        commit_term,
        reject,
        reject_hint,
        ..Message::default()
    };
    match kind {
        RaftKind::ReadIndex | RaftKind::ReadIndexResponse => message.entries.push(eraftpb::Entry {
            data: context,
            ..Default::default()
        }),
        RaftKind::Heartbeat | RaftKind::HeartbeatResponse => message.context = context,
        _ => {}
    }
    message.msg_type = match kind {
        RaftKind::Append(entries) => {
            check_entries(&message, &entries)?;
            message.entries = entries.into_iter().map(to_raft_entry).collect();
            MessageType::MsgAppend
        }
        RaftKind::Snapshot(snapshot) => {
            require(snapshot.term <= term, "a snapshot from a later term")?;
            let image = check_snapshot(&snapshot)?;
            message.set_snapshot(to_raft_snapshot(snapshot, &image));
            MessageType::MsgSnapshot
        }
        RaftKind::AppendResponse => MessageType::MsgAppendResponse,
        RaftKind::Heartbeat => MessageType::MsgHeartbeat,
        RaftKind::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
        RaftKind::PreVote => MessageType::MsgRequestPreVote,
        RaftKind::PreVoteResponse => MessageType::MsgRequestPreVoteResponse,
        RaftKind::Vote => MessageType::MsgRequestVote,
        RaftKind::VoteResponse => MessageType::MsgRequestVoteResponse,
        RaftKind::ReadIndex => MessageType::MsgReadIndex,
        RaftKind::ReadIndexResponse => MessageType::MsgReadIndexResp,
    };
    Ok(message)
}

fn check_entries(append: &Message, entries: &[Entry]) -> Result<(), Refusal> {
    require(append.log_term > 0, "entries without a preceding entry")?;
    let mut term_before = append.log_term;
    for (entry, index) in entries.iter().zip(append.index + 1..) {
        require(
            entry.index == index && (term_before..=append.term).contains(&entry.term),
            "entries out of order",
        )?;
        let changes_members = Change::decode(&entry.change).and_then(|it| it.changes_members());
        require(
            changes_members.map_err(Refusal::body)? == entry.changes_members,
            "an entry of the wrong type",
        )?;
        term_before = entry.term;
    }
    Ok(())
}

fn require(holds: bool, otherwise: &str) -> Result<(), Refusal> {
    holds.then_some(()).ok_or_else(|| Refusal::body(otherwise))
}
