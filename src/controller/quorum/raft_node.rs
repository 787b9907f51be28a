//! One node's Raft.
//!
//! Rules:
//! - a vote or an append is answered when it is saved; one save is under way at a time, and what comes meanwhile gathers for the next one;
//! - heartbeats and their answers pass a save, so that a disk that is busy with data costs no election;
//! - an entry is applied when it is saved *as committed*, so that a node never starts from an older image than its shards have acted on;
//! - Raft's voters and learners are always those of the applied image.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType};
use raft::{INVALID_ID, RawNode, StateRole};

use super::snapshot_transfers::SnapshotTransfers;
use super::store::Store;
use super::wire;
use crate::controller::error::ControllerError;
use crate::controller::log::{BadChange, Change, NodeState, Save, image_of};
use crate::io::planted::Planted;
use crate::io::random;
use crate::metadata::{DirectoryId, ImageVersion, MetadataImage};
use crate::peer::{RaftMessage, Refusal, Snapshot};

pub const TICK: Duration = Duration::from_millis(50);
const HEARTBEAT_TICKS: usize = 2;

/// When a save takes longer, heartbeats wait for it too: a leader whose disk hangs is replaced.
const SAVE_TICKS_MAX: u64 = 60;

/// Entries in one message, save that one is sent whole; and such messages that a follower has not answered.
const APPEND_BYTES_MAX: u64 = 256 * 1024;
const APPENDS_IN_FLIGHT_MAX: usize = 8;

/// Messages that wait for a save, and questions for the commit index that wait for a majority. Further ones are dropped.
const WAITING_MAX: usize = 1024;

pub enum QuorumEvent {
    Send(RaftMessage),
    /// With the id of the change that made it; `None` if a snapshot did.
    Applied(Arc<MetadataImage>, Option<u64>),
    /// All that was committed when the question with this id was asked is in that version.
    Committed {
        question: u64,
        version: ImageVersion,
    },
    /// The leader knows that this node has stored entries which it has not.
    RolledBack,
    /// The leader has another entry than one that is committed here.
    Diverged {
        index: u64,
    },
}

pub struct Quorum {
    node: RawNode<Store>,
    saved: NodeState,
    wanted: NodeState,
    saving: Option<AfterSave>,
    tick_count: u64,
    /// The crate draws its own from a source that no seed reaches.
    election_ticks: usize,
    /// The leader is known to be gone: no time-out is waited for.
    campaign_at_tick: Option<u64>,
    /// Its campaigns since it last knew a leader. Each waits longer for the votes, which slow disks may be saving.
    campaign_count: u64,
    awaits_votes_until_tick: u64,
    snapshots: SnapshotTransfers,
    events: Vec<QuorumEvent>,
}

/// What waits for a save.
struct AfterSave {
    number: u64,
    since_tick: u64,
    state: NodeState,
    messages: Vec<Message>,
    snapshot: Option<Snapshot>,
    committed: Vec<Entry>,
}

