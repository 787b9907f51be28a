//! What the leader appends in its term: first what it has to see to itself (sessions, members), then what nodes propose, in turns.

use std::collections::VecDeque;
use std::time::Duration;

use super::contacts::{Contact, Contacts, PRESENCE};
use super::log::Change;
use super::quorum::Quorum;
use crate::io::checksum_frame::checksum;
use crate::io::clock::Monotonic;
use crate::metadata::{Member, NodeRecord, Nodes, Registration, Seat};
use crate::model::NodeId;
use crate::peer::{LeaderReport, MemberProgress, Proposal};

/// How long the others wait for the node whose turn it is to plan anew. Without turns the leader's own clients would always be first.
const TURN: Duration = Duration::from_millis(200);

/// A member that lacks more entries is made no voter.
const LAG_ENTRIES_MAX: u64 = 16;

pub(super) struct Leadership {
    me: NodeId,
    term: u64,
    session_timeout: Duration,
    /// Since when it has listened without a break: no silence counts from before.
    listening_since: Monotonic,
    /// The last one of each member, in the order in which they first asked.
    proposals: VecDeque<(NodeId, Proposal)>,
    turn_ends_at: Option<Monotonic>,
    /// The checksum of the last proposal that was taken. Its node sends it again until it is applied, and needs no turn for it.
    taken: Option<u32>,
}

impl Leadership {
    pub fn new(me: NodeId, term: u64, session_timeout: Duration, now: Monotonic) -> Self {
        Self {
            me,
            term,
            session_timeout,
            listening_since: now,
            proposals: VecDeque::new(),
            turn_ends_at: None,
            taken: None,
        }
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// This process has stood still until now.
    pub fn note_pause(&mut self, now: Monotonic) {
        self.listening_since = now;
    }

    pub fn offer(&mut self, member: NodeId, proposal: Proposal) {
        if self.taken == Some(checksum(&[&proposal.change])) {
            return;
        }
        match self.proposals.iter_mut().find(|(node, _)| *node == member) {
            Some((_, earlier)) => *earlier = proposal,
            None => self.proposals.push_back((member, proposal)),
        }
    }

    /// Appends the next entry, if it is time for one.
    pub fn advance(&mut self, quorum: &mut Quorum, contacts: &Contacts, now: Monotonic) {
        if !quorum.may_append() {
            return;
        }
        let duties = self.duties(quorum, contacts, now);
        if !duties.is_empty() {
            self.turn_ends_at = None;
            let change = Change {
                id: 0,
                records: duties.into_iter().map(Into::into).collect(),
            };
            return quorum
                .append(change.encode())
                .expect("duties fit the image");
        }
        while let Some((node, proposal)) = self.proposals.pop_front() {
            let is_current = proposal.based_on == quorum.image().version();
            if !is_current && now < *self.turn_ends_at.get_or_insert(now + TURN) {
                return self.proposals.push_front((node, proposal));
            }
            self.turn_ends_at = None;
            if is_current {
                self.taken = Some(checksum(&[&proposal.change]));
                match quorum.append(proposal.change) {
                    Ok(()) => return,
                    Err(error) => tracing::error!(%node, %error, "a proposed change is refused"),
                }
            }
        }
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

    fn duties(&self, quorum: &Quorum, contacts: &Contacts, now: Monotonic) -> Vec<NodeRecord> {
        let nodes = quorum.image().nodes();
        let mut records = Vec::new();
        if nodes.controller() != Some(self.me) {
            records.push(NodeRecord::ControllerElected(self.me));
        }
        for broker in nodes.brokers() {
            let is_fenced = !self.is_in_session(broker, contacts.get(broker.node), now);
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
            .filter(|it| it.seat == Seat::Learner && it.may_vote);
        let caught_up = learners.find(|it| progress_of(it, quorum, contacts, now).is_following);
        let promoted = caught_up.map(|it| Member {
            seat: Seat::Voter,
            ..it.clone()
        });
        let member =
            promoted.or_else(|| contacts.iter().find_map(|it| self.admitted(it, nodes, now)));
        records.extend(member.map(NodeRecord::MemberSet));
        records
    }

    fn is_in_session(
        &self,
        broker: &Registration,
        contact: Option<&Contact>,
        now: Monotonic,
    ) -> bool {
        if contact.is_some_and(|it| it.is_gone) {
            return false;
        }
        match contact.and_then(|it| it.heartbeat) {
            Some((heartbeat, at)) if at >= self.listening_since => {
                heartbeat.serves_in == Some(broker.epoch) && now.since(at) < self.session_timeout
            }
            _ => !broker.is_fenced && now.since(self.listening_since) < self.session_timeout,
        }
    }

    /// The member that a process is to become, if the image does not describe it.
    fn admitted(&self, contact: &Contact, nodes: &Nodes, now: Monotonic) -> Option<Member> {
        let new = &contact.identity;
        contact
            .heartbeat
            .filter(|(_, at)| *at >= self.listening_since && contact.is_present(now))?;
        // A node that runs at the member's address has the time to object.
        let has_waited = new.node == self.me
            || contact
                .heard_at
                .since(contact.known_since.max(self.listening_since))
                >= PRESENCE;
        let seat = match nodes.member(new.node) {
            Some(member) if new.is(member) || member.address != new.address && !has_waited => {
                return None;
            }
            Some(member) if member.directory == new.directory => member.seat,
            Some(member) if member.seat != Seat::Observer => Seat::Learner,
            Some(_) | None => Seat::Observer,
        };
        Some(new.as_member(seat)).filter(|it| nodes.check_room(it).is_ok())
    }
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
        is_following: is_near && contact.is_some_and(|it| it.is_present(now)),
    }
}
