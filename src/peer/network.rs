//! All connections of a node to the others.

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
use crate::config::HostPort;
use crate::io::clock::Monotonic;
use crate::io::executor::{self, Task};
use crate::io::mesh::ForeignSender;
use crate::io::net::BoundListener;
use crate::io::turns::Turns;

/// A link that has not been used for so long is closed.
const UNUSED_MAX: Duration = Duration::from_secs(10);

pub struct PeerNetwork {
    local: Rc<LocalEnd>,
    acceptor: Rc<Acceptor>,
    lookups: Rc<Turns>,
    /// At the limit messages to further addresses are dropped.
    links_max: usize,
    links: BTreeMap<HostPort, RunningLink>,
}

struct RunningLink {
    link: Rc<Link>,
    used_at: Monotonic,
    _task: Task<()>,
}

impl PeerNetwork {
    /// `on_event` is called by tasks of this executor, and never from within a call of this type.
    pub fn start(
        identity: Identity,
        listener: Option<BoundListener>,
        connections_max: usize,
        refusals: RefusalCounts,
        on_event: impl Fn(PeerEvent<'_>) + 'static,
    ) -> Self {
        let local = Rc::new(LocalEnd::new(identity, on_event));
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

    /// From now on connections for shards are passed on through these lanes.
    pub fn set_shards(&self, shards: Vec<ForeignSender<ShardStream>>) {
        self.acceptor.set_shards(shards);
    }

    /// A node that has got a cluster says hello anew.
    pub fn set_identity(&mut self, identity: &Identity) {
        if self.local.identity().cluster != identity.cluster {
            self.links.clear();
        }
        self.local.set_identity(identity);
    }

    /// Does not wait, and does not say whether the message arrives.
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
