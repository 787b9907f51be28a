//! Drives one node's Raft instance. A "save" is one synced write of Raft's state to the metadata log.
//!
//! Rules:
//! - A vote or an append is answered only after it is saved. One save is in flight at a time, and later changes are batched into the next.
//! - Heartbeats and their responses do not wait for a save, so a disk that is busy with partition data does not cause an election.
//! - An entry is applied only after it is saved *as committed*. So after a restart, a node's metadata is never older than what it has acted on.
//! - A response to the leader carries the applied index as its commit index, so the leader knows what each node acts on.
//! - A saved term never decreases, and a saved vote never changes within its term.
//! - Raft's voters and learners are those of the applied image, unless a newer snapshot waits to be saved.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType};
use raft::{INVALID_ID, RawNode, StateRole};

use super::snapshot_transfers::SnapshotTransfers;
use super::store::Store;
use super::wire;
use crate::error::ControllerError;
use crate::log::{BadChange, Change, NodeState, Save, image_of};
use corelog_io::planted::Planted;
use corelog_io::random;
use corelog_metadata::{DirectoryId, ImageVersion, Member, MetadataImage, QuorumRole};
use corelog_peer::{RaftMessage, Refusal, Snapshot};

pub const TICK: Duration = Duration::from_millis(50);
const HEARTBEAT_TICKS: usize = 2;

/// If a write to the metadata log takes more ticks than this (3 s), Raft heartbeats are held back until it completes, so that a leader with a
/// hung disk is replaced.
const SAVE_TICKS_MAX: u64 = 60;

/// The limit on entry bytes in one append message. A single larger entry is still sent whole. `APPENDS_IN_FLIGHT_MAX` limits the
/// unacknowledged append messages per follower.
const APPEND_BYTES_MAX: u64 = 256 * 1024;
const APPENDS_IN_FLIGHT_MAX: usize = 8;

/// The limit on outgoing messages that wait for a metadata log write, and on ReadIndex requests that wait for a majority. Further ones are dropped.
const WAITING_MAX: usize = 1024;

pub enum QuorumEvent {
    Send(RaftMessage),
    /// A new image, with the id of the change that produced it. The id is `None` if the image came from a snapshot.
    Applied(Arc<MetadataImage>, Option<u64>),
    /// The answer to the ReadIndex request `question` (see `ask_committed`). Image `version` includes every entry that was committed at that request.
    Committed {
        question: u64,
        version: ImageVersion,
    },
    /// This node's log lacks entries that the node has acknowledged to the leader, as when its data directory was restored from a backup.
    RolledBack,
    /// The leader's entry at `index` differs from the entry that this node has committed.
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
    /// The randomized election timeout. It is chosen here because the random source of the `raft` crate cannot be seeded.
    election_ticks: usize,
    /// Set when the leader is known to be gone. The node campaigns at this tick instead of waiting for the election timeout.
    campaign_at_tick: Option<u64>,
    /// The number of elections that this node has started since it last knew a leader. Each further election waits longer for votes, because the
    /// voters may be writing their votes to slow disks.
    campaign_count: u64,
    awaits_votes_until_tick: u64,
    /// When this node last asked for votes, until it has won.
    asked_for_votes_at_tick: Option<u64>,
    /// A new leader's first heartbeats take as long as its votes did. Until this tick, the missing
    /// answers do not count towards its resignation.
    awaits_followers_until_tick: u64,
    snapshots: SnapshotTransfers,
    /// No entry after this one has deleted a topic.
    last_deletion: ImageVersion,
    events: Vec<QuorumEvent>,
}

/// The work that is deferred until the in-flight write to the metadata log is durable.
struct AfterSave {
    number: u64,
    since_tick: u64,
    state: NodeState,
    messages: Vec<Message>,
    snapshot: Option<Snapshot>,
    committed: Vec<Entry>,
}

impl Quorum {
    /// Starts Raft from the durable state `saved`. `image` must be the metadata as of its snapshot, or as of one of its committed entries.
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
        let last_deletion = image.version();
        let node = RawNode::new(&config, Store::new(saved, image), &silence)
            .expect("the configs and members were validated");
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
            asked_for_votes_at_tick: None,
            awaits_followers_until_tick: 0,
            snapshots: SnapshotTransfers::default(),
            last_deletion,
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

