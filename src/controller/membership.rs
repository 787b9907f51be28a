//! Runs a node that belongs to a cluster: its Raft instance, its clients' commands and, while the node is the Raft leader, the leader's
//! work.

use std::sync::Arc;
use std::time::Duration;

use super::action::Action;
use super::admission::ANSWER_TIME;
use super::command::ControllerCommand;
use super::contacts::Contacts;
use super::error::{ControllerError, NotStored};
use super::healing::Healer;
use super::leader_news::LeaderNews;
use super::leadership::Leadership;
use super::lease::Lease;
use super::levels::Announcements;
use super::log::{CHANGE_BYTES_MAX, LifecycleState, Save, SaveFailure};
use super::migration;
use super::plan::Basis;
use super::quorum::{Quorum, QuorumEvent};
use super::requests::Requests;
use super::view::ClusterView;
use corelog_base::config::{BrokerConfig, HostPort};
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::clock::Monotonic;
use corelog_metadata::{DirectoryId, ImageVersion, LevelSupport, MetadataImage, Nodes};
use corelog_peer::{
    Heartbeat, HeartbeatAck, HeartbeatAnswer, Identity, LeaderReport, PeerMessage, Proposal,
    RaftMessage, Refusal,
};

/// After two or more consecutive failed writes to the metadata log, Raft is suspended for this long, as if the node were down.
const SUSPEND_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// A gap this long between two timer ticks means that this process was paused. The gap then does not count as silence of the other nodes.
const PAUSE_MIN: Duration = Duration::from_millis(400);

pub(super) struct Membership {
    quorum: Quorum,
    /// The latest metadata image that Raft has applied and this node has acted on, and the broker config that results from that image.
    basis: Basis,
    requests: Requests,
    leadership: Option<Leadership>,
    news: LeaderNews,
    lease: Lease,
    ticked_at: Monotonic,
    /// Raft is suspended until this time. Set when a sole voter or a node with old metadata starts, or a metadata log write fails,
    /// and cleared by the next successful write.
    suspended_until: Option<Monotonic>,
    /// The data directory is an outdated copy, such as a restored backup. The node exits once it has saved a new directory id.
    has_outdated_directory: bool,
}

impl Membership {
    pub fn new(
        saved: &Save,
        image: Arc<MetadataImage>,
        config: &BrokerConfig,
        now: Monotonic,
    ) -> Result<Self, ControllerError> {
        let quorum = Quorum::new(saved, image.clone(), config.cluster.election_timeout_ms);
        // Suspend Raft briefly on a sole voter, which would otherwise elect itself at once. Its data directory may be an old backup from when the
        // cluster had one voter. Heartbeats that arrive from other nodes during the pause reveal that.
        let listens = quorum.is_only_voter() && !config.cluster.is_single;
        let may_have_older_peers = image.nodes().members().count() > 1
            && migration::is_due(LevelSupport::of_node(&config.cluster), image.nodes());
        let suspension = (listens.then_some(ANSWER_TIME))
            .max(may_have_older_peers.then_some(migration::LISTENING_TIME));
        Ok(Self {
            quorum,
            basis: Basis {
                config: Arc::new(image.config_of(config)?),
                image,
                following: Vec::new(),
                announcements: Announcements::default(),
            },
            requests: Requests::default(),
            leadership: None,
            news: LeaderNews::new(now),
            lease: Lease::default(),
            ticked_at: now,
            suspended_until: suspension.map(|time| now + time),
            has_outdated_directory: false,
        })
    }

    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// The node's config, with the dynamic configs applied.
    pub fn config(&self) -> &BrokerConfig {
        &self.basis.config
    }

    pub fn nodes(&self) -> &Nodes {
        self.basis.image.nodes()
    }

