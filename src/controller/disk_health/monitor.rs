//! Checks this node's disk before each heartbeat, acts on a stall, and reports the stall to the cluster's other nodes.

use std::sync::Arc;
use std::time::Duration;

use super::stepping_aside::{Others, SteppingAside};
use super::watch::DiskHealth;
use crate::action::Action;
use crate::contacts::Contacts;
use crate::membership::Membership;
use crate::quorum::check_snapshot;
use corelog_base::config::BrokerConfig;
use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::health::NodeFault;
use corelog_metadata::{BrokerFault, Nodes};
use corelog_peer::{DiskTrouble, Heartbeat, Identity, PeerMessage, Refusal, Snapshot};

pub struct DiskMonitor {
    health: DiskHealth,
    timeout: Duration,
    rule: SteppingAside,
    hangs: bool,
    stalled_directory: String,
}

impl DiskMonitor {
    pub fn new(config: &BrokerConfig, health: DiskHealth, now: Monotonic) -> Self {
        let timeout = Duration::from_millis(config.disk_hang_timeout_ms);
        let directory = std::path::absolute(&config.log_dir);
        let directory = directory.unwrap_or_else(|_| config.log_dir.clone());
        health.set_directory(directory.display().to_string());
        Self {
            health,
            timeout,
            rule: SteppingAside::new(timeout, now),
            hangs: false,
            stalled_directory: String::new(),
        }
    }

    /// Returns the heartbeat to send: `wanted`, but with a request to be fenced while this broker is out of service for its hung disk.
    pub fn restrict(&self, wanted: Heartbeat) -> Heartbeat {
        Heartbeat {
            serves_in: wanted.serves_in.filter(|_| !self.rule.is_aside()),
            ..wanted
        }
    }

    pub fn check(
        &mut self,
        me: &Identity,
        membership: &mut Membership,
        contacts: &mut Contacts,
        now: Monotonic,
        actions: &mut Vec<Action>,
    ) {
        let (stall, directory) = (self.health).longest_stall(|waits_since, written_at| {
            self.rule.measure(waits_since, written_at, now)
        });
        // Remember which directory stalled. After the stall, while the broker is still out of service, reports keep naming that directory as the
        // cause.
        if stall >= self.timeout / 5 {
            self.stalled_directory = directory;
        } else if !self.hangs {
            self.stalled_directory = self.health.directory();
        }
        if !Planted::HungDiskKeepsLeading.is_here() {
            self.act(stall, me.node, membership, contacts, now);
        }
        self.log(stall);
        let own_version = membership.quorum().image().version();
        let relayed_version = self.health.relayed_image().map(|image| image.version());
        if relayed_version.is_some_and(|version| version <= own_version) {
            self.health.set_relayed_image(None);
        }
        let fault = if self.hangs {
            Some(BrokerFault::DiskHangs)
        } else {
            self.health.is_offline().then_some(BrokerFault::DiskOffline)
        };
        let trouble = (fault.is_some() || stall >= self.timeout / 5).then(|| DiskTrouble {
            directory: self.stalled_directory.clone(),
            fault,
            stall_ms: stall.as_millis() as u64,
            has_stepped_aside: self.rule.is_aside(),
            known_version: own_version.max(relayed_version.unwrap_or_default()),
        });
        let nodes = membership.nodes();
        if let Some(trouble) = &trouble {
            actions.extend(
                (nodes.members().filter(|member| member.node != me.node)).map(|member| {
                    let message = PeerMessage::DiskTrouble(trouble.clone());
                    Action::Send(member.address.clone(), message)
                }),
            );
        }
        contacts.note_disk_trouble(me.node, trouble, now);
        self.health.show(stall, faults(nodes, contacts, now));
    }

    /// Keeps a metadata image from the active controller in memory, if this node's disk is stalled and the image is newer than the one it has.
    pub fn on_image(&self, snapshot: &Snapshot, membership: &Membership) -> Result<(), Refusal> {
        let relayed = self.health.relayed_image();
        let known = relayed.as_ref().unwrap_or(membership.quorum().image());
        let is_stalled = self.health.stall() >= self.timeout / 5;
        if is_stalled && snapshot.index > known.version().0 {
            let image = Arc::new(check_snapshot(snapshot)?);
            self.health.set_relayed_image(Some(image));
        }
        Ok(())
    }

