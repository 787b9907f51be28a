//! Manages all connections between this node and the other nodes.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::acceptor::Acceptor;
use super::hello::Identity;
use super::link::Link;
use super::local::{LocalEnd, PeerEvent};
use super::message::PeerMessage;
use super::refusal::RefusalCounts;
use super::shard_stream::ShardStream;
use super::transport::PeerTransport;
use corelog_base::config::HostPort;
use corelog_io::clock::Monotonic;
use corelog_io::executor::{self, Task};
use corelog_io::fifo_lock::FifoLock;
use corelog_io::mesh::ForeignSender;
use corelog_io::net::BoundListener;

/// A link (the outgoing connection to one node) that has been unused for this long is closed.
const UNUSED_MAX: Duration = Duration::from_secs(10);

pub struct PeerNetwork {
    local: Rc<LocalEnd>,
    acceptor: Rc<Acceptor>,
    lookups: Rc<FifoLock>,
    /// The most links (outgoing connections). At the limit, messages to further addresses are dropped.
    links_max: usize,
    links: BTreeMap<HostPort, RunningLink>,
}

struct RunningLink {
    link: Rc<Link>,
    used_at: Monotonic,
    _task: Task<()>,
}

impl PeerNetwork {
    /// Starts the peer network on this executor. Its tasks call `on_event`, which is never called from inside a method of `PeerNetwork`.
    pub fn start(
        identity: Identity,
        listener: Option<BoundListener>,
        transport: PeerTransport,
        connections_max: usize,
        refusals: RefusalCounts,
        on_event: impl Fn(PeerEvent<'_>) + 'static,
    ) -> Self {
        let local = Rc::new(LocalEnd::new(identity, transport, on_event));
        let acceptor = Acceptor::new(local.clone(), refusals, connections_max);
        if let Some(listener) = listener {
            let accepting = acceptor.clone().run(listener.open());
            executor::spawn_local(async {
                executor::yield_now().await;
                accepting.await;
            })
            .detach();
        }
        Self {
            local,
            acceptor,
            lookups: Rc::default(),
            links_max: connections_max,
            links: BTreeMap::new(),
        }
    }

    /// Sets the queues through which accepted connections are passed to their shards.
    pub fn set_shards(&self, shards: Vec<ForeignSender<ShardStream>>) {
        self.acceptor.set_shards(shards);
    }

    /// Sets the total shard count of all registered brokers. The limit on connections from followers grows with that count.
    pub fn set_cluster_shard_count(&self, count: usize) {
        self.acceptor.set_cluster_shard_count(count);
    }

    /// Sets the number of registered brokers. The more there are, the fewer TLS handshakes this node may have in flight to each.
    pub fn set_broker_count(&self, count: usize) {
        self.local.transport.set_broker_count(count);
    }

    /// Updates this node's identity. If its cluster id has changed, the outgoing connections are reopened, so that peers learn the new identity.
    pub fn set_identity(&mut self, identity: &Identity) {
        if self.local.identity().cluster != identity.cluster {
            self.links.clear();
        }
        self.local.set_identity(identity);
    }

    /// Queues the message without waiting. Delivery is neither guaranteed nor reported.
    pub fn send(&mut self, to: HostPort, message: &PeerMessage, now: Monotonic) {
        if self.links.len() >= self.links_max && !self.links.contains_key(&to) {
            return;
        }
        let running = self.links.entry(to).or_insert_with_key(|to| {
            let link = Link::new(to.clone(), self.local.clone(), self.lookups.clone());
            RunningLink {
                _task: executor::spawn_local(link.clone().run()),
                link,
                used_at: now,
            }
        });
        running.used_at = now;
        running.link.push(message);
    }

    pub fn close_unused(&mut self, now: Monotonic) {
        self.links
            .retain(|_, it| now.since(it.used_at) < UNUSED_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{StreamEnd, Target};
    use corelog_base::metrics::MetricsRegistry;
    use corelog_base::model::{BrokerEpoch, NodeId, ShardId};
    use corelog_io::mesh::foreign_queue;
    use corelog_io::net::bind;
    use corelog_io::simulation::run_alone;
    use corelog_metadata::{ClusterId, DirectoryId, LevelSupport};

    #[test]
    fn a_shard_accepts_a_connection_from_every_shard_of_a_large_cluster_but_not_without_limit() {
        const CONNECTIONS_MAX: usize = 128;
        const CLUSTER_SHARD_COUNT: usize = 192;
        run_alone(async |_| {
            let listener = bind(([127, 0, 0, 1], 9093).into(), 1).unwrap().remove(0);
            let address = HostPort::parse(&listener.local_addr().to_string()).unwrap();
            let identity = |node| Identity {
                cluster: Some(ClusterId::from_bits(1)),
                node: NodeId(node),
                directory: DirectoryId(node as u128),
                incarnation: node as u128,
                last_epoch: BrokerEpoch(0),
                epoch: None,
                address: HostPort::parse("node.example:9093").unwrap(),
                may_vote: false,
                levels: LevelSupport::of_this_release(None),
            };
            let refusals = RefusalCounts::default();
            let network = PeerNetwork::start(
                identity(1),
                Some(listener),
                PeerTransport::default(),
                CONNECTIONS_MAX,
                refusals.clone(),
                |_| {},
            );
            let (queue, mut streams) = foreign_queue(1);
            network.set_shards(vec![queue]);
            network.set_cluster_shard_count(CLUSTER_SHARD_COUNT);
            let metrics = MetricsRegistry::new(1).shard(ShardId(0));
            let shard_metrics = metrics.clone();
            let _shard = executor::spawn_local(async move {
                let mut served = Vec::new();
                while let Some(stream) = streams.recv().await {
                    let (metrics, refusals) = (shard_metrics.clone(), refusals.clone());
                    served.push(executor::spawn_local(async move {
                        let hold = async |_, _flow| std::future::pending::<StreamEnd>().await;
                        stream.serve(&metrics, &refusals, hold).await;
                    }));
                }
            });
            let mut flows = Vec::new();
            while let Ok(flow) = ShardStream::connect(
                identity(2),
                address.clone(),
                Target::Shard(0),
                &metrics,
                &PeerTransport::default(),
            )
            .await
            {
                flows.push(flow);
                assert!(flows.len() < 1_000);
            }
            assert_eq!(flows.len(), 4 * CLUSTER_SHARD_COUNT + CONNECTIONS_MAX);
        });
    }
}
