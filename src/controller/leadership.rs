//! Decides what the Raft leader appends during its term. The leader's own records (broker sessions, membership, self-healing) come first. The proposals
//! of the nodes follow in FIFO order.

use std::collections::BTreeMap;
use std::time::Duration;

use super::broker_faults::BrokerFaults;
use super::contacts::{Contact, Contacts, PRESENCE};
use super::healing::Healer;
use super::levels::{Announcements, refusal_of};
use super::log::{BadChange, Change};
use super::plan::{Basis, GrowthSearch, add_internal_topic_replicas, plan_reassignments};
use super::proposals::Proposals;
use super::quorum::Quorum;
use super::witnesses::Witnesses;
use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{
    BrokerFault, ClusterLevel, Member, NodeRecord, Nodes, QuorumRole, Registration,
};
use corelog_peer::{HeartbeatAck, Identity, LeaderReport, MemberProgress, Proposal, Refusal};

/// A broker is fenced if its metadata log lags and does not grow for this long, although its heartbeats arrive. Such a broker would not
/// learn about its new partitions.
const STUCK_MAX: Duration = Duration::from_secs(10);

/// A Raft member (voter or learner) that has been silent for longer than this does not count as running when the voter set changes.
const FOLLOWER_SILENCE_MAX: Duration = Duration::from_millis(500);

/// A Raft learner whose metadata log lags the leader's by more entries than this is not promoted to voter.
const LAG_ENTRIES_MAX: u64 = 16;

pub(super) struct Leadership {
    me: NodeId,
    term: u64,
    session_timeout: Duration,
    /// When this leader was elected or last resumed from a pause. Silence before this time does not count against a broker.
    listening_since: Monotonic,
    /// For each broker whose metadata log lags: the index of its last stored Raft entry, and since when that index has not changed.
    behind: BTreeMap<NodeId, (u64, Monotonic)>,
    proposals: Proposals,
    faults: BrokerFaults,
    healer: Healer,
    growth: GrowthSearch,
    /// The voters' reports of when they last heard from each broker. `None` after a pause of this process, because all voters may have been
    /// paused too.
    witnesses: Option<Witnesses>,
    /// The last logged reason why the cluster level (metadata version) cannot be raised, so that the same reason is not logged again.
    level_held_by: String,
}

