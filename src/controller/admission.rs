//! Decides whether a node joins an existing cluster or forms a new one. It depends on how the configured voters answer the node's
//! heartbeats, and on whether they refuse its connection, for example because it has another cluster's id or a duplicate node id.
//!
//! An empty node (one without a metadata image) does not take part in Raft. It either receives an image that lists it as a member, or
//! creates the cluster's first image. It creates that image only if it is the voter with the lowest id and all other voters have just
//! answered that they are empty too. A voter that has lost its disk therefore cannot form a second cluster.
//!
//! `controller.quorum.bootstrap.servers` lists addresses without ids. With that config, the voters are this node and the controllers that
//! answer at those addresses. Until all of them have answered, this node has no voters, so it neither forms a cluster nor agrees to form
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::contacts::PRESENCE;
use super::error::ControllerError;
use super::log::founded;
use corelog_base::config::{ClusterConfig, HostPort};
use corelog_base::model::NodeId;
use corelog_base::model::limits::MEMBERS_MAX;
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{ClusterId, MetadataImage, QuorumRole};
use corelog_peer::{HeartbeatAnswer, Identity, Refusal, Snapshot};

/// How long this node remembers another node's answer to a heartbeat, or its refusal of this node's connection. A node that could form a
/// cluster alone first waits this long, in case another node refuses it.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(1);

pub(super) struct Admission {
    /// The node ids of the initial voters, in ascending order. Empty until a controller has answered at every bootstrap server address.
    voters: Vec<NodeId>,
    /// What is known about each address in `controller.quorum.bootstrap.servers`, except this node's own. Empty if the voters are configured by id.
    bootstrap_servers: BTreeMap<HostPort, BootstrapServer>,
    /// The addresses of the voters or bootstrap servers, excluding this node's own.
    addresses: Vec<HostPort>,
    /// Until this time, the node does not form or run a cluster alone, so that other nodes have time to refuse its connection, for example for a
    /// duplicate node id. A node with neither a quorum nor a peer listener configured does not wait.
    listens_until: Monotonic,
    /// Whether a node of an existing cluster has contacted this node as part of that cluster. If so, this node must not form a new cluster.
    is_called: bool,
    empty_voters: BTreeMap<NodeId, (Identity, Monotonic)>,
    /// The latest reason for which the node at each address refused this node's connection. Holds at most `MEMBERS_MAX` entries.
    refusals: BTreeMap<HostPort, Refused>,
}

#[derive(Default)]
struct BootstrapServer {
    /// The incarnation of the process that last accepted a connection at this address.
    incarnation: Option<u128>,
    /// The controller that last answered from this address.
    node: Option<NodeId>,
}

struct Refused {
    refusal: Refusal,
    since: Monotonic,
    last_at: Monotonic,
}

/// The facts about this node that decide whether it must exit when another node refuses its connection.
#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub is_starting: bool,
    /// This node has no metadata yet, or is the only voter of its cluster.
    pub is_alone: bool,
    pub follows_leader: bool,
    /// The number of controller quorum voters in this node's metadata image.
    pub voter_count: usize,
}

impl Admission {
    pub fn new(config: &ClusterConfig, me: &Identity, now: Monotonic) -> Self {
        let is_own = |node: NodeId, at: &HostPort| {
            *at == me.address || node == me.node && at.port == me.address.port
        };
        let others = config
            .voters
            .iter()
            .filter(|(node, at)| !is_own(**node, at));
        let mut addresses: Vec<HostPort> = others.map(|(_, at)| at.clone()).collect();
        let mut bootstrap_servers = BTreeMap::new();
        let voters = if !config.bootstrap_servers.is_empty() {
            let named = addresses.iter().chain(&config.bootstrap_servers);
            bootstrap_servers.extend(named.map(|at| (at.clone(), BootstrapServer::default())));
            addresses = bootstrap_servers.keys().cloned().collect();
            Vec::new()
        } else if config.voters.is_empty() {
            vec![me.node]
        } else {
            config.voters.keys().copied().collect()
        };
        Self {
            voters,
            bootstrap_servers,
            addresses,
            listens_until: if config.is_single {
                now
            } else {
                now + ANSWER_TIME
            },
            is_called: false,
            empty_voters: BTreeMap::new(),
            refusals: BTreeMap::new(),
        }
    }

    pub fn addresses(&self) -> &[HostPort] {
        &self.addresses
    }

