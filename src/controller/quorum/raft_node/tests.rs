//! Tests of the Raft node.

use std::collections::VecDeque;

use super::*;
use crate::log::founded;
use corelog_base::config::HostPort;
use corelog_base::model::NodeId;
use corelog_metadata::{ClusterId, Member, NodeRecord, QuorumRole};
use corelog_peer::RaftKind;

const LEADER: DirectoryId = DirectoryId(1);
const LEARNER: DirectoryId = DirectoryId(2);

/// A sole voter, and a learner that is too far behind to catch up from the leader's log.
struct Pair {
    leader: Quorum,
    learner: Quorum,
    /// Messages in flight, ordered as on a connection. Each has the earliest tick at which it may arrive.
    to_learner: VecDeque<(u64, RaftMessage)>,
    snapshot_ticks: u64,
    snapshots_to_lose: usize,
    snapshot_count: usize,
}

fn start(directory: DirectoryId) -> Quorum {
    start_as(directory, QuorumRole::Observer, 1_000)
}

fn start_as(directory: DirectoryId, second_role: QuorumRole, election_timeout_ms: u64) -> Quorum {
    let member = |directory: DirectoryId, role| Member {
        node: NodeId(directory.0 as i32),
        directory,
        address: HostPort::parse("node.example:9093").unwrap(),
        role,
        may_vote: true,
    };
    let members = [
        member(LEADER, QuorumRole::Voter),
        member(LEARNER, second_role),
    ];
    let snapshot = founded(
        &MetadataImage::new(ClusterId::from_bits(1)),
        corelog_metadata::ClusterLevel::NEWEST,
        members,
    )
    .unwrap();
    let image = Arc::new(image_of(&snapshot).unwrap());
    let state = NodeState {
        directory,
        ..Save::of_new_directory(NodeId(directory.0 as i32)).state
    };
    Quorum::new(
        &Save::of_first_snapshot(state, snapshot),
        image,
        election_timeout_ms,
    )
}

/// Completes every save immediately, each with a snapshot of the applied image, and returns the messages to send.
fn settle(quorum: &mut Quorum) -> Vec<RaftMessage> {
    while quorum.saving.is_some() || quorum.advance().unwrap().is_some() {
        quorum.on_saved(quorum.image().version().0).unwrap();
    }
    let sent = |event| match event {
        QuorumEvent::Send(message) => Some(message),
        _ => None,
    };
    quorum.take_events().into_iter().filter_map(sent).collect()
}

impl Pair {
    fn new(snapshot_ticks: u64, snapshots_to_lose: usize) -> Self {
        let mut pair = Self {
            leader: start(LEADER),
            learner: start(LEARNER),
            to_learner: VecDeque::new(),
            snapshot_ticks,
            snapshots_to_lose,
            snapshot_count: 0,
        };
        for _ in 0..40 {
            settle(&mut pair.leader);
            pair.append();
        }
        settle(&mut pair.leader);
        pair
    }

    fn append(&mut self) {
        let records = vec![NodeRecord::ControllerElected(NodeId(1)).into()];
        self.leader
            .append(Change { id: 0, records }.encode())
            .unwrap();
    }

    /// Runs for `ticks` ticks, with a metadata change at every tick.
    fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.leader.tick();
            self.learner.tick();
            if self.leader.may_append() {
                self.append();
            }
            let now = self.leader.tick_count;
            for message in settle(&mut self.leader) {
                let is_snapshot = matches!(message.kind, RaftKind::Snapshot(_));
                self.snapshot_count += usize::from(is_snapshot);
                if !is_snapshot {
                    self.to_learner.push_back((now, message));
                } else if self.snapshot_count > self.snapshots_to_lose {
                    self.to_learner
                        .push_back((now + self.snapshot_ticks, message));
                }
            }
            while self.to_learner.front().is_some_and(|(due, _)| *due <= now) {
                let (_, message) = self.to_learner.pop_front().unwrap();
                self.learner.receive(LEADER, message).unwrap();
            }
            for message in settle(&mut self.learner) {
                self.leader.receive(LEARNER, message).unwrap();
            }
        }
    }

    fn assert_caught_up(&self) {
        let lag = self.leader.last_index() - self.learner.image().version().0;
        assert!(
            lag <= 3,
            "{lag} entries behind after {} snapshots",
            self.snapshot_count
        );
    }
}

