//! Tracks which process currently uses each node id, and when this node last heard from that process.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::config::HostPort;
use corelog_base::model::NodeId;
use corelog_base::model::limits::MEMBERS_MAX;
use corelog_io::clock::Monotonic;
use corelog_metadata::{Member, Nodes};
use corelog_peer::{ClockReport, DiskTrouble, Heartbeat, Identity, Refusal};

/// A process that was heard from within this time counts as running, and keeps its node id if another process claims the id.
pub(super) const PRESENCE: Duration = Duration::from_secs(2);

/// Two processes with the same node id must overlap for this long before the second is refused, because the first may have just exited.
const DUPLICATE_OVERLAP_MIN: Duration = Duration::from_millis(500);

/// The most other processes that this node tracks. At the limit, it forgets the one that has been silent longest.
const CONTACTS_MAX: usize = 4 * MEMBERS_MAX;

/// The minimum interval between two `Welcome` messages to the same node. They are rate-limited because each carries a whole metadata image.
const WELCOME_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Contacts {
    by_node: BTreeMap<NodeId, Contact>,
    /// For each peer address, the incarnation of the process that this node last connected to there. Holds at most `CONTACTS_MAX` entries.
    listeners: BTreeMap<HostPort, u128>,
    heartbeat_gap_max: Duration,
}

pub(super) struct Contact {
    pub identity: Identity,
    pub known_since: Monotonic,
    pub heard_at: Monotonic,
    /// The latest heartbeat and its arrival time.
    pub heartbeat: Option<(Heartbeat, Monotonic)>,
    /// The latest report of the node's clock, and its arrival time.
    pub clock: Option<(ClockReport, Monotonic)>,
    /// The process has exited.
    pub is_gone: bool,
    /// The incarnation of another process that claims the same node id, and when that process was first heard.
    rival: Option<(u128, Monotonic)>,
    welcome_at: Monotonic,
    /// The node's latest report of a stalled or failed disk, and its arrival time.
    disk_trouble: Option<(DiskTrouble, Monotonic)>,
    /// The longest disk stall that the node has recently reported, and when that report arrived.
    longest_stall: (Duration, Monotonic),
}

impl Contact {
    pub fn is_present(&self, now: Monotonic) -> bool {
        !self.is_gone && now.since(self.heard_at) < PRESENCE
    }

    /// The node's current report of a stalled or failed disk. A report expires after `PRESENCE`, because a node repeats it while the problem lasts.
    pub fn disk_trouble(&self, now: Monotonic) -> Option<&DiskTrouble> {
        let (trouble, at) = self.disk_trouble.as_ref()?;
        (!self.is_gone && now.since(*at) < PRESENCE).then_some(trouble)
    }

    /// The longest disk stall that the node has reported within `PRESENCE`, even if it has reported a shorter one since. Disks that stalled
    /// together recover at slightly different times, and the node that recovers last must not conclude that only its own disk has stalled.
    pub fn recent_stall(&self, now: Monotonic) -> Option<Duration> {
        let latest = Duration::from_millis(self.disk_trouble(now)?.stall_ms);
        Some(latest.max(self.longest_stall_at(now)))
    }

    fn longest_stall_at(&self, now: Monotonic) -> Duration {
        let (stall, at) = self.longest_stall;
        if now.since(at) < PRESENCE {
            stall
        } else {
            Duration::ZERO
        }
    }

    fn new(identity: &Identity, now: Monotonic) -> Self {
        Self {
            identity: identity.clone(),
            known_since: now,
            heard_at: now,
            heartbeat: None,
            clock: None,
            is_gone: false,
            rival: None,
            welcome_at: now,
            disk_trouble: None,
            longest_stall: (Duration::ZERO, now),
        }
    }
}