    /// Lets the caller change the stored fields that Raft does not own: the broker's lifecycle state, its broker epoch and the directory id. The
    /// next write to the metadata log persists them.
    pub fn state_mut(&mut self) -> &mut NodeState {
        &mut self.wanted
    }

    /// Whether all changes made through `state_mut` are durable.
    pub fn is_state_saved(&self) -> bool {
        let own = |it: &NodeState| (it.lifecycle, it.epoch, it.directory);
        own(&self.saved) == own(&self.wanted)
    }

    /// The Raft id of the current leader. `None` if it is unknown, or if the current term is not on disk yet.
    pub fn leader(&self) -> Option<u64> {
        let raft = &self.node.raft;
        (raft.leader_id != INVALID_ID && raft.term == self.saved.term).then_some(raft.leader_id)
    }

    pub fn leads(&self) -> bool {
        self.leader() == Some(self.node.raft.id)
    }

    /// Whether this node is the Raft leader and has applied its whole log, so that a new entry can be validated against the current metadata image.
    pub fn may_append(&self) -> bool {
        self.leads() && self.last_index() == self.image().version().0
    }

    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    pub fn is_only_voter(&self) -> bool {
        self.node.raft.promotable() && self.node.raft.prs().is_singleton()
    }

    /// Returns the index of the last entry that `member` has stored. Only meaningful on the leader.
    pub fn matched(&self, member: DirectoryId) -> u64 {
        self.node
            .raft
            .prs()
            .get(member.raft_id())
            .map_or(0, |it| it.matched)
    }

    /// Whether `member` has applied every deletion of a topic. Only meaningful on the leader.
    pub fn has_applied_deletions(&self, member: DirectoryId) -> bool {
        let raft = &self.node.raft;
        let progress = raft.prs().get(member.raft_id());
        member.raft_id() == raft.id
            || progress.is_some_and(|progress| progress.committed_index >= self.last_deletion.0)
    }

    /// Appends an encoded metadata change. Panics unless `may_append` is true. Every change enters the Raft log through here, so this is where
    /// records that the cluster level (metadata version) does not allow are rejected.
    pub fn append(&mut self, bytes: Vec<u8>) -> Result<(), BadChange> {
        assert!(self.may_append(), "one change at a time");
        let change = Change::decode(&bytes)?;
        change.check_level(self.image().level())?;
        self.image().apply(&change.records)?;
        let proposed = match change.changes_members()? {
            true => self.node.propose_conf_change(bytes, ConfChange::default()),
            false => self.node.propose(bytes, Vec::new()),
        };
        proposed.expect("a leader accepts proposals");
        Ok(())
    }

    /// Sends a ReadIndex request. The answer is a `QuorumEvent::Committed`, which may never arrive. Returns false if no leader is known or
    /// no entry of the current term is committed yet.
    pub fn ask_committed(&mut self, question: u64) -> bool {
        let can_ask = self.leader().is_some() && self.node.raft.commit_to_current_term();
        if can_ask {
            // Give each attempt a unique context. Otherwise the `raft` crate would mistake a late response to an earlier attempt for a response
            // to this one.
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
            // Ignore the error, which means that the response came from a node that is no longer a member.
            _ => drop(self.node.step(message)),
        }
        Ok(())
    }

