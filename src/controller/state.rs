//! The top-level state machine of one node's controller. It takes events and the current time, and returns the actions to perform.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use super::action::Action;
use super::admission::{Admission, Standing};
use super::clock_exchange::ClockExchange;
use super::command::ControllerCommand;
use super::contacts::Contacts;
use super::disk_health::{DiskMonitor, relay_image};
use super::error::ControllerError;
use super::leadership::member_for;
use super::levels::refusal_of;
use super::log::{LifecycleState, NodeState, Save, SaveFailure};
use super::membership::Membership;
use super::migration;
use super::quorum::{Quorum, TICK, check_snapshot};
use super::view::{ClusterView, ClusterWatch};
use corelog_base::config::{BrokerConfig, HostPort};
use corelog_base::model::BrokerEpoch;
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::random;
use corelog_metadata::{ClusterLevel, LevelSupport, MetadataImage, Registration};
use corelog_peer::{
    Heartbeat, HeartbeatAnswer, Identity, PeerEvent, PeerMessage, Refusal, Snapshot,
};

mod heartbeats;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// One node's controller. Its invariants are checked before any action leaves it:
/// - The node has a cluster id exactly if it is a cluster member (`Stage::Member`).
/// - A member plans changes on the image that Raft has applied last.
/// - Only the Raft leader of the saved term acts as the active controller.
/// - The rules of `quorum/raft_node.rs` hold. The image and its partitions check their own invariants.
pub struct Controller {
    me: Identity,
    config: BrokerConfig,
    stage: Stage,
    admission: Admission,
    contacts: Contacts,
    disk: DiskMonitor,
    clocks: ClockExchange,
    heartbeat: Heartbeat,
    heartbeat_at: Monotonic,
    /// The Raft leader's address as reported by another node. It is needed because the leader may not be among the voters that this node knows.
    leader_hint: Option<HostPort>,
    /// True until the node is ready. During startup the node exits on errors that it would tolerate later.
    is_starting: bool,
    waiting_logged_at: Monotonic,
    watch: ClusterWatch,
    actions: Vec<Action>,
}

enum Stage {
    Empty(NodeState),
    /// The node has just formed or joined a cluster, and is writing its first metadata image to disk.
    Entering(Save, Arc<MetadataImage>),
    Member(Box<Membership>),
}

impl Controller {
    /// Creates the controller from the state that `MetadataLog::open` loaded. `config` holds the configs from the properties file.
    pub fn new(
        config: BrokerConfig,
        saved: &Save,
        image: Option<MetadataImage>,
        watch: ClusterWatch,
        now: Monotonic,
    ) -> Result<Self, ControllerError> {
        let me = Identity {
            cluster: image.as_ref().map(MetadataImage::cluster_id),
            node: config.node_id,
            directory: saved.state.directory,
            incarnation: random::uuid().as_u128(),
            last_epoch: saved.state.epoch,
            epoch: None,
            address: config.cluster.advertised_peer_listener.clone(),
            may_vote: config.cluster.roles.may_vote(),
            levels: LevelSupport::of_node(&config.cluster),
        };
        let stage = match image {
            Some(image) => Stage::Member(Box::new(Membership::new(
                saved,
                Arc::new(image),
                &config,
                now,
            )?)),
            None => Stage::Empty(saved.state),
        };
        Ok(Self {
            admission: Admission::new(&config.cluster, &me, now),
            disk: DiskMonitor::new(&config, watch.disk_health().clone(), now),
            me,
            config,
            stage,
            contacts: Contacts::default(),
            clocks: ClockExchange::default(),
            heartbeat: Heartbeat::default(),
            heartbeat_at: now,
            leader_hint: None,
            is_starting: true,
            waiting_logged_at: now,
            watch,
            actions: Vec::new(),
        })
    }

    pub fn identity(&self) -> &Identity {
        &self.me
    }

    pub fn view(&self, now: Monotonic) -> Option<ClusterView> {
        Some(self.membership()?.view(&self.me, &self.contacts, now))
    }

