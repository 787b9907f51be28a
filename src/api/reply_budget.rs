//! Limits the memory that responses use, per connection and per shard.
//!
//! The budget counts unsent responses and the bytes reserved for requests in flight. Bytes are reserved before any data is read. When a
//! connection reaches a limit, the broker pauses its requests.
//!
//! A fetch is granted a maximum size that fits in the remaining budget. So many concurrent fetches each return less data instead of waiting
//! for each other. The size of any other response is known only when it is built. If that size depends on the broker's state rather than on
//! the request, an estimate is reserved until then, and a connection may have only one such request in flight.
//!
//! A state-dependent response can be far larger than its estimate. While such an oversized response keeps the shard over its limit, no
//! further state-dependent response is built. The data that requests collect from other shards before building their responses has a
//! separate limit, equal to the shard's limit for responses.
//!
//! A connection may hold at most as many bytes as remain free in the shard's budget. So if `n` connections take all they can, each holds
//! `1 / (n + 1)` of the budget, and that fraction also stays free. Other connections wait only if there are hundreds of such connections.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;

use corelog_base::model::limits::{REPLY_BYTES_PER_CONNECTION_MAX, REPLY_BYTES_PER_SHARD_MAX};
use corelog_io::event::Event;

/// The smallest reservation for a fetch that is reading. Also the estimate for any other response whose size is unknown until it is built.
pub const REPLY_GRANT_BYTES_MIN: usize = 1024 * 1024;

/// While the shard has other responses pending, a fetch is granted at most the shard's free bytes divided by this number.
const GRANT_DIVISOR: usize = 4;

/// Classifies responses by the source of their size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplySize {
    /// The size depends on the request: a few bytes for each item that the request names.
    OfRequest,
    /// The size depends on the broker's state, such as all topics or all offsets of a group.
    OfState,
    /// The size is limited by the bytes granted to the fetch when it is dispatched.
    OfGrant,
}

/// The memory budget that the responses of all connections on a shard share.
#[derive(Clone, Debug)]
pub struct ShardReplies {
    account: Rc<Account>,
    /// The bytes reserved for data that requests collect from the shards to build their responses. Each such request holds a [`Collection`].
    collected: Rc<Account>,
    /// The number of unsent responses whose size depends on the broker's state (`OfState`) and exceeds the estimate, `REPLY_GRANT_BYTES_MIN`.
    oversized_count: Rc<Cell<usize>>,
    connection_bytes_max: usize,
    shard_bytes_max: usize,
}

impl Default for ShardReplies {
    fn default() -> Self {
        Self::with_limits(REPLY_BYTES_PER_CONNECTION_MAX, REPLY_BYTES_PER_SHARD_MAX)
    }
}

/// The memory budget for one connection's responses. Clones share the budget.
#[derive(Clone, Debug)]
pub struct ReplyBudget {
    own: Rc<Account>,
    shard: ShardReplies,
    polls_ended: Event,
}

#[derive(Debug, Default)]
struct Account {
    bytes: Cell<usize>,
    /// Whether a request whose response size depends on the broker's state (`OfState`) is in flight. A connection may have only one.
    has_state_reply_in_flight: Cell<bool>,
    released: Event,
}

impl ShardReplies {
    pub fn with_limits(connection_bytes_max: usize, shard_bytes_max: usize) -> Self {
        Self {
            account: Rc::default(),
            collected: Rc::default(),
            oversized_count: Rc::default(),
            connection_bytes_max,
            shard_bytes_max,
        }
    }

    pub fn connection(&self) -> ReplyBudget {
        ReplyBudget {
            own: Rc::default(),
            shard: self.clone(),
            polls_ended: Event::new(),
        }
    }

    pub fn used_bytes(&self) -> usize {
        self.account.bytes.get()
    }

    /// Whether less than `REPLY_GRANT_BYTES_MIN` is free, so that no fetch can reserve memory until some client reads its responses.
    pub fn is_full(&self) -> bool {
        self.used_bytes() > 0 && self.free_bytes() < REPLY_GRANT_BYTES_MIN
    }

    fn free_bytes(&self) -> usize {
        self.shard_bytes_max.saturating_sub(self.used_bytes())
    }
}

impl ReplyBudget {
    /// The bytes reserved for this connection's responses.
    pub fn used_bytes(&self) -> usize {
        self.own.bytes.get()
    }

    /// Makes the connection's waiting fetches respond now with whatever records are available, so that their requests' memory is freed.
    pub fn end_long_polls(&self) {
        self.polls_ended.notify();
    }