    /// Forgets the Raft leader because its process has exited. The other voters start elections without waiting for the election timeout,
    /// staggered in node id order. Called on the leader itself, this makes it resign.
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
        // Skip the tick on a non-leader with unsaved state, because the `raft` crate allows a node to start an election only when its log is saved.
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
        if raft.state == StateRole::Leader {
            if let Some(asked_at) = self.asked_for_votes_at_tick.take() {
                // The election timeout already allows for a round trip of half its length.
                let round_trip_ticks = self.tick_count - asked_at;
                self.awaits_followers_until_tick = self.tick_count
                    + round_trip_ticks.saturating_sub(raft.election_timeout() as u64 / 2);
            }
            if self.tick_count < self.awaits_followers_until_tick {
                raft.election_elapsed = 0;
            }
        } else if raft.leader_id != INVALID_ID {
            self.asked_for_votes_at_tick = None;
        }
        raft.tick();
    }

    /// Does all work that needs no disk write, and returns the next `Save` to write, if any. The caller must call `on_saved` once it is durable.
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

    /// Continues Raft after the in-flight write to the metadata log has become durable. The snapshot on disk covers at least the entries up to
    /// `snapshot_index`.
    pub fn on_saved(&mut self, snapshot_index: u64) -> Result<(), ControllerError> {
        let after = self.saving.take().expect("a save is in flight");
        if after.state.term != self.saved.term {
            self.campaign_at_tick = None;
            if self.node.raft.state == StateRole::Candidate {
                let more_ticks = 2 * (self.tick_count - after.since_tick)
                    + self.campaign_count * self.election_ticks as u64;
                self.awaits_votes_until_tick = self.tick_count + more_ticks.min(2 * SAVE_TICKS_MAX);
                self.campaign_count += 1;
                self.asked_for_votes_at_tick = Some(self.tick_count);
            }
        }
        self.saved = after.state;
        self.node.on_persist_ready(after.number);
        let unfollowable = |index| move |reason| ControllerError::Unfollowable { index, reason };
        if let Some(snapshot) = after.snapshot {
            self.last_deletion = ImageVersion(snapshot.index);
            self.follow(
                image_of(&snapshot).map_err(unfollowable(snapshot.index))?,
                None,
            );
        }
        for entry in after.committed {
            self.apply(&entry).map_err(unfollowable(entry.index))?;
        }
        self.send(after.messages);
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

    pub(crate) fn assert_invariants(&self) {
        let (raft, saved) = (&self.node.raft, &self.saved);
        assert!(
            self.image().version().0 <= saved.commit,
            "an applied entry is saved as committed: {saved:?}"
        );
        assert!(
            raft.term > saved.term
                || raft.term == saved.term && [INVALID_ID, raft.vote].contains(&saved.vote),
            "a saved term or vote stays: {saved:?}"
        );
        let saves_snapshot = self
            .saving
            .as_ref()
            .is_some_and(|save| save.snapshot.is_some());
        if !cfg!(debug_assertions) || saves_snapshot || self.node.snap().is_some() {
            return;
        }
        let (nodes, tracked) = (self.image().nodes(), raft.prs());
        let has_its_role = |member: &Member| {
            let id = member.directory.raft_id();
            if member.role == QuorumRole::Voter {
                tracked.conf().voters().contains(id)
            } else {
                tracked.conf().learners().contains(&id)
            }
        };
        assert!(
            nodes.members().count() == tracked.iter().len() && nodes.members().all(has_its_role),
            "Raft has the members of the applied image"
        );
    }

    /// Returns the index of the first locally committed entry that has a different term in the leader's `append`.
    fn contradicted_by(&self, append: &Message) -> Option<u64> {
        let log = &self.node.raft.raft_log;
        if append.msg_type != MessageType::MsgAppend || append.term < self.node.raft.term {
            return None;
        }
        let leader_terms = [(append.index, append.log_term)]
            .into_iter()
            .chain(append.entries.iter().map(|it| (it.index, it.term)));
        let mut committed =
            leader_terms.filter(|(index, _)| (log.first_index()..=log.committed).contains(index));
        committed
            .find(|(index, term)| !log.match_term(*index, *term))
            .map(|(index, _)| index)
    }

    fn begin_save(&mut self) -> Save {
        let mut ready = self.node.ready();
        let raft = &self.node.raft;
        // An entry is committed as soon as the sole voter has it on disk. Storing that commit index now avoids a second write.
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
        // Followers may save the leader's entries in parallel with the leader (Ongaro's thesis, 10.2.1).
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
        for mut message in messages {
            if matches!(
                message.msg_type,
                MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
            ) {
                message.commit = message.commit.min(self.image().version().0);
            }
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
        if change.deleted_topics().next().is_some() {
            self.last_deletion = ImageVersion(entry.index);
        }
        self.follow(image.at_version(ImageVersion(entry.index)), Some(change.id));
        Ok(())
    }

    fn follow(&mut self, image: MetadataImage, change: Option<u64>) {
        let image = Arc::new(image);
        self.node.mut_store().set_image(image.clone());
        // If a Raft snapshot has arrived in the meantime, skip this update: Raft already has the snapshot's newer voters and learners.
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