    pub fn leader<'a>(
        &'a self,
        contacts: &'a Contacts,
        now: Monotonic,
    ) -> Option<(NodeId, &'a HostPort)> {
        contacts.find(self.quorum.leader()?, self.nodes(), now)
    }

    pub fn view(&self, me: &Identity, contacts: &Contacts, now: Monotonic) -> ClusterView {
        ClusterView {
            node: me.node,
            directory: me.directory,
            term: self.quorum.saved().term,
            vote: self.quorum.saved().vote,
            leader: self.leader(contacts, now).map(|(node, _)| node),
            image: self.basis.image.clone(),
            image_age: self.news.image_age(now),
            report: self.news.report().clone(),
            heartbeat_gap_max: contacts.heartbeat_gap_max(),
            lease: self.lease.grant(),
            is_deserted: 2 * self
                .nodes()
                .voters()
                .filter(|it| contacts.of_member(it).is_some_and(|it| it.is_gone))
                .count()
                >= self.nodes().voters().count(),
        }
    }

    /// The self-healing state machine, with the cluster's nodes. `None` unless this node is the active controller.
    pub fn healer(&mut self) -> Option<(&mut Healer, &Nodes)> {
        Some((self.leadership.as_mut()?.healer(), self.basis.image.nodes()))
    }

    pub fn set_lifecycle_state(&mut self, lifecycle: LifecycleState, epoch: BrokerEpoch) {
        let state = self.quorum.state_mut();
        (state.lifecycle, state.epoch) = (lifecycle, epoch);
    }

    /// If this node is the active controller, lets the other voters elect a successor.
    pub fn resign(&mut self) {
        if self.quorum.leads() {
            tracing::warn!("resigning as the active controller, because the disk has stalled");
            self.quorum.forget_leader();
            self.leadership = None;
        }
    }

    /// Ends this broker's lease (its time-limited right to lead partitions) now. Returns the time at which it would have expired.
    pub fn give_up_lease(&mut self, now: Monotonic) -> Monotonic {
        self.lease.give_up(now)
    }

    pub fn has_room(&self) -> bool {
        self.requests.has_room()
    }

    pub fn submit(&mut self, command: ControllerCommand, now: Monotonic) {
        self.requests.push(command, &self.basis, now);
    }

    pub fn answer_heartbeat(&self, contacts: &Contacts, now: Monotonic) -> HeartbeatAnswer {
        match self.leadership {
            Some(_) => HeartbeatAnswer::Leader(self.news.report().clone()),
            None => HeartbeatAnswer::Follower {
                leader: self.leader(contacts, now).map(|(_, at)| at.clone()),
            },
        }
    }

    /// Builds this node's acknowledgement of a heartbeat that is already recorded in `contacts`.
    pub fn heard(
        &self,
        from: &Identity,
        heartbeat: Heartbeat,
        contacts: &Contacts,
        now: Monotonic,
    ) -> HeartbeatAck {
        let is_to_leader = self.quorum.leader() == Some(from.directory.raft_id());
        let silences = contacts.iter().filter(|_| is_to_leader).filter_map(|it| {
            Some((
                it.identity.node,
                now.since(it.heartbeat?.1).as_millis() as u64,
            ))
        });
        HeartbeatAck {
            incarnation: from.incarnation,
            sent_ns: heartbeat.sent_ns,
            term: self.quorum.saved().term,
            session_timeout_ms: self.basis.config.cluster.session_timeout_ms,
            last_entry: (self.leadership.is_some() && self.quorum.leads())
                .then(|| ImageVersion(self.quorum.last_index())),
            silences_ms: silences.collect(),
        }
    }

    pub fn on_heard(&mut self, by: &Identity, heard: &HeartbeatAck, now: Monotonic) {
        let nodes = self.basis.image.nodes();
        if nodes
            .member(by.node)
            .is_some_and(|it| it.directory == by.directory)
        {
            self.lease.on_heard(by.node, heard, nodes, now);
            if let Some(leadership) = &mut self.leadership {
                leadership.on_heard(by.node, heard, now);
            }
        }
    }

    pub fn on_report(&mut self, report: LeaderReport, now: Monotonic) {
        if report.term >= self.quorum.saved().term {
            self.basis.following = report
                .members
                .iter()
                .filter(|it| it.is_following)
                .map(|it| it.node)
                .collect();
            self.news.hear(report, self.basis.image.version(), now);
        }
    }

    pub fn on_raft(
        &mut self,
        from: &Identity,
        message: RaftMessage,
        now: Monotonic,
    ) -> Result<(), Refusal> {
        if self.is_suspended(now) || self.has_outdated_directory {
            return Ok(());
        }
        self.quorum.receive(from.directory, message)
    }

    pub fn on_proposal(&mut self, from: &Identity, proposal: Proposal) -> Result<(), Refusal> {
        if proposal.change.len() > CHANGE_BYTES_MAX {
            return Err(Refusal::Size(proposal.change.len() as u64));
        }
        if self.nodes().member(from.node).is_some_and(|it| from.is(it))
            && let Some(leadership) = &mut self.leadership
        {
            leadership.offer(from.node, proposal);
        }
        Ok(())
    }

    pub fn forget_leader_if_gone(&mut self, contacts: &Contacts) {
        let leader = self.quorum.leader().filter(|_| !self.quorum.leads());
        if contacts
            .iter()
            .any(|it| it.is_gone && Some(it.identity.directory.raft_id()) == leader)
        {
            self.quorum.forget_leader();
        }
    }

    /// Assigns a new directory id because the data directory is an outdated copy, such as a restored backup. The directory id is the node's Raft
    /// identity, and the node must not vote under the old one, whose later votes it has forgotten.
    pub fn give_up_directory_id(&mut self) -> Result<(), ControllerError> {
        if self.quorum.is_only_voter() {
            return Err(ControllerError::OlderCopyOfOnlyVoter);
        }
        if !self.has_outdated_directory {
            (
                self.has_outdated_directory,
                self.quorum.state_mut().directory,
            ) = (true, DirectoryId::random());
        }
        Ok(())
    }

    pub fn on_saved(&mut self, snapshot_index: u64) -> Result<(), ControllerError> {
        self.suspended_until = None;
        self.quorum.on_saved(snapshot_index)
    }

    /// Handles a failed write to the metadata log: restarts Raft from the durable state, as after a crash. If the failure is permanent, the node
    /// can never replicate metadata again, so it exits. A single-node cluster continues to serve its current metadata instead.
    pub fn on_save_failed(
        &mut self,
        failure: SaveFailure,
        now: Monotonic,
    ) -> Result<(), ControllerError> {
        let SaveFailure {
            error,
            is_lasting,
            saved,
        } = failure;
        if self.has_outdated_directory || is_lasting && self.nodes().members().count() > 1 {
            return Err(error.into());
        }
        if self.suspended_until.is_none() {
            tracing::error!(%error, "cannot store a metadata change");
        }
        self.suspended_until = Some(
            self.suspended_until
                .map_or(now, |_| now + SUSPEND_AFTER_FAILURE),
        );
        self.quorum = Quorum::new(
            &saved,
            self.basis.image.clone(),
            self.basis.config.cluster.election_timeout_ms,
        );
        self.leadership = None;
        if self.quorum.is_only_voter() {
            self.requests
                .on_not_stored(&NotStored::Disk(error), &self.basis, now);
        }
        Ok(())
    }

    pub fn tick(&mut self, now: Monotonic) {
        self.note_pause(now);
        self.ticked_at = now;
        if !self.is_suspended(now) && !self.has_outdated_directory {
            self.quorum.tick();
        }
    }

    /// Handles Raft's events, then advances the queued metadata commands and, on the Raft leader, the active controller's work, as far as possible
    /// without waiting. Adds the effects to `actions`.
    pub fn advance(
        &mut self,
        me: &Identity,
        contacts: &Contacts,
        now: Monotonic,
        actions: &mut Vec<Action>,
    ) -> Result<(), ControllerError> {
        self.note_pause(now);
        let mut events = self.quorum.take_events();
        loop {
            for event in events {
                self.on_event(event, me, contacts, now, actions)?;
            }
            self.follow_role(me, contacts, now);
            self.basis.announcements = Announcements::collect(self.nodes(), contacts, now);
            if let Some(proposal) = self.requests.advance(&mut self.quorum, &self.basis, now) {
                if let Some(leadership) = &mut self.leadership {
                    leadership.offer(me.node, proposal);
                } else if let Some((_, leader)) = self.leader(contacts, now) {
                    actions.push(Action::Send(leader.clone(), PeerMessage::Propose(proposal)));
                }
            }
            if let Some(leadership) = &mut self.leadership {
                let index = self.quorum.last_index();
                let appended = if migration::is_due(me.levels, self.quorum.image().nodes()) {
                    migration::append(me.levels, &mut self.quorum)
                } else {
                    leadership.advance(&mut self.quorum, &self.basis, contacts, now)
                };
                appended.map_err(|reason| ControllerError::Unfollowable { index, reason })?;
            }
            if !self.is_suspended(now)
                && let Some(save) = self.quorum.advance()?
            {
                actions.push(Action::Save(save, self.quorum.image().clone()));
            }
            events = self.quorum.take_events();
            if events.is_empty() {
                break;
            }
        }
        actions.extend(self.requests.take_done().into_iter().map(Action::Reply));
        if self.has_outdated_directory && self.quorum.is_state_saved() {
            return Err(ControllerError::OlderCopy);
        }
        Ok(())
    }

    /// Asserts the invariants that are listed on `Controller`. They hold after each call of `advance`.
    pub fn assert_invariants(&self) {
        self.quorum.assert_invariants();
        debug_assert!(
            Arc::ptr_eq(&self.basis.image, self.quorum.image()),
            "changes are planned on the applied image"
        );
        if let Some(leadership) = &self.leadership {
            debug_assert!(
                self.quorum.leads() && leadership.term() == self.quorum.saved().term,
                "only the Raft leader is the active controller"
            );
        }
    }

    fn on_event(
        &mut self,
        event: QuorumEvent,
        me: &Identity,
        contacts: &Contacts,
        now: Monotonic,
        actions: &mut Vec<Action>,
    ) -> Result<(), ControllerError> {
        match event {
            QuorumEvent::Send(message) => {
                if let Some((_, to)) = contacts.find(message.to, self.quorum.image().nodes(), now) {
                    actions.push(Action::Send(to.clone(), PeerMessage::Raft(message)));
                }
            }
            QuorumEvent::Committed { question, version } => {
                self.requests.on_committed(question, version)
            }
            QuorumEvent::RolledBack => self.give_up_directory_id()?,
            QuorumEvent::Diverged { index } => return Err(ControllerError::Diverged { index }),
            QuorumEvent::Applied(image, change) => {
                if me.epoch.is_some()
                    && image.nodes().broker(me.node).map(|it| it.epoch) != me.epoch
                {
                    return Err(ControllerError::Displaced(me.node));
                }
                if [None, Some(me.node)]
                    .iter()
                    .any(|it| image.broker_settings(*it) != self.basis.image.broker_settings(*it))
                {
                    self.basis.config = Arc::new(image.config_of(&self.basis.config)?);
                }
                log_changes(self.nodes(), image.nodes());
                self.requests.on_applied(&image, change, now);
                self.news.on_applied(image.version());
                self.basis.image = image.clone();
                actions.push(Action::Publish(image));
            }
        }
        Ok(())
    }

    fn follow_role(&mut self, me: &Identity, contacts: &Contacts, now: Monotonic) {
        let leads_in = self.quorum.leads().then_some(self.quorum.saved().term);
        if self.leadership.as_ref().map(Leadership::term) != leads_in {
            let session_timeout =
                Duration::from_millis(self.basis.config.cluster.session_timeout_ms);
            self.leadership =
                leads_in.map(|term| Leadership::new(me.node, term, session_timeout, now));
        }
        if let Some(leadership) = &self.leadership {
            self.on_report(leadership.report(&self.quorum, contacts, now), now);
        }
    }

    fn note_pause(&mut self, now: Monotonic) {
        if now.since(self.ticked_at) >= PAUSE_MIN
            && let Some(leadership) = &mut self.leadership
        {
            leadership.note_pause(now);
        }
    }

    fn is_suspended(&self, now: Monotonic) -> bool {
        self.suspended_until.is_some_and(|it| now < it)
    }
}