    /// Whether the node's metadata is still below the oldest cluster level at which it runs.
    pub fn awaits_migration(&self) -> bool {
        (self.membership()).is_some_and(|member| migration::is_due(self.me.levels, member.nodes()))
    }

    /// Whether the metadata image is migrated and lists this node as a cluster member with its current
    /// identity, and the node knows the Raft leader. A sole voter must also have given the other
    /// configured nodes time to refuse its connection.
    pub fn has_joined(&self, now: Monotonic) -> bool {
        self.membership().is_some_and(|it| {
            let is_member = it
                .nodes()
                .member(self.me.node)
                .is_some_and(|member| self.me.is(member));
            is_member
                && !self.awaits_migration()
                && it.quorum().leader().is_some()
                && (!it.quorum().is_only_voter() || self.admission.is_unopposed(now))
        })
    }

    /// Whether the controller can accept a command now.
    pub fn has_room(&self) -> bool {
        self.membership().is_some_and(Membership::has_room)
    }

    /// Queues a command. A node that is not in a cluster drops the command.
    pub fn submit(&mut self, command: ControllerCommand, now: Monotonic) {
        if let Stage::Member(membership) = &mut self.stage {
            membership.submit(command, now);
        }
    }

    pub fn set_epoch(&mut self, epoch: BrokerEpoch) {
        self.me.epoch = Some(epoch);
    }

    /// Sets the broker's lifecycle state. `is_lifecycle_state_settled` returns true once the save has succeeded or failed.
    pub fn set_lifecycle_state(&mut self, lifecycle: LifecycleState) {
        if let Stage::Member(membership) = &mut self.stage
            && let Some(epoch) = self.me.epoch
        {
            membership.set_lifecycle_state(lifecycle, epoch);
        }
    }

    pub fn is_lifecycle_state_settled(&self) -> bool {
        self.quorum().is_none_or(Quorum::is_state_saved)
    }

    /// Asks the active controller to unfence this broker, because its shards are ready to lead.
    pub fn offer_to_serve(&mut self, now: Monotonic) {
        (self.heartbeat.serves_in, self.heartbeat_at) = (self.me.epoch, now);
    }

    /// Asks the active controller to fence this broker, because the broker is about to stop.
    pub fn cease_to_serve(&mut self, now: Monotonic) {
        (self.heartbeat.serves_in, self.heartbeat_at) = (None, now);
    }

    pub fn note_started(&mut self) {
        self.is_starting = false;
    }

    /// Advances the timers and returns the delay until the next call.
    pub fn tick(&mut self, now: Monotonic) -> Duration {
        let Stage::Member(membership) = &mut self.stage else {
            return TICK;
        };
        membership.tick(now);
        // A single-node cluster ticks less often: it has no timeouts to watch, and wake-ups are most of its idle CPU cost.
        if membership.nodes().members().count() == 1 {
            HEARTBEAT_INTERVAL
        } else {
            TICK
        }
    }

    /// Compares this node's wall clock with the other members'. Call this with each tick.
    pub fn compare_clocks(&mut self, clock: &Clock) {
        let (config, nodes) = match &self.stage {
            Stage::Member(membership) => (membership.config(), Some(membership.nodes())),
            Stage::Empty(_) | Stage::Entering(..) => (&self.config, None),
        };
        let watch = self.watch.clock();
        (self.clocks).compare(watch, clock, config, nodes, &self.contacts);
    }

