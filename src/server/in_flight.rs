//! Limits the number and the bytes of in-flight requests, per connection and per shard. At a limit, the shard stops reading from the
//! connection or stops dispatching the requests already received, so memory use does not grow.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;

use futures_lite::future;

use crate::large_requests::{LargeRequests, Loan};
use corelog_base::model::limits::{
    REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX, REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX,
};
use corelog_io::event::Event;

/// The most dispatched but unanswered requests per connection. At the limit the shard stops reading from the connection.
const REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX: usize = 1024;

/// The most dispatched but unanswered requests per shard. At the limit each connection may still have one request in flight.
const REQUESTS_IN_FLIGHT_PER_SHARD_MAX: usize = 64 * 1024;

/// A shard's request memory counts as scarce (see `is_shard_crowded`) when more than `1 / CROWDED_DIVISOR` of it is in use.
const CROWDED_DIVISOR: usize = 4;

/// The memory for one element of a request's arrays, such as a partition, including its decoded form and its entry in the response.
const DECODED_ELEMENT_BYTES: usize = 256;

/// The limits on request memory and in-flight requests that all connections of a shard share. This is not a Kafka client quota.
#[derive(Clone)]
pub struct ShardQuota {
    bytes_max: usize,
    used: Rc<Usage>,
    /// Notified when a connection begins to wait for the shard's request memory.
    starved: Event,
    /// The memory that all shards share for requests above `bytes_max`, and its size.
    large_requests: Option<(LargeRequests, usize)>,
}

/// One connection's limits on request memory and in-flight requests. Its usage also counts towards the shard's limits.
#[derive(Clone)]
pub struct ConnectionQuota {
    used: Rc<Usage>,
    shard: ShardQuota,
}

#[derive(Default)]
struct Usage {
    bytes: Cell<usize>,
    requests: Cell<usize>,
    released: Event,
    /// Used only in a shard's usage: whether one of its connections holds the `OverdraftPass`, the right to exceed the shard's memory limit.
    is_pass_taken: Cell<bool>,
    /// Used only in a shard's usage: the part of `bytes` that is borrowed, and so leaves the shard's
    /// own memory free.
    borrowed_bytes: Cell<usize>,
}

/// Holds a part of the connection's and the shard's limits on request memory and in-flight requests, until it is dropped.
pub struct Permit {
    connection: Rc<Usage>,
    shard: ShardQuota,
    bytes: usize,
    /// The memory that the decoded request needs in addition to `bytes`.
    decoded_bytes: usize,
    requests: usize,
    loan: Option<Borrowed>,
}

/// The request memory that a connection has reserved for a partly received frame.
#[derive(Default)]
pub struct Unfinished {
    permit: Option<Permit>,
    pass: Option<OverdraftPass>,
    /// The memory for the frame's buffer, if the frame is larger than the shard's request memory.
    loan: Option<Borrowed>,
}

/// The right to receive the rest of a frame although the shard's request memory is used up. One connection at a time holds it. This prevents
/// a deadlock: partial frames may fill all request memory, and they free none until they are complete.
struct OverdraftPass(ShardQuota);

/// A loan that counts towards its shard's `borrowed_bytes`.
struct Borrowed {
    loan: Loan,
    shard: Rc<Usage>,
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        self.shard
            .borrowed_bytes
            .update(|bytes| bytes - self.loan.bytes());
    }
}

impl Default for ShardQuota {
    /// A quota with the largest limit on request memory, for a broker with ample memory.
    fn default() -> Self {
        Self::new(REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX)
    }
}

