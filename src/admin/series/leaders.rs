//! Sends the questions of a scrape to the leaders of partitions, each on a short-lived thread.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::own_client;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_client::cluster::Cluster;
use corelog_client::connection::ClientOptions;
use corelog_client::error::ClientError;
use corelog_client::metadata::{Broker, TopicPartition as NamedPartition};
use corelog_client::wait::Wait;
use corelog_metadata::MetadataImage;

/// The most lookups in flight, each with one thread and one socket. Further lookups wait for a slot
/// until their deadline.
const LOOKUPS_MAX: usize = 8;

const CLIENT: ClientOptions = ClientOptions {
    client_id: "corelog-metrics",
    connect_timeout: Duration::from_secs(1),
    greeting_timeout: Duration::from_secs(1),
    response_timeout: Duration::from_secs(1),
};

/// Has at most one lookup in flight per broker.
pub(super) struct Leaders {
    config: Arc<BrokerConfig>,
    slots: Arc<Semaphore>,
    /// The latest lookup for each broker. It may run beyond the deadline of its scrape.
    in_flight: BTreeMap<NodeId, Weak<Broker>>,
}

impl Leaders {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            config: Arc::new(config.clone()),
            slots: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            in_flight: BTreeMap::new(),
        }
    }

    /// Runs `question` once for each leader, with its part of `items` in their order. Returns the
    /// answers that arrive before the deadline.
    pub(super) async fn ask<Item: Send + 'static, Answer: Send + 'static>(
        &mut self,
        image: &MetadataImage,
        items: Vec<(TopicPartition, Item)>,
        deadline: Instant,
        question: impl Fn(
            &mut Cluster,
            &Broker,
            Vec<(NamedPartition, Item)>,
        ) -> Result<Answer, ClientError>
        + Clone
        + Send
        + 'static,
    ) -> Vec<Answer> {
        self.in_flight.retain(|_, lookup| lookup.strong_count() > 0);
        let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
        for (id, item) in items {
            if let Some(leader) = image.partition(id).and_then(|state| state.leader)
                && let Some(topic) = image.topic_by_id(id.topic)
                && !self.in_flight.contains_key(&leader)
            {
                let name = NamedPartition::new(topic.name.as_str(), id.partition.0);
                by_leader.entry(leader).or_default().push((name, item));
            }
        }
        let mut tasks = Vec::new();
        for (node, items) in by_leader {
            let Some(address) = self.address_of(image, node) else {
                continue;
            };
            let leader = Arc::new(Broker { node, address });
            self.in_flight.insert(node, Arc::downgrade(&leader));
            let (config, question) = (self.config.clone(), question.clone());
            let lookup = move || {
                let security = own_client::security(&config)?;
                let addresses = [leader.address.clone()];
                Cluster::connect_secured(&addresses, CLIENT, security, Wait::default())
                    .and_then(|mut cluster| question(&mut cluster, &leader, items))
                    .map_err(|error| error.to_string())
            };
            let answer = timeout_at(deadline, run_on_thread(self.slots.clone(), lookup));
            tasks.push(tokio::spawn(answer));
        }
        let mut answers = Vec::new();
        for task in tasks {
            if let Ok(Ok(Some(answer))) = task.await {
                answers.push(answer);
            }
        }
        answers
    }

    fn address_of(&self, image: &MetadataImage, broker: NodeId) -> Option<String> {
        let listeners = &image.nodes().broker(broker)?.listeners;
        let named = listeners
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(&self.config.inter_broker_listener));
        named.map(|(_, address)| address.to_string())
    }
}

/// Runs `lookup` on a detached thread. Tokio's blocking pool would make a shutdown wait for a hung
/// broker or DNS server.
async fn run_on_thread<Answer: Send + 'static>(
    slots: Arc<Semaphore>,
    lookup: impl FnOnce() -> Result<Answer, String> + Send + 'static,
) -> Option<Answer> {
    let slot = slots.acquire_owned().await.ok()?;
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        let found = lookup().inspect_err(|error| {
            tracing::debug!(%error, "cannot ask a leader for the lag of groups");
        });
        drop(slot);
        // Ignore a failed send: it means that the deadline has passed and the receiver is gone.
        drop(sender.send(found.ok()));
    };
    let builder = thread::Builder::new().name("admin-lag".to_owned());
    builder.spawn(work).ok()?;
    receiver.await.ok()?
}