    /// Completes at the first [`Self::end_long_polls`] after this call.
    pub(crate) fn long_polls_ended(&self) -> impl Future<Output = ()> + use<> {
        self.polls_ended.wait()
    }

    /// Checks whether the budget has enough free memory to dispatch a request with this kind of response. Returns `None` if so. Otherwise, await
    /// the returned future and call this again.
    pub fn lack(&self, size: ReplySize) -> Option<impl Future<Output = ()> + use<>> {
        let (own_bytes, shard) = (self.used_bytes(), &self.shard);
        let is_own_lack = match size {
            ReplySize::OfRequest => own_bytes >= shard.connection_bytes_max,
            ReplySize::OfState if self.own.has_state_reply_in_flight.get() => true,
            ReplySize::OfState | ReplySize::OfGrant => {
                own_bytes > 0 && own_bytes + REPLY_GRANT_BYTES_MIN > shard.connection_bytes_max
            }
        };
        if is_own_lack {
            return Some(self.own.released.wait());
        }
        let is_shard_lack = match size {
            // A request with a small response never waits for the responses of other connections.
            ReplySize::OfRequest => false,
            ReplySize::OfState | ReplySize::OfGrant => {
                shard.is_full()
                    || own_bytes > 0 && own_bytes + 2 * REPLY_GRANT_BYTES_MIN > shard.free_bytes()
            }
        };
        is_shard_lack.then(|| shard.account.released.wait())
    }

    /// Reserves `bytes` for the data that a request collects from the shards, waiting until they are free. `bytes` is capped at the shard's
    /// limit, so one request always fits. The connection's earlier requests must already be completed. This first waits until their responses
    /// are sent, so that a client that reads slowly never holds a reservation that other clients wait for.
    pub async fn collect(&self, bytes: usize) -> Collection {
        while self.used_bytes() > 0 {
            self.own.released.wait().await;
        }
        let (account, bytes_max) = (self.shard.collected.clone(), self.shard.shard_bytes_max);
        let bytes = bytes.min(bytes_max);
        while account.bytes.get() + bytes > bytes_max {
            account.released.wait().await;
        }
        account.bytes.update(|before| before + bytes);
        Collection { account, bytes }
    }

    /// Creates the reservation for the response to a request that is being dispatched.
    pub fn hold(&self, size: ReplySize) -> HeldReply {
        let mut held = HeldReply {
            budget: self.clone(),
            bytes: 0,
            is_oversized: false,
            is_of_state: size == ReplySize::OfState,
        };
        if held.is_of_state {
            self.own.has_state_reply_in_flight.set(true);
            held.count(REPLY_GRANT_BYTES_MIN);
        }
        held
    }
}

/// A reservation for the data that a request collects from the shards. It is dropped, and so released, when the response is built.
#[derive(Debug)]
pub struct Collection {
    account: Rc<Account>,
    bytes: usize,
}

impl Drop for Collection {
    fn drop(&mut self) {
        self.account.bytes.update(|before| before - self.bytes);
        self.account.released.notify();
    }
}

/// A response's reservation in the budget. The connection drops it after sending the response, which releases the bytes.
#[derive(Debug)]
pub struct HeldReply {
    budget: ReplyBudget,
    bytes: usize,
    is_of_state: bool,
    is_oversized: bool,
}

impl HeldReply {
    /// Reserves memory for a fetch's read, in place of the previous reservation. Returns how many of `asked_bytes` the fetch may read, or `None`
    /// if unsent responses fill the shard's budget.
    ///
    /// The per-connection limit never causes `None`: it blocks a request only at dispatch. Responses leave in order, so the oldest request must
    /// be able to complete no matter how many bytes the later requests hold.
    pub fn grant(&mut self, asked_bytes: usize) -> Option<usize> {
        self.count(0);
        let ReplyBudget { own, shard, .. } = &self.budget;
        if shard.is_full() {
            return None;
        }
        let share_bytes = match shard.used_bytes() {
            // Even a lone fetch gets only half of the shard's budget: its client may read slowly, and later requests need the other half.
            0 => shard.shard_bytes_max / 2,
            _ => shard.free_bytes() / GRANT_DIVISOR,
        };
        let own_bytes = match own.bytes.get() {
            0 => share_bytes,
            used => share_bytes
                .min(shard.connection_bytes_max.saturating_sub(used))
                .min(shard.free_bytes().saturating_sub(used) / 2),
        };
        let granted_bytes = asked_bytes.min(own_bytes.max(REPLY_GRANT_BYTES_MIN));
        // Reserve at least `REPLY_GRANT_BYTES_MIN`, because a fetch returns its first batch whole, however few bytes it requested.
        self.count(granted_bytes.max(REPLY_GRANT_BYTES_MIN));
        Some(granted_bytes)
    }