impl ShardQuota {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            used: Rc::default(),
            starved: Event::new(),
            large_requests: None,
        }
    }

    /// Makes a request that is larger than the shard's limit wait for its memory in `pool`, which has `pool_bytes`.
    pub(crate) fn borrowing_from(mut self, pool: LargeRequests, pool_bytes: usize) -> Self {
        self.large_requests = Some((pool, pool_bytes));
        self
    }

    pub fn connection(&self) -> ConnectionQuota {
        ConnectionQuota {
            used: Rc::default(),
            shard: self.clone(),
        }
    }

    pub fn used_bytes(&self) -> usize {
        self.used.bytes.get()
    }

    pub fn used_requests(&self) -> usize {
        self.used.requests.get()
    }

    /// Completes the next time that a connection has to wait because the shard's request memory is used up.
    pub(crate) async fn starved(&self) {
        self.starved.wait().await;
    }

    pub(crate) fn has_no_bytes_left(&self) -> bool {
        self.used_bytes() >= self.bytes_max + self.used.borrowed_bytes.get()
    }

    fn take_pass(&self) -> Option<OverdraftPass> {
        (!self.used.is_pass_taken.replace(true)).then(|| OverdraftPass(self.clone()))
    }

    fn is_full(&self) -> bool {
        self.has_no_bytes_left() || self.used_requests() >= REQUESTS_IN_FLIGHT_PER_SHARD_MAX
    }
}

impl ConnectionQuota {
    /// If a frame is larger than the shard's request memory, borrows `wanted_bytes` from the broker. It waits before
    /// its buffer grows, and so keeps no memory from the shard's other requests. Call this before
    /// [`Self::ready_to_receive`], with the same `wanted_bytes`.
    pub(crate) async fn borrow_if_large(
        &self,
        unfinished: &mut Unfinished,
        wanted_bytes: usize,
        frame_bytes: usize,
    ) {
        if frame_bytes > self.shard.bytes_max
            && wanted_bytes > 0
            && let Some((pool, pool_bytes)) = &self.shard.large_requests
        {
            unfinished.pass = None;
            let Borrowed { loan, shard } = unfinished.loan.get_or_insert_with(|| Borrowed {
                loan: pool.loan(frame_bytes, *pool_bytes),
                shard: self.shard.used.clone(),
            });
            let before_bytes = loan.bytes();
            loan.grow_to(wanted_bytes).await;
            // The loan may end the shard's shortage, and then no later release would wake its waiters.
            if self.shard.has_no_bytes_left() {
                shard.released.notify();
            }
            shard
                .borrowed_bytes
                .update(|bytes| bytes + loan.bytes() - before_bytes);
        }
    }

    /// Waits until the connection may receive more of a frame, and charges `wanted_bytes`, the frame's size in memory after the next read.
    /// `wanted_bytes` is 0 for a frame that fits into the smallest buffer. A frame's own bytes never block it, so even a frame larger than the whole
    /// memory quota is received once no other request holds memory. Other connections' requests never keep a connection from sending a small request.
    pub async fn ready_to_receive(&self, unfinished: &mut Unfinished, wanted_bytes: usize) {
        loop {
            let held_bytes = unfinished.bytes();
            let own_bytes = self.used.bytes.get() - held_bytes;
            let own = own_bytes < REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX
                && self.used.requests.get() < REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX;
            let is_small = own_bytes == 0 && wanted_bytes <= held_bytes;
            let is_full = self.shard.has_no_bytes_left();
            if !own {
                // Give up the right to exceed the shard's memory limit, so that another connection can use it while this one waits for its
                // own requests to complete.
                unfinished.pass = None;
                self.used.released.wait().await;
                continue;
            }
            if is_small || !is_full || unfinished.pass.is_some() || unfinished.loan.is_some() {
                break;
            }
            if held_bytes > 0 {
                unfinished.pass = self.shard.take_pass();
            }
            if unfinished.pass.is_none() {
                self.shard.starved.notify();
                self.shard.used.released.wait().await;
            }
        }
        if wanted_bytes > unfinished.bytes() {
            unfinished.permit = Some(self.take_bytes(wanted_bytes));
        }
    }