impl Quorum {
    /// `image` is of the snapshot of `saved`, or of one of its committed entries.
    pub fn new(saved: &Save, image: Arc<MetadataImage>, election_timeout_ms: u64) -> Self {
        let config = raft::Config {
            id: saved.state.directory.raft_id(),
            election_tick: (election_timeout_ms / TICK.as_millis() as u64) as usize,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: image.version().0,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: APPENDS_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            ..raft::Config::default()
        };
        let silence = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, Store::new(saved, image), &silence)
            .expect("settings and members were checked");
        Self {
            node,
            saved: saved.state,
            wanted: saved.state,
            saving: None,
            tick_count: 0,
            election_ticks: config.election_tick,
            campaign_at_tick: None,
            campaign_count: 0,
            awaits_votes_until_tick: 0,
            snapshots: SnapshotTransfers::default(),
            events: Vec::new(),
        }
    }

    pub fn image(&self) -> &Arc<MetadataImage> {
        self.node.store().image()
    }

    pub fn snapshot(&self) -> Option<Snapshot> {
        self.node.store().snapshot_of_image()
    }

    pub fn saved(&self) -> &NodeState {
        &self.saved
    }

    /// For what is the node's own in it; it goes with the next save.
    pub fn state_mut(&mut self) -> &mut NodeState {
        &mut self.wanted
    }

    /// Whether all that was set through `state_mut` is durable.
    pub fn is_state_saved(&self) -> bool {
        let own = |it: &NodeState| (it.life, it.epoch, it.directory);
        own(&self.saved) == own(&self.wanted)
    }

    /// The Raft id of the leader of the saved term.
    pub fn leader(&self) -> Option<u64> {
        let raft = &self.node.raft;
        (raft.leader_id != INVALID_ID && raft.term == self.saved.term).then_some(raft.leader_id)
    }

    pub fn leads(&self) -> bool {
        self.leader() == Some(self.node.raft.id)
    }

    /// It leads, and its whole log is applied: the next entry is the one right after the image.
    pub fn may_append(&self) -> bool {
        self.leads() && self.last_index() == self.image().version().0
    }

    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    pub fn is_only_voter(&self) -> bool {
        self.node.raft.promotable() && self.node.raft.prs().is_singleton()
    }

    /// At the leader: the last entry that a member has stored.
    pub fn matched(&self, member: DirectoryId) -> u64 {
        self.node
            .raft
            .prs()
            .get(member.raft_id())
            .map_or(0, |it| it.matched)
    }

    /// Panics unless it `may_append`.
    pub fn append(&mut self, bytes: Vec<u8>) -> Result<(), BadChange> {
        assert!(self.may_append(), "one change at a time");
        let change = Change::decode(&bytes)?;
        self.image().apply(&change.records)?;
        let proposed = match change.changes_members()? {
            true => self.node.propose_conf_change(bytes, ConfChange::default()),
            false => self.node.propose(bytes, Vec::new()),
        };
        proposed.expect("a leader takes proposals");
        Ok(())
    }

    /// Asks for a `QuorumEvent::Committed`, which may never come. False if there is nobody to ask.
    pub fn ask_committed(&mut self, question: u64) -> bool {
        let can_ask = self.leader().is_some() && self.node.raft.commit_to_current_term();
        if can_ask {
            // The crate would take a late answer to an earlier attempt for one to this.
            let attempt = random::uuid().as_u128() << 64;
            self.node
                .read_index((attempt | u128::from(question)).to_le_bytes().to_vec());
        }
        can_ask
    }

    pub fn receive(&mut self, from: DirectoryId, message: RaftMessage) -> Result<(), Refusal> {
        let raft = &self.node.raft;
        if message.to != raft.id {
            return Ok(());
        }
        let message = wire::to_raft(from.raft_id(), message)?;
        if let Some(index) = self.contradicted_by(&message) {
            self.events.push(QuorumEvent::Diverged { index });
            return Ok(());
        }
        let last_index = raft.raft_log.last_index();
        match message.msg_type {
            MessageType::MsgHeartbeat
                if message.term >= raft.term && message.commit > last_index =>
            {
                self.events.push(QuorumEvent::RolledBack)
            }
            MessageType::MsgAppendResponse if message.index > last_index => {}
            MessageType::MsgReadIndex
                if !self.leads() || raft.pending_read_count() >= WAITING_MAX => {}
            // The error is for an answer from a node that is no member any more.
            _ => drop(self.node.step(message)),
        }
        Ok(())
    }

    /// The leader's process has ended. The voters campaign one after the other, in the order of their ids.
    pub fn forget_leader(&mut self) {
        let raft = &self.node.raft;
        let voters = self
            .image()
            .nodes()
            .voters()
            .map(|it| it.directory.raft_id());
        let rank = voters
            .filter(|it| *it != raft.leader_id)
            .position(|it| it == raft.id);
        self.campaign_at_tick = rank.map(|it| self.tick_count + 2 + 2 * it as u64);
        self.node
            .raft
            .become_follower(self.node.raft.term, INVALID_ID);
    }

    pub fn tick(&mut self) {
        self.tick_count += 1;
        self.snapshots.tick(&mut self.node);
        // The crate lets only a node campaign whose log is saved.
        if self.node.raft.state != StateRole::Leader
            && (self.saving.is_some() || self.node.has_ready())
        {
            return;
        }
        let raft = &mut self.node.raft;
        if raft.leader_id != INVALID_ID {
            self.campaign_count = 0;
        } else if raft.state == StateRole::Candidate
            && self.tick_count < self.awaits_votes_until_tick
        {
            return;
        }
        if raft.election_elapsed == 0 {
            self.election_ticks = raft.election_timeout()
                + random::up_to(raft.election_timeout() as u64 - 1) as usize;
        }
        raft.set_randomized_election_timeout(self.election_ticks);
        if self
            .campaign_at_tick
            .take_if(|it| *it <= self.tick_count)
            .is_some()
            && raft.leader_id == INVALID_ID
        {
            raft.election_elapsed = self.election_ticks;
        }
        raft.tick();
    }

    /// Does all that needs no save, and gives the next one; `on_saved` is to follow it.
    pub fn advance(&mut self) -> Result<Option<Save>, ControllerError> {
        while self.saving.is_none() {
            if self.node.has_ready() || self.wanted != self.saved {
                let save = self.begin_save();
                if save.state != self.saved || save.snapshot.is_some() || !save.entries.is_empty() {
                    return Ok(Some(save));
                }
                self.on_saved(0)?;
            } else if self.is_only_voter() && self.node.raft.state != StateRole::Leader {
                self.node.campaign().expect("a voter may campaign");
            } else {
                return Ok(None);
            }
        }
        self.pass_heartbeats();
        Ok(None)
    }

    /// The save is durable, and the log's snapshot reaches at least up to `snapshot_index`.
    pub fn on_saved(&mut self, snapshot_index: u64) -> Result<(), ControllerError> {
        let after = self.saving.take().expect("a save is under way");
        if after.state.term != self.saved.term {
            self.campaign_at_tick = None;
            if self.node.raft.state == StateRole::Candidate {
                let more_ticks = 2 * (self.tick_count - after.since_tick)
                    + self.campaign_count * self.election_ticks as u64;
                self.awaits_votes_until_tick = self.tick_count + more_ticks.min(2 * SAVE_TICKS_MAX);
                self.campaign_count += 1;
            }
        }
        self.saved = after.state;
        self.node.on_persist_ready(after.number);
        self.send(after.messages);
        let unfollowable = |index| move |reason| ControllerError::Unfollowable { index, reason };
        if let Some(snapshot) = after.snapshot {
            self.follow(
                image_of(&snapshot).map_err(unfollowable(snapshot.index))?,
                None,
            );
        }
        for entry in after.committed {
            self.apply(&entry).map_err(unfollowable(entry.index))?;
        }
        let compactable_index = self.snapshots.compactable_index(snapshot_index);
        self.node.mut_store().compact(compactable_index);
        if Planted::CommitWithoutMajority.is_here() && self.leads() {
            let log = &mut self.node.raft.raft_log;
            log.commit_to(log.persisted);
        }
        Ok(())
    }

    pub fn take_events(&mut self) -> Vec<QuorumEvent> {
        mem::take(&mut self.events)
    }

    /// The first committed entry that the leader has with another term.
    fn contradicted_by(&self, append: &Message) -> Option<u64> {
        let log = &self.node.raft.raft_log;
        if append.msg_type != MessageType::MsgAppend || append.term < self.node.raft.term {
            return None;
        }
        let told = [(append.index, append.log_term)]
            .into_iter()
            .chain(append.entries.iter().map(|it| (it.index, it.term)));
        let mut committed =
            told.filter(|(index, _)| (log.first_index()..=log.committed).contains(index));
        committed
            .find(|(index, term)| !log.match_term(*index, *term))
            .map(|(index, _)| index)
    }

    fn begin_save(&mut self) -> Save {
        let mut ready = self.node.ready();
        let raft = &self.node.raft;
        // What the only voter has saved is committed, which spares it the second save.
        let commit = match self.is_only_voter() && raft.state == StateRole::Leader {
            true => raft.raft_log.last_index(),
            false => raft.raft_log.committed,
        };
        let state = NodeState {
            term: raft.term,
            vote: raft.vote,
            commit: commit.max(self.saved.commit),
            ..self.wanted
        };
        let snapshot =
            (!ready.snapshot().is_empty()).then(|| wire::from_raft_snapshot(ready.snapshot()));
        let save = Save {
            state,
            snapshot: snapshot.clone(),
            entries: ready.entries().iter().map(wire::from_raft_entry).collect(),
        };
        for answer in ready.take_read_states() {
            let question = wire::context_of(&answer.request_ctx).unwrap_or(0) as u64;
            self.events.push(QuorumEvent::Committed {
                question,
                version: ImageVersion(answer.index),
            });
        }
        // A leader's followers may save its entries while it does (Ongaro's thesis, 10.2.1).
        let mut messages = ready.take_messages();
        if state.term == self.saved.term {
            self.send(mem::take(&mut messages));
        }
        messages.extend(ready.take_persisted_messages());
        self.wanted = state;
        self.saving = Some(AfterSave {
            number: ready.number(),
            since_tick: self.tick_count,
            state,
            messages,
            snapshot,
            committed: ready.take_committed_entries(),
        });
        self.node.mut_store().take(&save);
        self.node.advance_append_async(ready);
        save
    }

    fn pass_heartbeats(&mut self) {
        let hangs = self
            .saving
            .as_ref()
            .is_some_and(|it| self.tick_count - it.since_tick > SAVE_TICKS_MAX);
        let passes = |it: &mut Message| {
            !hangs
                && it.term == self.saved.term
                && matches!(
                    it.msg_type,
                    MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse
                )
        };
        let heartbeats = self.node.raft.msgs.extract_if(.., passes).collect();
        let waiting = &mut self.node.raft.msgs;
        for dropped in waiting.split_off(WAITING_MAX.min(waiting.len())) {
            SnapshotTransfers::on_dropped(&mut self.node, &dropped);
        }
        self.node.raft.read_states.truncate(WAITING_MAX);
        self.send(heartbeats);
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.snapshots.on_sent(&message);
            self.events
                .push(QuorumEvent::Send(wire::from_raft(&message)));
        }
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), BadChange> {
        let change = Change::decode(&entry.context)?;
        let mut image = self.image().apply(&change.records)?;
        if Planted::DeltaAppliedTwice.is_here() && !self.leads() {
            image = image.apply(&change.records).unwrap_or(image);
        }
        self.follow(image.at_version(ImageVersion(entry.index)), Some(change.id));
        Ok(())
    }

    fn follow(&mut self, image: MetadataImage, change: Option<u64>) {
        let image = Arc::new(image);
        self.node.mut_store().set_image(image.clone());
        // A snapshot that has come meanwhile has brought later members.
        if self.node.snap().is_none() {
            self.follow_members(&image);
            self.node.advance_apply_to(image.version().0);
        }
        self.events.push(QuorumEvent::Applied(image, change));
    }

    fn follow_members(&mut self, image: &MetadataImage) {
        let (had, has) = (
            self.node.raft.prs().conf().to_conf_state(),
            wire::members_of(image),
        );
        let voters = has.voters.iter().filter(|it| !had.voters.contains(it));
        let learners = has.learners.iter().filter(|it| !had.learners.contains(it));
        let gone = had
            .voters
            .iter()
            .chain(&had.learners)
            .filter(|it| !has.voters.contains(it) && !has.learners.contains(it));
        let changes = voters
            .map(|it| (ConfChangeType::AddNode, *it))
            .chain(learners.map(|it| (ConfChangeType::AddLearnerNode, *it)))
            .chain(gone.map(|it| (ConfChangeType::RemoveNode, *it)));
        for (change_type, node_id) in changes {
            self.node
                .apply_conf_change(&ConfChange {
                    change_type,
                    node_id,
                    ..ConfChange::default()
                })
                .expect("an image has a voter");
        }
        let raft = &mut self.node.raft;
        if !raft.promotable() && raft.state != StateRole::Follower {
            raft.become_follower(raft.term, INVALID_ID);
        }
    }
}

#[cfg(test)]
mod tests;