    /// Checks whether the response may be built now, and returns `None` if so. An `OfState` response must wait while an oversized one keeps the
    /// shard over its memory limit. In that case, await the returned future and call this again.
    pub fn lack_to_build(&self) -> Option<impl Future<Output = ()> + use<>> {
        let shard = &self.budget.shard;
        // This wait cannot deadlock: the oversized response is already being sent, and is freed when its client reads it or is disconnected.
        let must_wait = self.is_of_state
            && shard.oversized_count.get() > 0
            && shard.used_bytes() > shard.shard_bytes_max;
        must_wait.then(|| shard.account.released.wait())
    }

    /// Replaces the reserved bytes with `bytes`, typically the real size of the built response.
    pub fn settle(&mut self, bytes: usize) {
        if std::mem::take(&mut self.is_of_state) {
            self.budget.own.has_state_reply_in_flight.set(false);
            self.budget.own.released.notify();
            self.is_oversized = bytes > REPLY_GRANT_BYTES_MIN;
            let oversized_count = &self.budget.shard.oversized_count;
            oversized_count.update(|count| count + usize::from(self.is_oversized));
        }
        self.count(bytes);
    }

    fn count(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let ReplyBudget { own, shard, .. } = &self.budget;
        for account in [own, &shard.account] {
            account.bytes.set(account.bytes.get() - before + bytes);
            if bytes < before {
                account.released.notify();
            }
        }
    }
}