    /// Returns `None` if another request may be dispatched. Otherwise returns a future to await before checking again. A connection may
    /// always have one request in flight.
    pub fn lack(&self) -> Option<impl Future<Output = ()> + use<>> {
        let own_is_full = self.used.requests.get() >= REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX;
        let shard_is_full = self.shard.used_requests() >= REQUESTS_IN_FLIGHT_PER_SHARD_MAX;
        let lacks = own_is_full || shard_is_full && self.used.requests.get() > 0;
        lacks.then(|| future::or(self.used.released.wait(), self.shard.used.released.wait()))
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used.bytes.get()
    }

    /// Whether request memory is so scarce that a request must not hold it while waiting out a client quota, because other clients need it.
    pub fn is_shard_crowded(&self) -> bool {
        self.shard.used_bytes() > self.shard.bytes_max / CROWDED_DIVISOR
    }

    /// Charges `bytes` for data that is being received, or is received but not yet dispatched.
    pub fn take_bytes(&self, bytes: usize) -> Permit {
        let permit = Permit {
            connection: self.used.clone(),
            shard: self.shard.clone(),
            bytes,
            decoded_bytes: 0,
            requests: 0,
            loan: None,
        };
        permit.add(bytes, 0);
        permit
    }
}

impl Unfinished {
    /// Ends the frame. Its request keeps the borrowed memory, through the permit for the `received` bytes.
    pub(crate) fn finish(&mut self, received: &mut Permit) {
        received.loan = std::mem::take(self).loan;
    }

    fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, Permit::bytes)
    }
}

impl Drop for OverdraftPass {
    fn drop(&mut self) {
        self.0.used.is_pass_taken.set(false);
        self.0.used.released.notify();
    }
}

impl Permit {
    /// Moves `bytes` from this permit into a new permit, which also counts as one in-flight request.
    pub fn split_request(&mut self, bytes: usize) -> Permit {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.add(0, 1);
        Permit {
            connection: self.connection.clone(),
            shard: self.shard.clone(),
            bytes,
            decoded_bytes: 0,
            requests: 1,
            loan: self.loan.take(),
        }
    }

    /// Raises this permit's bytes to the estimated memory of the decoded request with `element_count` array elements, if that exceeds its wire size.
    pub(crate) fn cover_elements(&mut self, element_count: usize) {
        assert_eq!(self.decoded_bytes, 0, "a request is decoded once");
        self.decoded_bytes = (element_count * DECODED_ELEMENT_BYTES).saturating_sub(self.bytes);
        self.add(self.decoded_bytes, 0);
    }