impl Contacts {
    /// Records a message from the process `new`, and returns whether to handle the message. While another process with the same node id may be
    /// running, `new` is first ignored, and refused after `DUPLICATE_OVERLAP_MIN`. `nodes` lists the cluster's nodes according to the metadata.
    pub fn hear(
        &mut self,
        new: &Identity,
        me: &Identity,
        nodes: Option<&Nodes>,
        now: Monotonic,
    ) -> Result<bool, Refusal> {
        let in_use = |by: &Identity| {
            Err(Refusal::NodeIdInUse {
                node: by.node,
                address: by.address.clone(),
            })
        };
        if new.node == me.node {
            return if new.address == me.address {
                Ok(false)
            } else {
                in_use(me)
            };
        }
        let is_member = |process: &Identity| {
            nodes
                .and_then(|it| it.member(new.node))
                .is_some_and(|it| process.is(it))
        };
        let listens = self.listens(new);
        let goes_before = |known: &Identity| match known.address == new.address {
            true => listens,
            false => is_member(new) && !is_member(known),
        };
        match self.by_node.get_mut(&new.node) {
            Some(known) if known.identity.incarnation == new.incarnation => {
                (known.heard_at, known.is_gone) = (now, false);
                return Ok(true);
            }
            Some(known) if known.is_present(now) && !goes_before(&known.identity) => {
                let rival = known.rival.filter(|(it, _)| *it == new.incarnation);
                let (_, since) = *known.rival.insert(rival.unwrap_or((new.incarnation, now)));
                return if known.heard_at.since(since) >= DUPLICATE_OVERLAP_MIN {
                    in_use(&known.identity)
                } else {
                    Ok(false)
                };
            }
            _ => {}
        }
        if self.by_node.len() >= CONTACTS_MAX
            && let Some(oldest) = self
                .iter()
                .min_by_key(|it| it.heard_at)
                .map(|it| it.identity.node)
        {
            self.by_node.remove(&oldest);
        }
        self.by_node.insert(new.node, Contact::new(new, now));
        Ok(true)
    }

    /// Records this node's own heartbeat. A node tracks itself like any other node, and so never counts as silent.
    pub fn hear_self(&mut self, me: &Identity, heartbeat: Heartbeat, now: Monotonic) {
        let own = self
            .by_node
            .entry(me.node)
            .or_insert_with(|| Contact::new(me, now));
        (own.heard_at, own.is_gone, own.heartbeat) = (now, false, Some((heartbeat, now)));
    }

    pub fn note_heartbeat(&mut self, node: NodeId, heartbeat: Heartbeat, now: Monotonic) {
        let before = self
            .by_node
            .get_mut(&node)
            .and_then(|it| it.heartbeat.replace((heartbeat, now)));
        if let Some((
            Heartbeat {
                serves_in: Some(_), ..
            },
            at,
        )) = before
        {
            self.heartbeat_gap_max = self.heartbeat_gap_max.max(now.since(at));
        }
    }

    pub fn note_clock(&mut self, node: NodeId, report: ClockReport, now: Monotonic) {
        if let Some(contact) = self.by_node.get_mut(&node) {
            contact.clock = Some((report, now));
        }
    }

    pub fn note_disk_trouble(
        &mut self,
        node: NodeId,
        trouble: Option<DiskTrouble>,
        now: Monotonic,
    ) {
        if let Some(contact) = self.by_node.get_mut(&node) {
            let stall = trouble
                .as_ref()
                .map(|trouble| Duration::from_millis(trouble.stall_ms));
            if let Some(stall) = stall.filter(|stall| *stall >= contact.longest_stall_at(now)) {
                contact.longest_stall = (stall, now);
            }
            contact.disk_trouble = trouble.map(|trouble| (trouble, now));
        }
    }

    /// Records which process (incarnation) accepts connections at `address`, or that none does. Marks any other process with that address as exited.
    pub fn note_listener(&mut self, address: &HostPort, incarnation: Option<u128>) {
        self.listeners.remove(address);
        if self.listeners.len() >= CONTACTS_MAX {
            self.listeners
                .retain(|at, _| self.by_node.values().any(|it| it.identity.address == *at));
        }
        self.listeners
            .extend(incarnation.map(|it| (address.clone(), it)));
        for contact in self.by_node.values_mut() {
            contact.is_gone |= contact.identity.address == *address
                && Some(contact.identity.incarnation) != incarnation;
        }
    }

    /// Whether this node has reached `process` at its advertised address.
    pub fn listens(&self, process: &Identity) -> bool {
        self.listeners.get(&process.address) == Some(&process.incarnation)
    }

    /// Whether `node` may be sent a metadata image now, which is limited to one per `WELCOME_INTERVAL`. If so, starts the next interval.
    pub fn take_welcome(&mut self, node: NodeId, now: Monotonic) -> bool {
        let due = self
            .by_node
            .get_mut(&node)
            .filter(|it| it.welcome_at <= now);
        due.map(|it| it.welcome_at = now + WELCOME_INTERVAL)
            .is_some()
    }