    pub fn on_peer(&mut self, event: PeerEvent<'_>, now: Monotonic) -> Result<(), ControllerError> {
        if let PeerEvent::Message(sender, _) = &event {
            let nodes = self.membership().map(Membership::nodes);
            migration::check_peer(self.me.levels, nodes, &sender.identity)?;
        }
        match event {
            PeerEvent::Refused(by, refusal) => self.on_refused(by, refusal, now)?,
            PeerEvent::Message(_, PeerMessage::Refused(meant, _))
                if meant != self.me.incarnation => {}
            PeerEvent::Message(sender, PeerMessage::Refused(_, refusal)) => {
                self.on_refused(&sender.identity.address, refusal, now)?
            }
            PeerEvent::Message(sender, PeerMessage::Heartbeat(heartbeat))
                if self.is_left_behind(&sender.identity, heartbeat) =>
            {
                return Err(ControllerError::OlderCopyOfOnlyVoter);
            }
            PeerEvent::Message(sender, message) => {
                let is_heartbeat = matches!(message, PeerMessage::Heartbeat(_));
                if let Err(refusal) = self.on_message(&sender.identity, message, now) {
                    self.watch.refusals().note(sender.source, &refusal);
                    if is_heartbeat {
                        self.send(
                            &sender.identity,
                            PeerMessage::Refused(sender.identity.incarnation, refusal),
                        );
                    }
                }
            }
            PeerEvent::Disconnected(address) => {
                if let Some(broker) = self.broker_at(address).filter(|broker| !broker.is_fenced) {
                    let disconnects = self.watch.disconnects();
                    disconnects.on_disconnected(broker.node, broker.epoch, now);
                }
            }
            PeerEvent::Gone(address) => self.on_listener(address, None),
            PeerEvent::Reached(address, incarnation) => {
                self.admission
                    .on_reached(address, incarnation, &self.me, now);
                let broker = self.broker_at(address);
                if let Some(broker) = broker.filter(|broker| broker.incarnation == incarnation) {
                    let disconnects = self.watch.disconnects();
                    disconnects.on_connected(broker.node, broker.epoch);
                }
                self.on_listener(address, Some(incarnation))
            }
        }
        Ok(())
    }

    /// Handles the result of an `Action::Save`.
    pub fn on_saved(
        &mut self,
        result: Result<u64, SaveFailure>,
        now: Monotonic,
    ) -> Result<(), ControllerError> {
        match (&mut self.stage, result) {
            (Stage::Member(membership), Ok(snapshot_index)) => membership.on_saved(snapshot_index),
            (Stage::Member(membership), Err(failure)) if !self.is_starting => {
                membership.on_save_failed(failure, now)
            }
            (_, Err(failure)) => Err(failure.error.into()),
            (Stage::Entering(saved, image), Ok(_)) => {
                (self.me.cluster, self.heartbeat_at) = (Some(image.cluster_id()), now);
                self.stage = Stage::Member(Box::new(Membership::new(
                    saved,
                    image.clone(),
                    &self.config,
                    now,
                )?));
                Ok(())
            }
            (Stage::Empty(_), Ok(_)) => unreachable!("an empty node saves nothing"),
        }
    }

    /// Returns the actions to perform. Call this after passing in all events. If this or any other method returns an error, the node must
    /// exit.
    pub fn advance(&mut self, now: Monotonic) -> Result<Vec<Action>, ControllerError> {
        let heartbeat = self.disk.restrict(self.heartbeat);
        self.contacts.hear_self(&self.me, heartbeat, now);
        match &mut self.stage {
            Stage::Empty(_) => {
                if let Some(first) = self.admission.found(&self.me, now) {
                    self.enter(first).expect("it is this node's own");
                }
            }
            Stage::Entering(..) => {}
            Stage::Member(membership) => {
                membership.advance(&self.me, &self.contacts, now, &mut self.actions)?;
                let healing = self.watch.healing();
                healing.exchange(membership.healer(), &self.me, now, &mut self.actions);
            }
        }
        if now >= self.heartbeat_at {
            self.send_heartbeats(now);
            (self.clocks).report_if_due(self.me.node, &self.contacts, now, &mut self.actions);
            self.log_startup_wait(now);
        }
        if let Some(view) = self.view(now) {
            self.watch.show(view);
        }
        // Every message leaves through here. Drop those that the cluster level (metadata version) does not allow, because a receiver might not
        // decode them.
        let level = self
            .membership()
            .map_or(ClusterLevel::OLDEST, |member| member.nodes().level())
            .max(ClusterLevel::OLDEST);
        self.actions.retain(|action| match action {
            Action::Send(_, message) => level.allows(message.level()),
            Action::Save(..) | Action::Publish(_) | Action::Reply(_) => true,
        });
        self.assert_invariants();
        Ok(mem::take(&mut self.actions))
    }