    /// Records that the process with `incarnation` accepted a connection at `address`. The process may be this node under another host
    /// name.
    pub fn on_reached(
        &mut self,
        address: &HostPort,
        incarnation: u128,
        me: &Identity,
        now: Monotonic,
    ) {
        let Some(server) = self.bootstrap_servers.get_mut(address) else {
            return;
        };
        server.incarnation = Some(incarnation);
        if incarnation == me.incarnation {
            self.bootstrap_servers.remove(address);
            self.addresses.retain(|other| other != address);
            self.listens_until = now + ANSWER_TIME;
            self.derive_voters(me);
        }
    }

    fn identify(&mut self, from: &Identity, me: &Identity) {
        let mut has_changed = false;
        for server in self.bootstrap_servers.values_mut() {
            if server.incarnation == Some(from.incarnation) {
                let node = from.may_vote.then_some(from.node);
                has_changed |= std::mem::replace(&mut server.node, node) != node;
            }
        }
        if has_changed {
            self.derive_voters(me);
        }
    }

    fn derive_voters(&mut self, me: &Identity) {
        let named = self.bootstrap_servers.values().map(|server| server.node);
        let voters: Option<BTreeSet<NodeId>> =
            named.chain([me.may_vote.then_some(me.node)]).collect();
        self.voters = voters.into_iter().flatten().collect();
        // Forget which voters have answered that they have no metadata yet, because those answers were for a different set of voters.
        self.empty_voters.clear();
    }

    /// Returns a log message that says what this node, which has no metadata yet, is waiting for.
    pub fn awaited(&self, me: &Identity, now: Monotonic) -> String {
        let list = |items: Vec<String>| items.join(", ");
        let waiting = "waiting for a controller to admit this empty node";
        if !me.may_vote {
            let addresses = list(self.addresses.iter().map(ToString::to_string).collect());
            return format!("{waiting}; contacting {addresses}");
        }
        if self.voters.is_empty() {
            let silent = self
                .bootstrap_servers
                .iter()
                .filter(|(_, server)| server.node.is_none());
            return format!(
                "{waiting}, or for a controller to answer at each of \
                 controller.quorum.bootstrap.servers; no answer from: {}",
                list(silent.map(|(at, _)| at.to_string()).collect())
            );
        }
        format!(
            "{waiting}, or for all voters to report that they are also empty and have the same \
             controller.quorum.voters or controller.quorum.bootstrap.servers; missing: [{}]",
            list(
                self.missing(me, now)
                    .iter()
                    .map(ToString::to_string)
                    .collect()
            )
        )
    }

    /// Returns the answer to a heartbeat while this node is empty (has no metadata). It lists the voters that this node expects.
    pub fn answer(&self, asker: &Identity) -> HeartbeatAnswer {
        HeartbeatAnswer::Empty {
            asker_incarnation: asker.incarnation,
            voters: self.voters.clone(),
        }
    }

    pub fn on_answer(
        &mut self,
        from: &Identity,
        answer: &HeartbeatAnswer,
        me: &Identity,
        now: Monotonic,
    ) {
        self.identify(from, me);
        self.empty_voters.remove(&from.node);
        if self.voters.contains(&from.node)
            && (*answer == self.answer(me) || Planted::TwoClustersFormed.is_here())
        {
            self.empty_voters.insert(from.node, (from.clone(), now));
        }
    }

    /// Handles a message from a node of an existing cluster while this node has no metadata. If this node's config names no other voter, it asks
    /// `caller` for admission instead of forming a new cluster, because it may have founded the caller's cluster and then lost its disk.
    pub fn on_called_by_cluster(&mut self, caller: &Identity) {
        if self.voters.len() == 1
            && self.addresses.len() < MEMBERS_MAX
            && !self.addresses.contains(&caller.address)
        {
            if self.addresses.is_empty() {
                tracing::warn!(
                    "node {} of an existing cluster has contacted this empty node, so it will not \
                     form a new cluster: a majority of that cluster's voters must admit it",
                    caller.node
                );
            }
            self.is_called = true;
            self.addresses.push(caller.address.clone());
        }
    }