impl Drop for HeldReply {
    fn drop(&mut self) {
        let oversized_count = &self.budget.shard.oversized_count;
        oversized_count.update(|count| count - usize::from(self.is_oversized));
        self.settle(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::{block_on, poll_once};

    const MIB: usize = 1024 * 1024;

    /// 8 MiB for a connection, 32 MiB for the shard.
    fn shard() -> ShardReplies {
        ShardReplies::with_limits(8 * MIB, 32 * MIB)
    }

    fn is_admitted(budget: &ReplyBudget, size: ReplySize) -> bool {
        budget.lack(size).is_none()
    }

    /// Simulates a 50 MiB fetch that fills its whole grant. Returns `None` if the budget does not admit the fetch.
    fn fetch(budget: &ReplyBudget) -> Option<HeldReply> {
        budget.lack(ReplySize::OfGrant).is_none().then(|| {
            let mut held = budget.hold(ReplySize::OfGrant);
            let granted_bytes = held.grant(50 * MIB).expect("it was admitted");
            held.settle(granted_bytes);
            held
        })
    }

    #[test]
    fn pipelined_fetches_stay_within_the_connection_limit_except_for_a_larger_first_fetch() {
        let shard = shard();
        let budget = shard.connection();
        let large = fetch(&budget).expect("one alone");
        assert_eq!(
            shard.used_bytes(),
            16 * MIB,
            "half of what all have together"
        );
        assert!(
            fetch(&shard.connection()).is_some(),
            "others are served meanwhile"
        );
        assert!(fetch(&budget).is_none());
        drop(large);
        let _other = shard.connection().hold(ReplySize::OfState);
        let mut held: Vec<HeldReply> = Vec::new();
        while let Some(next) = fetch(&budget) {
            held.push(next);
            assert!(held.len() <= 1024, "nothing stops it");
        }
        assert!(budget.own.bytes.get() <= 8 * MIB, "{}", held.len());
        let mut lack = Box::pin(budget.lack(ReplySize::OfGrant).expect("a wait"));
        assert_eq!(block_on(poll_once(&mut lack)), None);
        held.remove(0);
        assert_eq!(block_on(poll_once(&mut lack)), Some(()));
    }

    #[test]
    fn many_connections_get_less_each_and_never_more_than_the_shard_has() {
        let shard = shard();
        let small = shard.connection().hold(ReplySize::OfState);
        let budgets: Vec<_> = (0..100).map(|_| shard.connection()).collect();
        let held: Vec<_> = budgets.iter().map_while(fetch).collect();
        assert!(held.len() >= 10, "{}", held.len());
        assert!(shard.used_bytes() <= 32 * MIB && shard.is_full());
        drop((small, held));
        assert_eq!(shard.used_bytes(), 0);
    }

    #[test]
    fn greedy_connections_leave_as_much_free_as_each_of_them_takes() {
        let shard = shard();
        let greedy: Vec<_> = (0..7).map(|_| shard.connection()).collect();
        let mut held: Vec<_> = greedy
            .iter()
            .map(|it| it.hold(ReplySize::OfState))
            .collect();
        held.iter_mut().for_each(|it| it.settle(1));
        let mut rounds = 0;
        while let Some(next) = greedy.iter().find_map(fetch) {
            held.push(next);
            rounds += 1;
            assert!(rounds < 1000, "nothing stops them");
        }
        assert!(!shard.is_full(), "{} are free", shard.free_bytes());
        assert!(
            fetch(&shard.connection()).is_some(),
            "a modest one is served"
        );
    }

    #[test]
    fn at_the_shard_limit_only_requests_with_small_replies_are_dispatched() {
        let shard = shard();
        let (greedy, other) = (shard.connection(), shard.connection());
        let mut held = greedy.hold(ReplySize::OfGrant);
        held.settle(32 * MIB);
        assert!(is_admitted(&other, ReplySize::OfRequest));
        assert!(!is_admitted(&greedy, ReplySize::OfRequest));
        assert!(!is_admitted(&other, ReplySize::OfState));
        assert!(!is_admitted(&other, ReplySize::OfGrant));
        let mut waiting = other.hold(ReplySize::OfGrant);
        assert_eq!(waiting.grant(MIB), None);
        let mut lack = Box::pin(other.lack(ReplySize::OfGrant).expect("a wait"));
        assert_eq!(block_on(poll_once(&mut lack)), None);
        held.settle(31 * MIB);
        assert_eq!(block_on(poll_once(&mut lack)), Some(()));
        assert_eq!(waiting.grant(5), Some(5));
        assert_eq!(shard.used_bytes(), 32 * MIB, "a first batch comes whole");
    }

    #[test]
    fn a_connection_makes_one_reply_of_unknown_size_at_a_time() {
        let shard = shard();
        let budget = shard.connection();
        let mut held = budget.hold(ReplySize::OfState);
        assert!(!is_admitted(&budget, ReplySize::OfState));
        assert!(is_admitted(&budget, ReplySize::OfRequest));
        held.settle(10);
        assert!(is_admitted(&budget, ReplySize::OfState));
        held.settle(9 * MIB);
        for size in [ReplySize::OfRequest, ReplySize::OfState, ReplySize::OfGrant] {
            assert!(
                !is_admitted(&budget, size),
                "{size:?}: the reply is not sent"
            );
        }
        drop(budget.hold(ReplySize::OfRequest));
        drop(held);
        assert!(is_admitted(&budget, ReplySize::OfGrant));
        assert_eq!(shard.used_bytes(), 0);
    }

    #[test]
    fn a_waiting_long_poll_reserves_nothing_and_gets_a_new_grant_despite_later_requests() {
        let shard = shard();
        let budget = shard.connection();
        let mut first = budget.hold(ReplySize::OfGrant);
        first.grant(50 * MIB).unwrap();
        first.settle(0);
        let _later: Vec<_> = std::iter::from_fn(|| fetch(&budget)).collect();
        assert!(!is_admitted(&budget, ReplySize::OfGrant));
        let mut other = shard.connection().hold(ReplySize::OfGrant);
        other.settle(16 * MIB);
        // The shard's budget is full, so the long-polling fetch is granted no bytes and must respond without records.
        assert_eq!(first.grant(50 * MIB), None);
        drop(other);
        drop(_later);
        let _later = {
            let _other = shard.connection().hold(ReplySize::OfState);
            std::iter::from_fn(|| fetch(&budget)).collect::<Vec<_>>()
        };
        assert!(first.grant(50 * MIB) >= Some(REPLY_GRANT_BYTES_MIN));
    }

    #[test]
    fn requests_collect_no_more_than_the_limit_together_and_a_slow_client_collects_nothing() {
        let shard = shard();
        let [slow, first, second] = [(); 3].map(|()| shard.connection());
        let mut unsent = slow.hold(ReplySize::OfRequest);
        unsent.settle(10);
        assert!(block_on(poll_once(slow.collect(MIB))).is_none());
        let held = [(); 2].map(|()| block_on(first.collect(12 * MIB)));
        assert!(block_on(poll_once(second.collect(12 * MIB))).is_none());
        let mut unlimited = Box::pin(second.collect(usize::MAX));
        assert!(block_on(poll_once(&mut unlimited)).is_none());
        drop(held);
        assert!(block_on(poll_once(&mut unlimited)).is_some());
    }
}