    fn assert_invariants(&self) {
        debug_assert_eq!(
            self.me.cluster.is_some(),
            self.membership().is_some(),
            "exactly the members have a cluster id"
        );
        if let Some(membership) = self.membership() {
            membership.assert_invariants();
        }
    }

    fn on_message(
        &mut self,
        from: &Identity,
        message: PeerMessage,
        now: Monotonic,
    ) -> Result<(), Refusal> {
        let image = self.quorum().map(|it| it.image().clone());
        // Refuse a node whose release is too old for the cluster level (metadata version). A node that needs a higher level is refused only by
        // the Raft leader, because this node's metadata image may not show the latest level yet.
        if let Some(image) = &image
            && from.levels.newest < image.level().number()
        {
            return Err(refusal_of(from, image.level()));
        }
        if !self.contacts.hear(
            from,
            &self.me,
            image.as_deref().map(MetadataImage::nodes),
            now,
        )? {
            return Ok(());
        }
        if image
            .as_ref()
            .and_then(|it| it.nodes().broker(from.node))
            .is_some_and(|it| from.has_outdated_directory(it))
        {
            return Err(Refusal::OlderCopy(from.node));
        }
        if self.me.cluster.is_none() && from.cluster.is_some() {
            self.admission.on_called_by_cluster(from);
        }
        if let PeerMessage::HeartbeatAnswer(answer, heard) = &message {
            if let (Some(heard), Stage::Member(it)) = (heard, &mut self.stage)
                && heard.incarnation == self.me.incarnation
            {
                it.on_heard(from, heard, now);
            }
            self.admission.on_answer(from, answer, &self.me, now);
        }
        match (message, &mut self.stage) {
            (PeerMessage::Heartbeat(heartbeat), _) => self.on_heartbeat(from, heartbeat, now)?,
            // Ignore all other messages from a node that has not joined a cluster yet.
            _ if from.cluster.is_none() => {}
            (
                PeerMessage::HeartbeatAnswer(
                    HeartbeatAnswer::Follower {
                        leader: Some(leader),
                    },
                    _,
                ),
                _,
            ) => self.leader_hint = Some(leader),
            (
                PeerMessage::HeartbeatAnswer(HeartbeatAnswer::Leader(report), _),
                Stage::Member(it),
            ) => it.on_report(report, now),
            (PeerMessage::Raft(message), Stage::Member(it)) => it.on_raft(from, message, now)?,
            (PeerMessage::Propose(proposal), Stage::Member(it)) => {
                it.on_proposal(from, proposal)?
            }
            (PeerMessage::Clock(report), _) => {
                self.contacts.note_clock(from.node, report, now);
                self.clocks.on_report(now);
            }
            (PeerMessage::DiskQuestion, _) => self.watch.healing().on_question(&from.address),
            (PeerMessage::DiskReport(report), Stage::Member(membership)) => {
                if let Some((healer, _)) = membership.healer() {
                    healer.on_report(from.node, report, now);
                }
            }
            (PeerMessage::DiskTrouble(trouble), Stage::Member(membership)) => {
                let contacts = &mut self.contacts;
                let relayed = relay_image(from, &trouble, membership, contacts, now);
                self.actions.extend(relayed);
                contacts.note_disk_trouble(from.node, Some(trouble), now);
            }
            (PeerMessage::Welcome(snapshot), Stage::Member(membership)) => {
                self.disk.on_image(&snapshot, membership)?
            }
            (PeerMessage::Welcome(snapshot), _) => self.enter(snapshot)?,
            _ => {}
        }
        Ok(())
    }