/// Logs each change of the cluster level (metadata version), the active controller, a Raft member or a broker registration. A single-node
/// cluster logs only the cluster level.
fn log_changes(before: &Nodes, after: &Nodes) {
    if before.level() != after.level() {
        tracing::info!("the cluster is now at level {}", after.level());
    }
    if after.members().count() == 1 {
        return;
    }
    if let Some(node) = after
        .controller()
        .filter(|it| before.controller() != Some(*it))
    {
        tracing::info!("node {node} is the active controller");
    }
    for it in after
        .members()
        .filter(|it| before.member(it.node) != Some(it))
    {
        tracing::info!(seat = it.role.name(), directory = %it.directory, address = %it.address, "node {} joined the cluster", it.node);
    }
    for node in after.brokers().map(|broker| broker.node) {
        match (before.fault(node), after.fault(node)) {
            (was, Some(fault)) if was != Some(fault) => {
                tracing::warn!(fault = fault.name(), "broker {node} is faulty")
            }
            (Some(_), None) => tracing::info!("broker {node} no longer counts as faulty"),
            _ => {}
        }
    }
    for it in after
        .brokers()
        .filter(|it| before.broker(it.node) != Some(it))
    {
        let (node, epoch) = (it.node, it.epoch.0);
        match before.broker(node) {
            Some(was) if was.directory != it.directory => tracing::warn!(
                epoch,
                "broker {node} has a different data directory; its replicas in the previous \
                 directory are treated as lost"
            ),
            Some(was) if was.epoch == it.epoch && it.is_fenced => {
                tracing::warn!(epoch, "broker {node} is fenced")
            }
            Some(was) if was.epoch == it.epoch => {
                tracing::info!(epoch, "broker {node} is unfenced")
            }
            _ => tracing::info!(
                epoch,
                ending = it.ending.name(),
                "broker {node} has registered"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{founded, image_of};
    use corelog_metadata::{ClusterId, ClusterLevel};

    fn follower() -> Membership {
        let (empty, nodes) = (
            MetadataImage::new(ClusterId::from_bits(1)),
            Nodes::example(),
        );
        let snapshot = founded(
            &empty,
            ClusterLevel::NEWEST,
            nodes.members().take(1).cloned(),
        )
        .unwrap();
        let image = Arc::new(image_of(&snapshot).unwrap());
        let saved = Save::of_first_snapshot(Save::of_new_directory(NodeId(2)).state, snapshot);
        Membership::new(&saved, image, &BrokerConfig::default(), Monotonic::ZERO).unwrap()
    }

    #[test]
    #[should_panic(expected = "the applied image")]
    fn no_change_is_planned_on_another_image() {
        let mut member = follower();
        member.basis.image = Arc::new(MetadataImage::new(ClusterId::from_bits(1)));
        member.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "only the Raft leader")]
    fn a_follower_is_not_the_active_controller() {
        let mut member = follower();
        member.leadership = Some(Leadership::new(NodeId(2), 1, PAUSE_MIN, Monotonic::ZERO));
        member.assert_invariants();
    }
}