    /// Releases the request's memory. The request still counts towards the number of requests in flight.
    pub fn release_bytes(&mut self) {
        let bytes = std::mem::take(&mut self.bytes) + std::mem::take(&mut self.decoded_bytes);
        self.give_back(bytes, 0);
        self.loan = None;
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn add(&self, bytes: usize, requests: usize) {
        for used in [&self.connection, &self.shard.used] {
            used.bytes.set(used.bytes.get() + bytes);
            used.requests.set(used.requests.get() + requests);
        }
    }

    fn give_back(&self, bytes: usize, requests: usize) {
        let was_full = self.shard.is_full();
        for used in [&self.connection, &self.shard.used] {
            used.bytes.set(used.bytes.get() - bytes);
            used.requests.set(used.requests.get() - requests);
        }
        self.connection.released.notify();
        // Notify only if the shard's quota was used up, because connections wait for it only then.
        if was_full {
            self.shard.used.released.notify();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.give_back(self.bytes + self.decoded_bytes, self.requests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::{block_on, poll_once};

    #[test]
    fn a_connection_at_its_limit_waits_until_something_is_answered() {
        let quota = ShardQuota::default().connection();
        let permit = quota.take_bytes(REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX);
        let mut unfinished = Unfinished::default();
        let mut ready = Box::pin(quota.ready_to_receive(&mut unfinished, 0));
        assert_eq!(block_on(poll_once(&mut ready)), None);
        drop(permit);
        assert_eq!(block_on(poll_once(&mut ready)), Some(()));
    }

    /// Whether the connection may receive more of the frame without waiting.
    fn is_received(
        quota: &ConnectionQuota,
        unfinished: &mut Unfinished,
        wanted_bytes: usize,
    ) -> bool {
        block_on(poll_once(quota.ready_to_receive(unfinished, wanted_bytes))).is_some()
    }

    #[test]
    fn frames_above_a_shards_limit_wait_for_the_memory_that_all_shards_share() {
        let pool = LargeRequests::default();
        let shards = [(); 2].map(|()| ShardQuota::new(100).borrowing_from(pool.clone(), 1_000));
        let [one, other] = shards.each_ref().map(ShardQuota::connection);
        let (mut first, mut second) = (Unfinished::default(), Unfinished::default());
        block_on(one.borrow_if_large(&mut first, 600, 600));
        let _full = shards[0].connection().take_bytes(100);
        assert!(is_received(&one, &mut first, 600), "the loan covers it");

        block_on(other.borrow_if_large(&mut second, 0, 600));
        // It waits before its buffer takes any of the shard's memory.
        let mut waiting = Box::pin(other.borrow_if_large(&mut second, 10, 600));
        let mut received = one.take_bytes(600);
        first.finish(&mut received);
        let mut request = received.split_request(600);
        drop(received);
        assert_eq!(block_on(poll_once(&mut waiting)), None);
        request.release_bytes();
        assert_eq!(block_on(poll_once(&mut waiting)), Some(()));
    }

    #[test]
    fn a_paused_large_frame_leaves_its_shard_s_memory_to_other_connections() {
        let shard = ShardQuota::new(100).borrowing_from(LargeRequests::default(), 1_000);
        let (paused, mut frame) = (shard.connection(), Unfinished::default());
        block_on(paused.borrow_if_large(&mut frame, 400, 600));
        assert!(is_received(&paused, &mut frame, 400));
        let other = shard.connection();
        assert!(is_received(&other, &mut Unfinished::default(), 50));
        drop(frame);
        let _full = shard.connection().take_bytes(100);
        assert!(!is_received(&other, &mut Unfinished::default(), 50));
    }

    #[test]
    fn a_loan_that_ends_a_shard_s_shortage_wakes_its_waiting_connections() {
        let shard = ShardQuota::new(100).borrowing_from(LargeRequests::default(), 1_000);
        let _full = shard.connection().take_bytes(100);
        let (waiter, mut small) = (shard.connection(), Unfinished::default());
        let mut waiting = Box::pin(waiter.ready_to_receive(&mut small, 50));
        assert_eq!(block_on(poll_once(&mut waiting)), None);
        let (borrower, mut large) = (shard.connection(), Unfinished::default());
        block_on(borrower.borrow_if_large(&mut large, 400, 600));
        assert_eq!(block_on(poll_once(&mut waiting)), Some(()));
    }

    #[test]
    fn a_frame_that_is_larger_than_the_quotas_is_received_to_its_end() {
        let shard = ShardQuota::default();
        let quota = shard.connection();
        let mut unfinished = Unfinished::default();
        let mut wanted_bytes = 128 * 1024;
        while wanted_bytes <= 2 * REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX {
            for _step in 0..2 {
                assert!(
                    is_received(&quota, &mut unfinished, wanted_bytes),
                    "{wanted_bytes} bytes"
                );
                assert_eq!(shard.used_bytes(), wanted_bytes);
            }
            wanted_bytes *= 2;
        }
        drop(unfinished);
        assert_eq!(shard.used_bytes(), 0);
    }

    #[test]
    fn partial_frames_that_fill_the_shard_quota_are_completed_one_at_a_time() {
        const MIB: usize = 1024 * 1024;
        let shard = ShardQuota::new(20 * MIB);
        let (one, other, third) = (shard.connection(), shard.connection(), shard.connection());
        let mut of_one = Unfinished::default();
        let mut of_other = Unfinished::default();
        assert!(is_received(&one, &mut of_one, 10 * MIB));
        assert!(is_received(&other, &mut of_other, 10 * MIB));
        let mut of_third = Unfinished::default();
        assert!(
            !is_received(&third, &mut of_third, MIB),
            "it has nothing yet"
        );
        assert!(is_received(&other, &mut of_other, 20 * MIB));
        {
            let mut ready = Box::pin(one.ready_to_receive(&mut of_one, 20 * MIB));
            assert_eq!(block_on(poll_once(&mut ready)), None, "the other is at it");
            assert!(is_received(&other, &mut of_other, 30 * MIB));
            let request = other.take_bytes(30 * MIB);
            drop(of_other);
            assert_eq!(block_on(poll_once(&mut ready)), Some(()));
            drop(request);
        }
        drop(of_one);
        assert!(is_received(&third, &mut of_third, MIB));
        assert_eq!(shard.used_bytes(), MIB);
    }

    #[test]
    fn connections_share_the_quota_of_their_shard_but_small_requests_always_get_through() {
        let shard = ShardQuota::default();
        let (one, other) = (shard.connection(), shard.connection());
        let permit = one.take_bytes(REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX);
        let mut unfinished = Unfinished::default();
        assert!(is_received(&other, &mut unfinished, 0));
        assert!(!is_received(&other, &mut unfinished, 1));
        let small = other.take_bytes(1);
        assert!(!is_received(&other, &mut unfinished, 0));
        {
            let mut growing = Box::pin(other.ready_to_receive(&mut unfinished, 1));
            assert_eq!(block_on(poll_once(&mut growing)), None);
            drop(permit);
            assert_eq!(block_on(poll_once(&mut growing)), Some(()));
        }
        drop(unfinished);
        drop(small);
        assert_eq!(shard.used_bytes(), 0);
    }

    #[test]
    fn requests_of_a_shard_are_bounded_and_each_connection_may_have_one() {
        let shard = ShardQuota::default();
        let mut held = Vec::new();
        while shard.used_requests() < REQUESTS_IN_FLIGHT_PER_SHARD_MAX {
            let greedy = shard.connection();
            while greedy.lack().is_none() {
                held.push(greedy.take_bytes(0).split_request(0));
            }
            assert!(held.len() <= REQUESTS_IN_FLIGHT_PER_SHARD_MAX);
        }
        let other = shard.connection();
        assert!(other.lack().is_none(), "its first");
        let first = other.take_bytes(0).split_request(0);
        let mut lack = Box::pin(other.lack().expect("a second one waits"));
        assert_eq!(block_on(poll_once(&mut lack)), None);
        drop(first);
        assert_eq!(
            block_on(poll_once(&mut lack)),
            Some(()),
            "its first is answered"
        );
        assert!(other.lack().is_none());
        drop(held);
        assert_eq!(shard.used_requests(), 0);
    }

    #[test]
    fn a_request_with_many_small_elements_counts_as_its_decoded_size() {
        let shard = ShardQuota::default();
        let mut request = shard.connection().take_bytes(8_000).split_request(8_000);
        request.cover_elements(1_000);
        assert_eq!(shard.used_bytes(), 1_000 * DECODED_ELEMENT_BYTES);
        drop(request);
        assert_eq!(shard.used_bytes(), 0);
    }

    #[test]
    fn a_request_takes_over_the_bytes_that_were_received() {
        let shard = ShardQuota::default();
        let quota = shard.connection();
        let mut received = quota.take_bytes(100);
        let mut request = received.split_request(60);
        assert_eq!((request.bytes(), received.bytes()), (60, 40));
        assert_eq!((shard.used_bytes(), shard.used_requests()), (100, 1));
        drop(received);
        request.release_bytes();
        assert_eq!((shard.used_bytes(), shard.used_requests()), (0, 1));
        drop(request);
        assert_eq!(shard.used_requests(), 0);
    }
}