    /// Returns the other voters that still block forming a cluster: they have not recently answered that they have no metadata and expect the
    /// same voters.
    fn missing(&self, me: &Identity, now: Monotonic) -> Vec<NodeId> {
        let has_answered = |node: &NodeId| {
            self.empty_voters
                .get(node)
                .is_some_and(|(_, at)| now.since(*at) < ANSWER_TIME)
        };
        self.voters
            .iter()
            .copied()
            .filter(|it| *it != me.node && !has_answered(it))
            .collect()
    }

    /// Returns the first metadata image of a new cluster, if this node, which has no metadata yet, should form the cluster now. The cluster starts
    /// at the highest cluster level (metadata version) that all voters support and that their `cluster.level.pin` allows.
    pub fn found(&self, me: &Identity, now: Monotonic) -> Option<Snapshot> {
        let has_asked = self.voters.len() > 1
            || now >= self.listens_until && !self.is_called && self.is_unopposed(now);
        if self.voters.first() != Some(&me.node) || !has_asked || !self.missing(me, now).is_empty()
        {
            return None;
        }
        let voters = || {
            self.empty_voters
                .values()
                .map(|(voter, _)| voter)
                .chain([me])
        };
        founded(
            &MetadataImage::new(ClusterId::random()),
            voters().map(|voter| voter.levels.initial_level()).min()?,
            voters().map(|voter| voter.as_member(QuorumRole::Voter)),
        )
        .ok()
    }

    /// Whether the other configured nodes have had time to refuse this node's connection, and none of them currently refuses it.
    pub fn is_unopposed(&self, now: Monotonic) -> bool {
        self.addresses.is_empty()
            || now >= self.listens_until && self.current_refusals(now).count() == 0
    }

    /// Records that the node at `by` has refused this node's connection, and returns an error if this node must exit. A single node of another
    /// cluster that listens at one voter's address cannot keep the nodes of an existing multi-voter cluster from starting.
    pub fn on_refused(
        &mut self,
        by: &HostPort,
        refusal: Refusal,
        standing: Standing,
        now: Monotonic,
    ) -> Result<(), ControllerError> {
        let before = self.refusals.remove(by).filter(|it| it.refusal == refusal);
        if self.refusals.len() >= MEMBERS_MAX {
            return Ok(());
        }
        if before.is_none() {
            tracing::error!("the node at {by} refused this node: {refusal}");
        }
        let since = before
            .filter(|it| now.since(it.last_at) < ANSWER_TIME)
            .map_or(now, |it| it.since);
        self.refusals.insert(
            by.clone(),
            Refused {
                refusal: refusal.clone(),
                since,
                last_at: now,
            },
        );
        let ends = match refusal {
            // Two processes use this node id, and other nodes may briefly disagree on which one is legitimate. So exit only once the refusal has
            // lasted for `PRESENCE`, the time for which a silent process keeps its node id.
            Refusal::NodeIdInUse { .. } => {
                now.since(since) > PRESENCE && (standing.is_starting || !standing.is_alone)
            }
            Refusal::OtherCluster { .. } | Refusal::Loopback { .. } | Refusal::NoPlace(_) => {
                let voter_count = self
                    .current_refusals(now)
                    .filter(|it| self.addresses.contains(it))
                    .count();
                let named_count = self.voters.len().max(self.bootstrap_servers.len());
                standing.is_starting
                    && (standing.is_alone && voter_count > 0
                        || 2 * voter_count > named_count.max(standing.voter_count))
            }
            // The other refusals do not mean that this node is at fault.
            _ => false,
        };
        if ends && !standing.follows_leader {
            return Err(ControllerError::Refused {
                by: by.clone(),
                refusal,
            });
        }
        Ok(())
    }