    pub fn get(&self, node: NodeId) -> Option<&Contact> {
        self.by_node.get(&node)
    }

    /// Returns what is known about the process that runs the cluster node `member`. Both the node id and the directory id must match.
    pub fn of_member(&self, member: &Member) -> Option<&Contact> {
        self.get(member.node)
            .filter(|it| it.identity.directory == member.directory)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Contact> {
        self.by_node.values()
    }

    /// Returns the node id and address for `raft_id`, which is derived from a directory id. What a running node reports about itself takes
    /// precedence over the metadata (`nodes`), which may be stale or may not list the node.
    pub fn find<'a>(
        &'a self,
        raft_id: u64,
        nodes: &'a Nodes,
        now: Monotonic,
    ) -> Option<(NodeId, &'a HostPort)> {
        let heard = self.iter().filter(|it| it.is_present(now)).map(|it| {
            (
                it.identity.directory,
                it.identity.node,
                &it.identity.address,
            )
        });
        let mut all = heard.chain(
            nodes
                .members()
                .map(|it| (it.directory, it.node, &it.address)),
        );
        all.find(|(directory, ..)| directory.raft_id() == raft_id)
            .map(|(_, node, address)| (node, address))
    }

    /// The longest gap between two consecutive heartbeats of a serving broker.
    pub fn heartbeat_gap_max(&self) -> Duration {
        self.heartbeat_gap_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::BrokerEpoch;
    use corelog_metadata::{DirectoryId, LevelSupport};

    fn process(node: u16, incarnation: u128) -> Identity {
        let address = HostPort {
            host: "host".into(),
            port: node,
        };
        Identity {
            cluster: None,
            node: NodeId(node.into()),
            directory: DirectoryId(incarnation),
            incarnation,
            last_epoch: BrokerEpoch(0),
            epoch: None,
            address,
            may_vote: true,
            levels: LevelSupport::of_this_release(None),
        }
    }

    #[test]
    fn a_long_stall_outlasts_the_shorter_ones_that_a_recovering_disk_reports() {
        let (mut contacts, other) = (Contacts::default(), process(2, 2));
        let heard = contacts.hear(&other, &process(1, 1), None, Monotonic::ZERO);
        assert_eq!(heard, Ok(true));
        for (at_ms, stall_ms, expected_ms) in [
            (0, 8_000, 8_000),
            (200, 1_300, 8_000),
            (1_900, 1_600, 8_000),
            (2_100, 1_700, 1_700),
        ] {
            let now = Monotonic::ZERO + Duration::from_millis(at_ms);
            let trouble = DiskTrouble {
                directory: String::new(),
                fault: None,
                stall_ms,
                has_stepped_aside: false,
                known_version: Default::default(),
            };
            contacts.note_disk_trouble(other.node, Some(trouble), now);
            let stall = contacts.get(other.node).unwrap().recent_stall(now);
            assert_eq!(stall, Some(Duration::from_millis(expected_ms)));
        }
    }

    #[test]
    fn a_second_process_at_a_nodes_address_is_heard_only_when_it_listens_there() {
        let (mut contacts, first, second) = (Contacts::default(), process(2, 2), process(2, 3));
        let hear = |contacts: &mut Contacts, who, at_ms| {
            contacts.hear(
                who,
                &process(1, 1),
                None,
                Monotonic::ZERO + Duration::from_millis(at_ms),
            )
        };
        assert_eq!(hear(&mut contacts, &first, 0), Ok(true));
        assert_eq!(hear(&mut contacts, &second, 100), Ok(false));
        assert_eq!(hear(&mut contacts, &first, 800), Ok(true));
        assert!(matches!(
            hear(&mut contacts, &second, 900),
            Err(Refusal::NodeIdInUse { .. })
        ));
        contacts.note_listener(&second.address, Some(second.incarnation));
        assert_eq!(hear(&mut contacts, &first, 900), Ok(true));
        assert_eq!(hear(&mut contacts, &second, 901), Ok(true));
        assert_eq!(
            hear(&mut contacts, &first, 902),
            Ok(false),
            "a message of the old process that was still in flight"
        );
    }
}
