//! The state that the clients share. All clients are tasks of one executor, and a gate pauses them while a restarted broker is inspected.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_io::clock::Clock;
use corelog_io::event::Event;
use corelog_io::executor;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::ledger::{Ledger, Place};
use crate::wire::{Client, Lost};

/// A handle to the state that all clients share.
#[derive(Clone)]
pub struct Load(Rc<Inner>);

struct Inner {
    address: SocketAddr,
    uses_fetch_sessions: bool,
    ledger: RefCell<Ledger>,
    rng: RefCell<StdRng>,
    clock: Clock,
    is_open: Cell<bool>,
    opened: Event,
    /// The seed is ending, so clients start no new work.
    is_ending: Cell<bool>,
    busy_count: Cell<usize>,
    producer_count: Cell<u64>,
    last_offset: Cell<i64>,
    /// The number of large batches still to send. Each fills a third of a segment.
    large_count: Cell<u32>,
    /// The disk or the network is slow, so latency checks are off.
    is_slow: Cell<bool>,
    /// The number of power losses. A producer may get a sequence error only if records may have been lost.
    power_losses: Cell<u64>,
    /// The number of kills, which can lose records in topics with `write.caching`.
    kills: Cell<u64>,
}

impl Load {
    pub fn new(address: SocketAddr, clock: Clock, seed: u64, uses_fetch_sessions: bool) -> Self {
        Self(Rc::new(Inner {
            address,
            uses_fetch_sessions,
            ledger: RefCell::default(),
            rng: RefCell::new(StdRng::seed_from_u64(seed)),
            clock,
            is_open: Cell::new(false),
            opened: Event::new(),
            is_ending: Cell::new(false),
            busy_count: Cell::new(0),
            producer_count: Cell::new(0),
            last_offset: Cell::new(0),
            large_count: Cell::new(if seed.is_multiple_of(4) { 8 } else { 0 }),
            is_slow: Cell::new(false),
            power_losses: Cell::new(0),
            kills: Cell::new(0),
        }))
    }

    pub fn client(&self, name: &str) -> Client {
        Client::new(self.0.address, name)
    }

    pub fn uses_fetch_sessions(&self) -> bool {
        self.0.uses_fetch_sessions
    }

    pub fn with<T>(&self, work: impl FnOnce(&mut Ledger) -> T) -> T {
        work(&mut self.0.ledger.borrow_mut())
    }

    pub fn draw<T>(&self, work: impl FnOnce(&mut StdRng) -> T) -> T {
        work(&mut self.0.rng.borrow_mut())
    }

    /// Returns a random index below `count`.
    pub fn one_of(&self, count: usize) -> usize {
        self.draw(|rng| rng.random_range(0..count))
    }

    pub fn chance(&self, share: f64) -> bool {
        self.draw(|rng| rng.random_bool(share))
    }

    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.0.clock.monotonic().as_ns())
    }

    pub fn wall(&self) -> TimestampMs {
        self.0.clock.now()
    }

    pub fn new_producer(&self) -> u64 {
        self.0.producer_count.set(self.0.producer_count.get() + 1);
        self.0.producer_count.get()
    }

    /// Returns the next offset to commit, which is larger than all earlier offsets.
    pub fn next_offset(&self) -> i64 {
        self.0.last_offset.set(self.0.last_offset.get() + 1);
        self.0.last_offset.get()
    }

    /// Whether the next batch for `place` is a large one. They all go to one partition, so that its segments roll by size.
    pub fn takes_large(&self, place: Place) -> bool {
        let left = &self.0.large_count;
        let takes = left.get() > 0 && self.places().first() == Some(&place);
        left.update(|count| count - u32::from(takes));
        takes
    }

    pub fn open(&self) {
        self.0.is_open.set(true);
        self.0.opened.notify();
    }

    pub fn close(&self) {
        self.0.is_open.set(false);
    }

    pub fn end(&self) {
        self.0.is_ending.set(true);
    }

    pub fn is_ending(&self) -> bool {
        self.0.is_ending.get()
    }

    pub fn set_slow(&self, is_slow: bool) {
        self.0.is_slow.set(is_slow);
    }

    pub fn is_slow(&self) -> bool {
        self.0.is_slow.get()
    }

    pub fn note_power_loss(&self) {
        self.0.power_losses.set(self.0.power_losses.get() + 1);
    }

    pub fn power_losses(&self) -> u64 {
        self.0.power_losses.get()
    }

    pub fn note_kill(&self) {
        self.0.kills.update(|count| count + 1);
    }

    pub fn kills(&self) -> u64 {
        self.0.kills.get()
    }

    /// Sleeps for a random think time, and then waits until clients may send requests.
    pub async fn think(&self) {
        let thought_us = self.draw(|rng| match rng.random_range(0..10) {
            0 => rng.random_range(0..2_000_000),
            1..4 => rng.random_range(0..200_000),
            _ => rng.random_range(0..20_000),
        });
        executor::sleep(Duration::from_micros(thought_us)).await;
        self.wait_open().await;
    }

    pub async fn wait_open(&self) {
        while !self.0.is_open.get() {
            self.0.opened.wait().await;
        }
    }

    /// Reports a violation if the request got no response although its connection stayed open.
    pub fn check_lost(&self, lost: Lost, what: &str) {
        if lost == Lost::Silent {
            let now = self.now();
            self.with(|ledger| {
                ledger.violation(format!("{what} was neither answered nor closed by {now:?}"));
            });
        }
    }

    /// Returns the partitions of all topics that are not being deleted.
    pub fn places(&self) -> Vec<Place> {
        self.with(|ledger| {
            let living = ledger.topics.iter().filter(|(_, it)| !it.is_being_deleted);
            living
                .flat_map(|(id, topic)| {
                    topic.partitions.keys().map(|&partition| Place {
                        topic: *id,
                        partition,
                    })
                })
                .collect()
        })
    }

    /// Returns a random partition, if there is one.
    pub fn some_place(&self) -> Option<Place> {
        let places = self.places();
        match places.len() {
            0 => None,
            count => Some(places[self.one_of(count)]),
        }
    }

    /// Marks work as in flight. The seed waits for that work before it ends.
    pub fn busy(&self) -> Busy {
        self.0.busy_count.set(self.0.busy_count.get() + 1);
        Busy(self.clone())
    }

    pub fn is_idle(&self) -> bool {
        self.0.busy_count.get() == 0
    }
}

/// A guard that counts as work in flight until it is dropped.
pub struct Busy(Load);

impl Drop for Busy {
    fn drop(&mut self) {
        let count = &self.0.0.busy_count;
        count.set(count.get() - 1);
    }
}