    fn current_refusals(&self, now: Monotonic) -> impl Iterator<Item = &HostPort> {
        self.refusals
            .iter()
            .filter(move |(_, it)| now.since(it.last_at) < ANSWER_TIME)
            .map(|(by, _)| by)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::image_of;
    use corelog_base::config::BrokerConfig;
    use corelog_base::model::BrokerEpoch;
    use corelog_metadata::{DirectoryId, LevelSupport};

    /// A test node without metadata, whose port equals its node id.
    struct EmptyNode {
        me: Identity,
        admission: Admission,
    }

    fn node(id: u16, roles: &str, bootstrap_servers: &str) -> EmptyNode {
        let configs = [
            ("node.id", id.to_string()),
            ("process.roles", roles.into()),
            ("peer.listener", format!("host:{id}")),
            (
                "controller.quorum.bootstrap.servers",
                bootstrap_servers.into(),
            ),
        ];
        let config = BrokerConfig::from_file_settings(configs.into_iter().collect()).unwrap();
        let me = Identity {
            cluster: None,
            node: config.node_id,
            directory: DirectoryId(id.into()),
            incarnation: id.into(),
            last_epoch: BrokerEpoch(0),
            epoch: None,
            address: config.cluster.advertised_peer_listener.clone(),
            may_vote: config.cluster.roles.may_vote(),
            levels: LevelSupport::of_this_release(None),
        };
        let admission = Admission::new(&config.cluster, &me, Monotonic::ZERO);
        EmptyNode { me, admission }
    }

    /// Runs a few rounds of heartbeats between the nodes, and returns the time of the last round.
    fn exchange_heartbeats(nodes: &mut [EmptyNode]) -> Monotonic {
        let mut now = Monotonic::ZERO;
        for _ in 0..4 {
            now = now + ANSWER_TIME;
            for asker in 0..nodes.len() {
                let me = nodes[asker].me.clone();
                for address in nodes[asker].admission.addresses().to_vec() {
                    let Some(asked) = nodes
                        .iter()
                        .find(|node| node.me.address.port == address.port)
                    else {
                        continue;
                    };
                    let (from, answer) = (asked.me.clone(), asked.admission.answer(&me));
                    let admission = &mut nodes[asker].admission;
                    admission.on_reached(&address, from.incarnation, &me, now);
                    if from != me {
                        admission.on_answer(&from, &answer, &me, now);
                    }
                }
            }
        }
        now
    }

    /// Returns each node that would form a cluster, with its voters.
    fn founders(mut nodes: Vec<EmptyNode>) -> Vec<(i32, Vec<i32>)> {
        let now = exchange_heartbeats(&mut nodes);
        nodes.retain(|node| node.admission.found(&node.me, now).is_some());
        let voters = |node: &EmptyNode| node.admission.voters.iter().map(|id| id.0).collect();
        nodes
            .iter()
            .map(|node| (node.me.node.0, voters(node)))
            .collect()
    }

    fn controllers(bootstrap_servers: &[&str]) -> Vec<EmptyNode> {
        (1..)
            .zip(bootstrap_servers)
            .map(|(id, servers)| node(id, "controller", servers))
            .collect()
    }

    #[test]
    fn controllers_that_name_each_other_form_one_cluster() {
        for servers in [
            &["host:1,host:2,host:3"; 3][..],
            &["host:1,host:2,host:3"; 4],
            &["alias:1,alias:2,alias:3"; 3],
            &["host:2,host:3", "host:3,host:1", "host:1,host:2"],
        ] {
            assert_eq!(
                founders(controllers(servers)),
                [(1, vec![1, 2, 3])],
                "{servers:?}"
            );
        }
    }

    #[test]
    fn only_a_node_that_names_no_other_forms_a_cluster_alone() {
        assert_eq!(founders(controllers(&["host:2"; 3])), [(2, vec![2])]);
        assert_eq!(founders(controllers(&["alias:1"])), [(1, vec![1])]);
        assert_eq!(founders(controllers(&["host:1,host:2"])), []);
        assert_eq!(founders(controllers(&["host:1,host:2,host:3"; 2])), []);
        assert_eq!(founders(controllers(&["host:2", "host:3", "host:1"])), []);
    }

    #[test]
    fn a_new_cluster_starts_at_the_highest_level_that_every_voter_accepts() {
        let newest = LevelSupport::of_this_release(None);
        for (levels, expected) in [
            (newest, newest.newest),
            (LevelSupport::of_this_release(Some(9)), 9),
            (
                LevelSupport {
                    oldest: 1,
                    newest: 9,
                    ..newest
                },
                9,
            ),
        ] {
            let mut nodes = controllers(&["host:2", "host:1"]);
            nodes[1].me.levels = levels;
            let now = exchange_heartbeats(&mut nodes);
            let first = nodes[0].admission.found(&nodes[0].me, now).unwrap();
            assert_eq!(image_of(&first).unwrap().level().number(), expected);
        }
    }

    #[test]
    fn a_broker_only_node_is_never_a_voter() {
        let nodes = vec![node(1, "controller", "host:2"), node(2, "broker", "host:1")];
        assert_eq!(founders(nodes), []);
        assert_eq!(founders(vec![node(1, "broker", "alias:1")]), []);
    }
}
