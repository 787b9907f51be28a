use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::block_on;
use proptest::prelude::*;

use corelog_base::model::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, TimestampMs, TopicId, TopicPartition,
};
use corelog_io::clock::Clock;
use corelog_metadata::health::{StoreFault, StoreFaultKind};
use corelog_metadata::{
    ClusterId, MetadataRecord, NodeRecord, Partition, Registration, RemotePointer, RemoteRecord,
};

use super::*;
use crate::{Location, Object, SimulatedStore, Store, StoreFaults, fresh_id};

const INTERVAL: Duration = Duration::from_secs(5);
const PARTITION: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: PartitionIndex(0),
};

/// The state that the brokers of one cluster share.
struct Cluster {
    image: RefCell<Arc<MetadataImage>>,
    clock: Clock,
    token: RefCell<Option<String>>,
}

impl Broker for Cluster {
    fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    async fn update(&self, identity: Option<StoreIdentity>) -> Option<Arc<MetadataImage>> {
        if let Some(record) = identity.and_then(|identity| identity.grant(&self.image())) {
            self.apply(record);
        }
        Some(self.image())
    }

    fn takeover_token(&self) -> Option<String> {
        self.token.borrow().clone()
    }
}

struct Node {
    cluster: Rc<Cluster>,
    store: Store,
    check: IdentityCheck,
}

impl Cluster {
    fn new() -> Rc<Self> {
        let cluster = Rc::new(Self {
            image: RefCell::new(MetadataImage::new(ClusterId::from_bits(1)).into()),
            clock: Clock::manual(TimestampMs(0)),
            token: RefCell::default(),
        });
        cluster.apply(MetadataRecord::TopicCreated {
            topic_id: 7,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NodeId(1)])).into()],
            settings: vec![("remote.storage.enable".into(), "true".into())],
        });
        cluster
    }

    fn apply(&self, record: impl Into<MetadataRecord>) {
        self.image
            .replace(self.image().apply(&[record.into()]).unwrap().into());
    }

    fn snapshot(&self) -> Rc<Self> {
        let image = MetadataImage::from_records(&self.image().to_records()).unwrap();
        Rc::new(Self {
            image: RefCell::new(image.into()),
            clock: self.clock.clone(),
            token: self.token.clone(),
        })
    }

    fn start(self: &Rc<Self>, node: i32, store: &SimulatedStore) -> Node {
        self.start_at(node, store, 1, 1)
    }

    fn start_at(
        self: &Rc<Self>,
        node: i32,
        store: &SimulatedStore,
        port: u16,
        directory_stamp: u64,
    ) -> Node {
        let mut registration = Registration::example(NodeId(node), None);
        registration.incarnation = crate::key::nonce().into();
        registration.listeners[0].1.port = port;
        self.apply(NodeRecord::BrokerRegistered(registration));
        let (cluster, store) = (self.clone(), store.connect());
        let check = IdentityCheck::new(store.clone(), NodeId(node), directory_stamp, INTERVAL);
        Node {
            cluster,
            store,
            check,
        }
    }

    fn commit(&self, store: &SimulatedStore) {
        let (image, partition) = (self.image(), PARTITION);
        let key_of = |id| {
            Location {
                cluster: image.cluster_id(),
                partition,
            }
            .key(Object::Manifest(id))
        };
        let manifest = fresh_id(LeaderEpoch(0), image.next_remote_sequence(partition));
        store.replace(&key_of(manifest), Some("manifest".into()));
        let pointer = RemotePointer {
            manifest,
            start: Offset::ZERO,
            end: Offset(manifest.sequence as i64),
            last_epoch: LeaderEpoch(0),
            size_bytes: 1,
            segment_count: 1,
            max_timestamp: TimestampMs(0),
        };
        self.apply(RemoteRecord::PointerSet { partition, pointer });
        if let Some(previous) = image.remote_pointer(partition) {
            store.replace(&key_of(previous.manifest), None);
        }
    }
}

impl Node {
    fn fault(&self) -> Option<StoreFault> {
        self.store.standing().fault(self.cluster.now())
    }

    fn is_owner(&self) -> bool {
        self.store.standing().may_delete() && self.fault().is_none()
    }

    /// Returns whether the reason is a conflict.
    fn expect_read_only(&self) -> bool {
        assert!(!self.store.standing().may_write());
        self.fault().expect("a fault is reported").kind == StoreFaultKind::Conflict
    }

    fn ask_for_takeover(&self) {
        self.cluster
            .token
            .replace(self.fault().unwrap().takeover_token);
    }
}

fn run_interval(nodes: &mut [Node]) {
    for _ in 0..4 {
        nodes[0].cluster.clock.advance(INTERVAL / 4);
        for node in &mut *nodes {
            block_on(node.check.run_if_due(&*node.cluster));
        }
    }
}

fn settle<const N: usize>(mut nodes: [Node; N]) -> [Node; N] {
    (0..8).for_each(|_| run_interval(&mut nodes));
    nodes
}

/// A single broker that has made a commit.
fn running() -> (Rc<Cluster>, SimulatedStore, Node) {
    let (cluster, store) = (Cluster::new(), SimulatedStore::new(1));
    let started = settle([cluster.start(1, &store)]);
    cluster.commit(&store);
    let [node] = settle(started);
    assert!(node.is_owner());
    (cluster, store, node)
}

#[test]
fn the_first_store_is_the_one_that_most_brokers_see() {
    let (cluster, [own, shared]) = (Cluster::new(), [1, 2].map(SimulatedStore::new));
    let [alone, second, third] = settle([
        cluster.start(1, &own),
        cluster.start(2, &shared),
        cluster.start(3, &shared),
    ]);
    assert!(!alone.expect_read_only() && second.is_owner() && third.is_owner());
    assert!(
        settle([cluster.start(1, &shared), second, third])
            .iter()
            .all(Node::is_owner)
    );
}