    fn act(
        &mut self,
        stall: Duration,
        me: NodeId,
        membership: &mut Membership,
        contacts: &Contacts,
        now: Monotonic,
    ) {
        // Another node counts as stalled too if its stall reaches the hang timeout or, while this broker is still in service, a third of this
        // node's stall. The tolerance is needed because idle nodes probe their disks only periodically, and so notice a common stall late.
        let shared_stall = if self.rule.is_aside() {
            self.timeout
        } else {
            self.timeout.min(stall / 3)
        };
        let others = others(me, shared_stall, membership.nodes(), contacts, now);
        if stall >= self.timeout * 3 / 5 && others.have_majority {
            membership.resign();
        }
        self.rule.decide(stall, others, now);
        if self.rule.is_aside() {
            // Give up the lease (the controller's promise not to fence this broker) before the next heartbeat is sent, because that heartbeat
            // makes the controller fence this broker at once.
            self.health.revoke_lease(membership.give_up_lease(now));
        }
    }

    fn log(&mut self, stall: Duration) {
        let hangs = stall >= self.timeout || self.rule.is_aside();
        if hangs && !self.hangs {
            tracing::error!(
                directory = %self.stalled_directory,
                stall_ms = stall.as_millis() as u64,
                gives_up_leadership = self.rule.is_aside(),
                "the disk hangs: it has made no progress for log.dirs.hang.timeout.ms"
            );
        } else if self.hangs && !hangs {
            tracing::info!(directory = %self.stalled_directory, "the disk responds again");
        }
        self.hangs = hangs;
    }
}

/// On the active controller, returns the action that sends its metadata image to a broker that was fenced for a hung disk and has an older image.
pub fn relay_image(
    to: &Identity,
    trouble: &DiskTrouble,
    membership: &Membership,
    contacts: &mut Contacts,
    now: Monotonic,
) -> Option<Action> {
    let quorum = membership.quorum();
    let is_due = quorum.leads()
        && membership.nodes().fault(to.node) == Some(BrokerFault::DiskHangs)
        && trouble.known_version < quorum.image().version()
        && contacts.take_welcome(to.node, now);
    let snapshot = is_due.then(|| quorum.snapshot())??;
    Some(Action::Send(
        to.address.clone(),
        PeerMessage::Welcome(snapshot),
    ))
}

/// Checks whether the other nodes can take over from this one. A node whose own disk has stalled for at least `shared_stall` does not count.
fn others(
    me: NodeId,
    shared_stall: Duration,
    nodes: &Nodes,
    contacts: &Contacts,
    now: Monotonic,
) -> Others {
    let trouble_of = |node| contacts.get(node)?.disk_trouble(now);
    let responds = |node| {
        let stall = contacts
            .get(node)
            .and_then(|contact| contact.recent_stall(now));
        node != me && stall.is_none_or(|stall| stall < shared_stall)
    };
    let voting = nodes.voters().filter(|voter| {
        let contact = contacts.of_member(voter);
        responds(voter.node) && contact.is_some_and(|contact| contact.is_present(now))
    });
    Others {
        have_majority: 2 * voting.count() > nodes.voters().count(),
        have_broker: nodes.brokers().any(|broker| {
            !broker.is_fenced
                && responds(broker.node)
                && trouble_of(broker.node).is_none_or(|trouble| trouble.fault.is_none())
        }),
    }
}

/// Lists the faults of all nodes and their offline log directories. A node's own report takes precedence over the metadata: it is newer, names
/// the directory, and arrives even while no metadata change can commit.
fn faults(nodes: &Nodes, contacts: &Contacts, now: Monotonic) -> Vec<NodeFault> {
    let fault_of = |node| {
        let trouble = contacts.get(node).and_then(|known| known.disk_trouble(now));
        let reported = trouble.and_then(|trouble| trouble.fault);
        Some(NodeFault {
            node,
            fault: reported.or(nodes.fault(node))?,
            directory: trouble.map_or_else(String::new, |trouble| trouble.directory.clone()),
            is_of_log_dir: false,
        })
    };
    let of_nodes = nodes.members().filter_map(|member| fault_of(member.node));
    let reports = (nodes.log_dir_reports()).filter(|report| nodes.serves(report.node));
    let of_log_dirs = reports.flat_map(|report| {
        let offline = report.directories.iter().filter(|dir| dir.is_offline);
        offline.map(|dir| NodeFault::of_log_dir(report.node, &dir.path))
    });
    of_nodes.chain(of_log_dirs).collect()
}