#[test]
fn a_slow_snapshot_is_sent_once_although_the_log_is_compacted_meanwhile() {
    for snapshot_ticks in [1, 59, 61, 400] {
        let mut pair = Pair::new(snapshot_ticks, 0);
        pair.run(snapshot_ticks + 100);
        pair.assert_caught_up();
        assert_eq!(pair.snapshot_count, 1);
    }
}

#[test]
fn voters_whose_round_trip_exceeds_the_election_timeout_elect_a_leader_and_keep_it() {
    const DIRECTORIES: [DirectoryId; 2] = [LEADER, LEARNER];
    for one_way_ticks in [1, 3, 10, 20] {
        let mut voters = DIRECTORIES.map(|directory| start_as(directory, QuorumRole::Voter, 500));
        let mut in_flight: VecDeque<(u64, usize, RaftMessage)> = VecDeque::new();
        let mut led_ticks = 0;
        for tick in 0..20_000 {
            while let Some((_, from, message)) = in_flight.pop_front_if(|(due, ..)| *due <= tick) {
                let to: &mut Quorum = &mut voters[1 - from];
                to.receive(DIRECTORIES[from], message).unwrap();
            }
            for (from, voter) in voters.iter_mut().enumerate() {
                let mut sent = settle(voter);
                voter.tick();
                sent.extend(settle(voter));
                in_flight.extend(
                    sent.into_iter()
                        .map(|message| (tick + one_way_ticks, from, message)),
                );
            }
            led_ticks = if voters.iter().any(Quorum::leads) {
                led_ticks + 1
            } else {
                0
            };
            if led_ticks == 200 {
                println!(
                    "{one_way_ticks} ticks apart: elected at tick {}",
                    tick - 200
                );
                break;
            }
        }
        assert_eq!(led_ticks, 200, "{one_way_ticks} ticks apart");
    }
}

#[test]
fn a_lost_snapshot_is_sent_again() {
    let mut pair = Pair::new(1, 2);
    pair.run(200);
    pair.assert_caught_up();
    assert_eq!(pair.snapshot_count, 3);
}

#[test]
fn a_snapshot_that_is_dropped_while_a_save_is_in_flight_is_sent_again() {
    let mut pair = Pair::new(1, 0);
    (0..HEARTBEAT_TICKS).for_each(|_| pair.leader.tick());
    for heartbeat in settle(&mut pair.leader) {
        pair.learner.receive(LEADER, heartbeat).unwrap();
    }
    pair.append();
    assert!(pair.leader.advance().unwrap().is_some());
    let mut filler = Message::default();
    filler.set_msg_type(MessageType::MsgAppendResponse);
    pair.leader.node.raft.msgs.resize(WAITING_MAX, filler);
    for response in settle(&mut pair.learner) {
        pair.leader.receive(LEARNER, response).unwrap();
    }
    let has_snapshot = |leader: &Quorum| {
        let mut waiting = leader.node.raft.msgs.iter();
        waiting.any(|message| message.msg_type == MessageType::MsgSnapshot)
    };
    assert!(has_snapshot(&pair.leader));
    pair.leader.advance().unwrap();
    assert!(!has_snapshot(&pair.leader));
    pair.leader.node.raft.msgs.clear();
    pair.run(20);
    pair.assert_caught_up();
}

#[test]
#[should_panic(expected = "saved as committed")]
fn an_entry_is_not_applied_before_its_commit_is_saved() {
    let mut quorum = start(LEADER);
    settle(&mut quorum);
    quorum.saved.commit -= 1;
    quorum.assert_invariants();
}

#[test]
#[should_panic(expected = "vote stays")]
fn a_node_votes_once_in_a_term() {
    let mut quorum = start(LEADER);
    settle(&mut quorum);
    quorum.node.raft.vote = LEARNER.raft_id();
    quorum.assert_invariants();
}

#[test]
#[should_panic(expected = "has the members")]
fn raft_follows_the_members_of_the_image() {
    let mut quorum = start(LEADER);
    settle(&mut quorum);
    let removal = NodeRecord::NodeRemoved(NodeId(2)).into();
    let image = quorum.image().apply(&[removal]).unwrap();
    quorum.node.mut_store().set_image(Arc::new(image));
    quorum.assert_invariants();
}