#[test]
fn another_store_is_refused_until_nothing_is_stored_or_owed() {
    let ((cluster, ..), other) = (running(), SimulatedStore::new(2));
    let (topic, below_sequence) = (PARTITION.topic, 9);
    let mut nodes = settle([cluster.start(1, &other)]);
    for record in [
        RemoteRecord::Discarded {
            topic,
            below_sequence,
        },
        RemoteRecord::DeletionFinished {
            topic,
            below_sequence,
        },
    ] {
        assert!(!nodes[0].expect_read_only() && other.keys().is_empty());
        cluster.apply(record);
        nodes = settle(nodes);
    }
    assert!(nodes[0].is_owner());
}

#[test]
fn lost_claims_are_replaced_if_the_store_has_every_manifest() {
    let (_, store, node) = running();
    for key in store.keys().iter().filter(|key| key.parse().is_none()) {
        store.replace(key, None);
    }
    assert!(settle([node])[0].is_owner());
}

#[test]
fn an_earlier_snapshot_changes_nothing_until_it_takes_the_store_over() {
    let (cluster, store, original) = running();
    let snapshot = cluster.snapshot();
    (0..2).for_each(|_| cluster.commit(&store));
    let [original] = settle([original]);
    let keys = store.keys();
    let [original, copy] = settle([original, snapshot.start_at(1, &store, 2, 1)]);
    assert!(original.is_owner() && copy.expect_read_only());
    assert_eq!(store.keys(), keys);
    copy.ask_for_takeover();
    let [copy] = settle([copy]);
    assert!(keys.iter().all(|key| store.object(key).is_none()));
    let [original, copy] = settle([original, copy]);
    assert!(original.expect_read_only() && copy.is_owner());
}

#[test]
fn without_claims_the_objects_identify_the_store() {
    // Release 0.2.0 committed objects, and made no claims.
    let (cluster, store) = (Cluster::new(), SimulatedStore::new(1));
    cluster.commit(&store);
    assert!(!settle([cluster.start(1, &SimulatedStore::new(2))])[0].expect_read_only());
    assert!(settle([cluster.start(1, &store)])[0].is_owner());
}

#[test]
fn a_broker_may_change_its_address_or_its_directory_but_needs_a_known_broker_for_both() {
    let (cluster, store, _) = running();
    assert!(settle([cluster.snapshot().start_at(1, &store, 2, 2)])[0].expect_read_only());
    assert!(settle([cluster.start_at(1, &store, 2, 1)])[0].is_owner());
    let moved_and_new = [
        cluster.start_at(1, &store, 2, 2),
        cluster.start_at(2, &store, 3, 3),
    ];
    assert!(settle(moved_and_new).iter().all(Node::is_owner));
}

#[test]
fn an_exact_copy_of_a_running_cluster_never_deletes_and_a_token_works_once() {
    let (cluster, store, mut original) = running();
    for _ in 0..2 {
        let mut nodes = [original, cluster.snapshot().start(1, &store)];
        for _ in 0..8 {
            run_interval(&mut nodes);
            assert!(!nodes[1].store.standing().may_delete());
        }
        assert!(nodes.iter().all(Node::expect_read_only));
        nodes[0].ask_for_takeover();
        let [owner, copy] = settle(nodes);
        assert!(owner.is_owner() && copy.expect_read_only());
        original = owner;
    }
}

#[test]
fn an_original_that_starts_just_after_its_copy_stops_the_copy() {
    let (cluster, store, _) = running();
    let copy = cluster.snapshot().start_at(1, &store, 2, 1);
    assert!(
        settle([copy, cluster.start(1, &store)])
            .iter()
            .all(Node::expect_read_only)
    );
}

#[test]
fn a_broker_that_restarts_on_a_copy_of_the_store_never_writes() {
    let ((cluster, store, first), copy) = (running(), SimulatedStore::new(2));
    let [first, second, _] = settle([first, cluster.start(2, &store), cluster.start(3, &store)]);
    for key in store.keys() {
        copy.replace(&key, store.object(&key));
    }
    let mut nodes = [cluster.start(3, &copy), first, second];
    for _ in 0..8 {
        run_interval(&mut nodes);
        assert!(!nodes[0].store.standing().may_write());
    }
    assert!(!nodes[0].expect_read_only() && nodes[1..].iter().all(Node::is_owner));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn restarts_and_failed_requests_cause_no_conflict_and_admit_no_other_store(seed: u64, steps in prop::collection::vec((0..3usize, 0..6u8), 0..120)) {
        let ((cluster, store, first), other) = (running(), SimulatedStore::new(seed));
        let mut nodes = settle([first, cluster.start(2, &store), cluster.start(3, &store)]);
        store.set_faults(StoreFaults { error_share: 0.1, lost_answer_share: 0.1, late_share: 0.2, ..StoreFaults::default() });
        for (index, action) in steps {
            match action {
                0 => nodes[index] = cluster.start(index as i32 + 1, &other),
                1 | 2 => nodes[index] = cluster.start(index as i32 + 1, &store),
                _ => cluster.commit(&store),
            }
            run_interval(&mut nodes);
            prop_assert!(nodes.iter().filter_map(Node::fault).all(|fault| fault.kind != StoreFaultKind::Conflict));
        }
        store.set_faults(StoreFaults::default());
        store.land_late_changes();
        prop_assert!(settle([1, 2, 3].map(|node| cluster.start(node, &store))).iter().all(Node::is_owner));
        prop_assert_eq!((store.keys().len(), other.keys().len()), (2, 0), "a manifest and a claim stay");
    }
}