impl Leadership {
    pub fn new(me: NodeId, term: u64, session_timeout: Duration, now: Monotonic) -> Self {
        Self {
            me,
            term,
            session_timeout,
            listening_since: now,
            behind: BTreeMap::new(),
            proposals: Proposals::default(),
            faults: BrokerFaults::default(),
            healer: Healer::default(),
            growth: GrowthSearch::default(),
            witnesses: Some(Witnesses::default()),
            level_held_by: String::new(),
        }
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    pub fn healer(&mut self) -> &mut Healer {
        &mut self.healer
    }

    /// Records that this process was paused until `now`.
    pub fn note_pause(&mut self, now: Monotonic) {
        (self.listening_since, self.witnesses) = (now, None);
    }

    pub fn on_heard(&mut self, by: NodeId, heard: &HeartbeatAck, now: Monotonic) {
        if heard.term == self.term
            && !heard.silences_ms.is_empty()
            && let Some(witnesses) = &mut self.witnesses
        {
            witnesses.hear(by, &heard.silences_ms, now);
        }
    }

    pub fn offer(&mut self, member: NodeId, proposal: Proposal) {
        self.proposals.offer(member, proposal);
    }

    /// Appends the next Raft entry if one is due. An error means that the metadata image is invalid in a way that no correct node produces.
    pub fn advance(
        &mut self,
        quorum: &mut Quorum,
        basis: &Basis,
        contacts: &Contacts,
        now: Monotonic,
    ) -> Result<(), BadChange> {
        if !quorum.may_append() {
            return Ok(());
        }
        self.track_lagging_brokers(quorum, now);
        // Record broker faults before fencing, because fencing depends on them: a broker that is fenced for a hung disk stays the leader of the
        // partitions that have no other replica.
        let (nodes, delay) = (quorum.image().nodes(), basis.config.healing.delay);
        let mut duties = self.faults.changes(nodes, contacts, delay, now);
        duties.extend(self.duties(quorum, contacts, now));
        // Do not raise the cluster level (metadata version) in an entry that adds a node, because that node's supported levels were not checked.
        if !matches!(duties.last(), Some(NodeRecord::MemberSet(_))) {
            duties.extend(self.next_level(quorum.image().nodes(), contacts, now));
        }
        let mut records: Vec<_> = duties.into_iter().map(Into::into).collect();
        if records.is_empty() && basis.image.version() == quorum.image().version() {
            records = add_internal_topic_replicas(basis);
            if records.is_empty() {
                records = self.growth.advance(basis, now);
            }
            if records.is_empty() {
                let moves = self
                    .healer
                    .advance(&basis.image, &basis.config.healing, now);
                records = plan_reassignments(basis, &moves).records;
            }
        }
        if !records.is_empty() {
            self.proposals.restart_turn();
            let change = Change { id: 0, records };
            return quorum.append(change.encode());
        }
        let image = quorum.image();
        self.proposals.drop_stale(image.version(), |node| {
            image.nodes().fault(node) == Some(BrokerFault::DiskHangs)
        });
        // Requests name topics. A broker that has not applied a deletion would take an offset commit
        // or a batch that is meant for the new topic of that name, and delete it with the old one.
        let is_any_behind = (image.nodes().brokers())
            .any(|broker| !broker.is_fenced && !quorum.has_applied_deletions(broker.directory));
        if is_any_behind && !Planted::CreatedBeforeDeletionIsKnown.is_here() {
            // A lower level keeps no names of deleted topics.
            let may_be_reused = |name: &str| {
                image.level() < ClusterLevel::SafeDefaults || image.may_have_deleted(name)
            };
            self.proposals.drop_where(|_, proposal| {
                Change::decode(&proposal.change)
                    .is_ok_and(|change| change.created_names().any(may_be_reused))
            });
        }
        while let Some((node, change)) = self.proposals.take(quorum.image().version(), now) {
            match quorum.append(change) {
                Ok(()) => break,
                Err(error) => tracing::error!(%node, %error, "rejected a proposed metadata change"),
            }
        }
        Ok(())
    }

    pub fn report(&self, quorum: &Quorum, contacts: &Contacts, now: Monotonic) -> LeaderReport {
        let members = quorum
            .image()
            .nodes()
            .members()
            .map(|it| progress_of(it, quorum, contacts, now));
        LeaderReport {
            term: self.term,
            version: quorum.image().version(),
            members: members.collect(),
        }
    }

    /// Returns the record that raises the cluster level (metadata version) to the highest one for which all members are ready, if it can rise.
    fn next_level(
        &mut self,
        nodes: &Nodes,
        contacts: &Contacts,
        now: Monotonic,
    ) -> Option<NodeRecord> {
        let level = nodes.level();
        let next = ClusterLevel::from_number(level.number() + 1)?.number();
        let announcements = Announcements::collect(nodes, contacts, now);
        let Err(reason) = announcements.check_automatic(nodes, next) else {
            let is_ready = |level: &u16| announcements.check_automatic(nodes, *level).is_ok();
            let highest = (next..=ClusterLevel::NEWEST.number()).rfind(is_ready);
            return highest.map(NodeRecord::FeatureLevelFinalized);
        };
        // Log the reason only once this node has been the Raft leader for `PRESENCE` (2 s). Before that, it has not heard from every node yet.
        if now.since(self.listening_since) >= PRESENCE && reason.to_string() != self.level_held_by {
            tracing::info!("the cluster stays at level {level}: {reason}");
            self.level_held_by = reason.to_string();
        }
        None
    }

    fn track_lagging_brokers(&mut self, quorum: &Quorum, now: Monotonic) {
        let image = quorum.image();
        let all = image
            .nodes()
            .brokers()
            .map(|it| (it.node, quorum.matched(it.directory)));
        let behind =
            all.filter(|(_, matched)| *matched < image.version().0)
                .map(|(node, matched)| {
                    let unmoved = self
                        .behind
                        .get(&node)
                        .filter(|(before, _)| *before == matched);
                    (node, unmoved.copied().unwrap_or((matched, now)))
                });
        self.behind = behind.collect();
    }

    fn duties(&self, quorum: &Quorum, contacts: &Contacts, now: Monotonic) -> Vec<NodeRecord> {
        let nodes = quorum.image().nodes();
        let mut records = Vec::new();
        if nodes.controller() != Some(self.me) {
            records.push(NodeRecord::ControllerElected(self.me));
        }
        for broker in nodes.brokers() {
            let is_stuck = self
                .behind
                .get(&broker.node)
                .is_some_and(|(matched, since)| {
                    now.since(*since) >= STUCK_MAX || *matched == 0 && broker.is_fenced
                });
            let is_fenced =
                is_stuck || !self.is_in_session(broker, contacts.get(broker.node), nodes, now);
            if is_fenced != broker.is_fenced {
                records.push(NodeRecord::FencingChanged {
                    node: broker.node,
                    epoch: broker.epoch,
                    is_fenced,
                });
            }
        }
        let mut learners = nodes
            .members()
            .filter(|it| it.role == QuorumRole::Learner && it.may_vote);
        let caught_up = learners.find(|it| progress_of(it, quorum, contacts, now).is_following);
        let promoted = caught_up.map(|it| Member {
            role: QuorumRole::Voter,
            ..it.clone()
        });
        let mut reachable = contacts
            .iter()
            .filter(|it| it.identity.node == self.me || contacts.listens(&it.identity));
        let member = promoted.or_else(|| reachable.find_map(|it| self.admitted(it, nodes, now)));
        records.extend(member.map(NodeRecord::MemberSet));
        records
    }

    fn is_in_session(
        &self,
        broker: &Registration,
        contact: Option<&Contact>,
        nodes: &Nodes,
        now: Monotonic,
    ) -> bool {
        // End the session at once if the broker's process has exited. Only the exit of the registered incarnation counts: if an earlier one exited,
        // the registered one may still be running and hold a lease (the right to lead partitions), even if this node has never heard from it.
        if contact.is_some_and(|it| it.is_gone && it.identity.incarnation == broker.incarnation) {
            return false;
        }
        match contact.and_then(|it| it.heartbeat) {
            Some((heartbeat, at)) if at >= self.listening_since => {
                heartbeat.serves_in == Some(broker.epoch) && now.since(at) < self.session_timeout
            }
            _ => {
                let witnessed = self
                    .witnesses
                    .as_ref()
                    .map_or(Duration::ZERO, |it| it.silence_of(broker.node, nodes, now));
                !broker.is_fenced
                    && now.since(self.listening_since).max(witnessed) < self.session_timeout
            }
        }
    }

    /// Returns the record that makes the process `contact` a cluster member, if the metadata image does not describe that process yet.
    fn admitted(&self, contact: &Contact, nodes: &Nodes, now: Monotonic) -> Option<Member> {
        let new = &contact.identity;
        contact
            .heartbeat
            .filter(|(_, at)| *at >= self.listening_since && contact.is_present(now))?;
        // Before accepting a new address for a cluster member, wait `PRESENCE` (2 s), so that a process still running at the old one is noticed.
        let has_waited = new.node == self.me
            || contact
                .heard_at
                .since(contact.known_since.max(self.listening_since))
                >= PRESENCE;
        match nodes.member(new.node) {
            Some(member) if new.is(member) || member.address != new.address && !has_waited => None,
            _ => member_for(new, nodes).ok(),
        }
    }
}

/// Returns the cluster member that process `new` would become. A known node may return with a new address or a new directory id. A process
/// that differs in both is treated as a misconfiguration and refused, even while the known node is down.
pub(super) fn member_for(new: &Identity, nodes: &Nodes) -> Result<Member, Refusal> {
    if !new.levels.includes(nodes.level().number()) {
        return Err(refusal_of(new, nodes.level()));
    }
    let member = new.as_member(match nodes.member(new.node) {
        Some(known) if known.directory == new.directory => known.role,
        Some(known) if known.address != new.address => {
            return Err(Refusal::NodeIdInUse {
                node: known.node,
                address: known.address.clone(),
            });
        }
        Some(known) if known.role != QuorumRole::Observer => QuorumRole::Learner,
        Some(_) | None => QuorumRole::Observer,
    });
    nodes
        .check_room(&member)
        .map_err(|it| Refusal::NoPlace(it.to_string()))?;
    Ok(member)
}

fn progress_of(
    member: &Member,
    quorum: &Quorum,
    contacts: &Contacts,
    now: Monotonic,
) -> MemberProgress {
    let (matched, contact) = (quorum.matched(member.directory), contacts.of_member(member));
    let is_near = matched > 0 && matched + LAG_ENTRIES_MAX >= quorum.image().version().0;
    MemberProgress {
        node: member.node,
        matched,
        silent_ms: contact.map(|it| now.since(it.heard_at).as_millis() as u64),
        is_following: is_near
            && contact
                .is_some_and(|it| !it.is_gone && now.since(it.heard_at) < FOLLOWER_SILENCE_MAX),
    }
}