    fn on_heartbeat(
        &mut self,
        from: &Identity,
        heartbeat: Heartbeat,
        now: Monotonic,
    ) -> Result<(), Refusal> {
        self.contacts.note_heartbeat(from.node, heartbeat, now);
        if heartbeat.serves_in.is_none() {
            self.actions
                .extend(self.clocks.report_to(&from.address, now));
        }
        let answer = match &self.stage {
            Stage::Empty(_) => self.admission.answer(from),
            Stage::Entering(..) => return Ok(()),
            Stage::Member(membership) => {
                let (quorum, nodes) = (membership.quorum(), membership.nodes());
                if quorum.leads() && !self.awaits_migration() {
                    member_for(from, nodes)?;
                }
                // The Raft leader sends a new node its first metadata image. If no leader is known, as before the first election, any node sends it.
                let welcomes =
                    from.cluster.is_none() && (quorum.leads() || quorum.leader().is_none());
                if welcomes
                    && nodes
                        .member(from.node)
                        .is_some_and(|it| it.directory == from.directory)
                    && self.contacts.take_welcome(from.node, now)
                    && let Some(snapshot) = quorum.snapshot()
                {
                    self.actions.push(Action::Send(
                        from.address.clone(),
                        PeerMessage::Welcome(snapshot),
                    ));
                }
                membership.answer_heartbeat(&self.contacts, now)
            }
        };
        let heard = self
            .membership()
            .map(|it| it.heard(from, heartbeat, &self.contacts, now));
        self.send(from, PeerMessage::HeartbeatAnswer(answer, heard));
        Ok(())
    }

    /// Whether this node's data directory is outdated: it lists this node as the sole voter, but node `by` has applied entries beyond its Raft log.
    fn is_left_behind(&self, by: &Identity, heartbeat: Heartbeat) -> bool {
        by.cluster.is_some()
            && by.node != self.me.node
            && self
                .quorum()
                .is_some_and(|it| it.is_only_voter() && heartbeat.version.0 > it.last_index())
    }

    fn broker_at(&self, address: &HostPort) -> Option<&Registration> {
        let nodes = self.membership()?.nodes();
        let member = nodes.members().find(|member| member.address == *address)?;
        nodes.broker(member.node)
    }

    fn on_listener(&mut self, address: &HostPort, incarnation: Option<u128>) {
        self.contacts.note_listener(address, incarnation);
        if let Stage::Member(membership) = &mut self.stage {
            membership.forget_leader_if_gone(&self.contacts);
        }
    }

    fn on_refused(
        &mut self,
        by: &HostPort,
        refusal: Refusal,
        now: Monotonic,
    ) -> Result<(), ControllerError> {
        if let (Refusal::OlderCopy(_), Stage::Member(membership)) = (&refusal, &mut self.stage) {
            return membership.give_up_directory_id();
        }
        let standing = Standing {
            voter_count: self
                .membership()
                .map_or(0, |it| it.nodes().voters().count()),
            is_starting: self.is_starting,
            is_alone: self.quorum().is_none_or(Quorum::is_only_voter),
            follows_leader: self
                .quorum()
                .is_some_and(|it| it.leader().is_some() && !it.is_only_voter()),
        };
        self.admission.on_refused(by, refusal, standing, now)
    }

    /// Adopts `snapshot` as the first metadata image of a node that is not in a cluster yet, if the image lists this node with its directory id.
    /// An image that awaits its migration is ignored, because an older release may have sent it.
    fn enter(&mut self, snapshot: Snapshot) -> Result<(), Refusal> {
        let Stage::Empty(state) = self.stage else {
            return Ok(());
        };
        let image = Arc::new(check_snapshot(&snapshot)?);
        if image
            .nodes()
            .member(self.me.node)
            .is_some_and(|it| it.directory == self.me.directory)
            && !migration::is_due(self.me.levels, image.nodes())
        {
            let save = Save::of_first_snapshot(state, snapshot);
            self.actions.push(Action::Save(save.clone(), image.clone()));
            self.stage = Stage::Entering(save, image);
        }
        Ok(())
    }

    fn send(&mut self, to: &Identity, message: PeerMessage) {
        self.actions.push(Action::Send(to.address.clone(), message));
    }

    fn membership(&self) -> Option<&Membership> {
        match &self.stage {
            Stage::Member(membership) => Some(membership),
            Stage::Empty(_) | Stage::Entering(..) => None,
        }
    }

    fn quorum(&self) -> Option<&Quorum> {
        self.membership().map(Membership::quorum)
    }
}

#[cfg(test)]
mod tests;
