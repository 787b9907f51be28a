//! Frames, hellos and message sequences for the peer port. Their numbers are small, so that they match the state of a new metadata log.

use corelog_base::config::HostPort;
use corelog_base::model::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicPartition,
};
use corelog_io::archive;
use corelog_metadata::{
    DirectoryId, ImageVersion, LevelSupport, MetadataRecord, NodeRecord, QuorumRole,
    RECORD_LAYOUT_VERSION, encode_records,
};
use corelog_peer::frame::{FrameKind, header_of};
use corelog_peer::shard_call::{Request, Requests, Response};
use corelog_peer::transaction_message::{
    MarkerResult, RequestNumber, Verification, Verify, WriteMarkers,
};
use corelog_peer::{
    Entry, Heartbeat, HeartbeatAck, HeartbeatAnswer, Hello, Identity, PeerMessage, Proposal,
    RaftKind, RaftMessage, Snapshot, Target,
};
use rand::RngExt;
use rand::rngs::StdRng;

use super::fuzzed_peer::DIRECTORY;

pub fn corpus(rng: &mut StdRng) -> Vec<Vec<u8>> {
    let hello = Hello {
        from: identity(2),
        target: Target::Raft,
    }
    .encode();
    let mut corpus = vec![
        [&header_of(FrameKind::Hello, &hello)[..], &hello].concat(),
        hello,
    ];
    corpus.extend((0..300).map(|_| {
        archive::encode(
            &(0..30)
                .map(|step| message(rng, 4 + step / 3))
                .collect::<Vec<_>>(),
        )
        .to_vec()
    }));
    corpus.extend((0..15).flat_map(|_| transaction_messages(rng)));
    corpus
}

fn transaction_messages(rng: &mut StdRng) -> [Vec<u8>; 2] {
    let partition = TopicPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(rng.random_range(0..3)),
    };
    let count = rng.random_range(0..20);
    let verify = Request::Verify(Verify {
        coordinator: partition,
        transactional_id: "t".repeat(count),
        producer_id: 1,
        producer_epoch: 2,
        partition,
        is_v2: rng.random(),
    });
    let markers = Request::WriteMarkers(WriteMarkers {
        producer_id: 1,
        producer_epoch: 2,
        coordinator_epoch: 3,
        is_commit: rng.random(),
        is_v2: rng.random(),
        partitions: vec![(partition, LeaderEpoch(4)); count],
    });
    let requests = Requests {
        from_shard: 0,
        connection: 1,
        items: vec![(RequestNumber(0), verify), (RequestNumber(1), markers)],
    };
    let results = vec![MarkerResult::Replicated; count];
    let responses = vec![
        (RequestNumber(0), Response::Verify(Verification::Fenced)),
        (RequestNumber(1), Response::WriteMarkers(results)),
    ];
    [archive::encode(&requests), archive::encode(&responses)].map(|body| body.to_vec())
}

fn identity(node: u16) -> Identity {
    let address = HostPort {
        host: "127.0.0.1".into(),
        port: 9092 + node,
    };
    Identity {
        cluster: None,
        node: NodeId(node.into()),
        directory: DirectoryId(node.into()),
        incarnation: 0,
        last_epoch: BrokerEpoch(0),
        epoch: None,
        address,
        may_vote: true,
        levels: LevelSupport::of_this_release(None),
    }
}

fn change(records: &[MetadataRecord]) -> Vec<u8> {
    [&[RECORD_LAYOUT_VERSION; 9][..], &encode_records(records)].concat()
}

fn message(rng: &mut StdRng, number_max: u64) -> PeerMessage {
    let [term, index, log_term, commit, commit_term, reject_hint] =
        [(); 6].map(|()| rng.random_range(0..=number_max));
    let [own, other] = [1, 2].map(|node| {
        let role =
            [QuorumRole::Voter, QuorumRole::Learner, QuorumRole::Observer][rng.random_range(0..3)];
        MetadataRecord::from(NodeRecord::MemberSet(identity(node).as_member(role)))
    });
    let one = change(&[if rng.random() {
        own.clone()
    } else {
        other.clone()
    }]);
    let snapshot = Snapshot {
        index,
        term: log_term,
        change: change(&[MetadataRecord::ClusterFormed { cluster_id: 1 }, own, other]),
    };
    let kind = match rng.random_range(0..20) {
        19 => {
            let heard = HeartbeatAck {
                incarnation: 0,
                sent_ns: rng.random(),
                term,
                session_timeout_ms: rng.random(),
                last_entry: Some(ImageVersion(index)),
                silences_ms: vec![(NodeId(1), rng.random())],
            };
            return PeerMessage::HeartbeatAnswer(
                HeartbeatAnswer::Follower { leader: None },
                Some(heard),
            );
        }
        0..2 => return PeerMessage::Heartbeat(Heartbeat::default()),
        2..5 => {
            return PeerMessage::Propose(Proposal {
                based_on: ImageVersion(index),
                change: one,
            });
        }
        5 => return PeerMessage::Welcome(snapshot),
        6 => RaftKind::Snapshot(snapshot),
        7 => RaftKind::AppendResponse,
        8 => RaftKind::Heartbeat,
        9 => RaftKind::HeartbeatResponse,
        10 => RaftKind::PreVote,
        11 => RaftKind::PreVoteResponse,
        12 => RaftKind::Vote,
        13 => RaftKind::VoteResponse,
        14 => RaftKind::ReadIndex,
        15 => RaftKind::ReadIndexResponse,
        _ => RaftKind::Append(vec![Entry {
            index: index + 1,
            term,
            changes_members: true,
            change: one,
        }]),
    };
    PeerMessage::Raft(RaftMessage {
        kind,
        to: DIRECTORY.raft_id(),
        term,
        index,
        log_term,
        commit,
        commit_term,
        reject: rng.random(),
        reject_hint,
        context: Some(1),
    })
}
