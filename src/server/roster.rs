//! Tracks the open connections of a shard and closes those that time out or lose their user.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;
use slab::Slab;

use crate::in_flight::ConnectionQuota;
use corelog_api::reply_budget::ReplyBudget;
use corelog_api::scram_login::ScramLogin;
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::net::Closer;
use corelog_shard::runtime::Shard;

/// While the shard's memory for responses is full, a connection is closed if its client has read nothing for this long.
const STALL_WHILE_FULL_MAX: Duration = Duration::from_secs(2);

/// When request memory is short, the broker frees some by answering waiting fetches (long polls) early. It does so only on connections whose
/// requests hold more bytes than this.
const UNDISTURBED_REQUEST_BYTES_MAX: usize = 4096;

/// A connection's activity, which the periodic sweep checks for timeouts.
pub struct ConnectionActivity {
    closer: Closer,
    /// The arrival time of the first byte of a partly received request.
    pub receiving_since: Cell<Option<Monotonic>>,
    /// The time at which the connection became idle. `None` while a request is being received or is in flight.
    pub idle_since: Cell<Option<Monotonic>>,
    pub sending: Sending,
    requests: OnceCell<ConnectionQuota>,
    /// `None` unless the client logged in with a SCRAM credential.
    scram_login: RefCell<Option<ScramLogin>>,
    /// An AlterUserScramCredentials request awaits its response, which a user who deletes their own
    /// credential must still get.
    pub is_altering_users: Cell<bool>,
}

impl ConnectionActivity {
    pub(crate) fn watch_login(&self, login: Option<ScramLogin>) {
        if login.is_some() {
            self.scram_login.replace(login);
        }
    }

    /// Whether the credential with which the client logged in has been deleted.
    pub(crate) fn check_user_deleted(&self, shard: &Shard) -> bool {
        (self.scram_login.borrow_mut().as_mut()).is_some_and(|login| login.check_deleted(shard))
    }

    /// Stores the connection's memory quota, so that `end_large_long_polls` can see how much memory its requests hold.
    pub(crate) fn watch_requests(&self, quota: &ConnectionQuota) {
        self.requests.get_or_init(|| quota.clone());
    }

    /// Awaits a delay that the broker causes, such as a quota. The delay does not count towards the timeout of a partly received request.
    pub async fn pause_request_timeout<T>(
        &self,
        clock: &Clock,
        wait: impl Future<Output = T>,
    ) -> T {
        let mut wait = pin!(wait);
        if let Some(result) = future::poll_once(wait.as_mut()).await {
            return result;
        }
        let Some(since) = self.receiving_since.take() else {
            return wait.await;
        };
        let wait_started_at = clock.monotonic();
        let result = wait.await;
        let now = clock.monotonic();
        self.receiving_since
            .set(Some(since + now.since(wait_started_at)));
        result
    }
}

/// Tracks how long the sending of a connection's responses has been stuck. The connection clears the timestamps below when it makes progress,
/// and the periodic timeout check (`sweep`) sets them, so that sending never reads the clock.
pub struct Sending {
    replies: ReplyBudget,
    is_sending: Cell<bool>,
    /// The time since which the client has read nothing of the responses that are being sent.
    stalled_since: Cell<Option<Monotonic>>,
    /// The time since which the connection has held response memory without completing a send.
    held_since: Cell<Option<Monotonic>>,
    /// The time since which the connection has been busy without sending a response.
    unanswered_since: Cell<Option<Monotonic>>,
    /// The size of the kernel's send queue at the last sweep that checked it.
    queued_bytes: Cell<Option<usize>>,
}

impl Sending {
    fn new(replies: ReplyBudget) -> Self {
        Self {
            replies,
            is_sending: Cell::new(false),
            stalled_since: Cell::new(None),
            held_since: Cell::new(None),
            unanswered_since: Cell::new(None),
            queued_bytes: Cell::new(None),
        }
    }

    pub fn begins(&self) {
        self.is_sending.set(true);
    }

    pub fn progressed(&self) {
        self.stalled_since.set(None);
    }

    pub fn ended(&self) {
        self.is_sending.set(false);
        self.stalled_since.set(None);
        self.held_since.set(None);
        self.unanswered_since.set(None);
    }

    fn note(&self, is_busy: bool, now: Monotonic) {
        let note = |since: &Cell<Option<Monotonic>>, is_so: bool| {
            since.set(is_so.then(|| since.get().unwrap_or(now)));
        };
        note(&self.stalled_since, self.is_sending.get());
        note(&self.held_since, self.replies.used_bytes() > 0);
        note(&self.unanswered_since, is_busy);
    }
}

#[derive(Clone, Default)]
pub struct OpenConnections {
    present: Rc<RefCell<Slab<Rc<ConnectionActivity>>>>,
}

/// Keeps a connection in the shard's list of open connections until it is dropped.
pub struct Entry {
    roster: OpenConnections,
    key: usize,
    pub presence: Rc<ConnectionActivity>,
}

/// The number of connections that one timeout check (`sweep`) closed, by reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Swept {
    /// A request took longer than `socket.request.timeout.ms` to arrive, or the client read too slowly while response memory was full.
    pub slow_count: usize,
    /// Nothing happened for `connections.max.idle.ms`.
    pub idle_count: usize,
}

/// The inputs of one timeout check (`sweep`).
#[derive(Clone, Copy, Debug)]
pub struct SweepLimits {
    pub request_timeout: Duration,
    pub idle_max: Duration,
    /// The shard's memory for responses is used up.
    pub replies_are_full: bool,
}

impl OpenConnections {
    pub fn enter(&self, closer: Closer, replies: ReplyBudget, now: Monotonic) -> Entry {
        let presence = Rc::new(ConnectionActivity {
            closer,
            receiving_since: Cell::new(None),
            idle_since: Cell::new(Some(now)),
            sending: Sending::new(replies),
            requests: OnceCell::new(),
            scram_login: RefCell::default(),
            is_altering_users: Cell::new(false),
        });
        let key = self.present.borrow_mut().insert(presence.clone());
        Entry {
            roster: self.clone(),
            key,
            presence,
        }
    }

    /// Closes the connections that have exceeded a timeout.
    pub fn sweep(&self, now: Monotonic, limits: SweepLimits) -> Swept {
        let SweepLimits {
            request_timeout,
            idle_max,
            replies_are_full,
        } = limits;
        let over = |since: &Cell<Option<Monotonic>>, limit| {
            since.get().is_some_and(|it| now.since(it) > limit)
        };
        let mut swept = Swept {
            slow_count: 0,
            idle_count: 0,
        };
        for (_, presence) in &*self.present.borrow() {
            let sending = &presence.sending;
            // Also count a change of the kernel's send queue as progress. A socket becomes writable only after a third of its buffer has drained,
            // which takes a slow client many seconds.
            if replies_are_full && sending.is_sending.get() {
                let queued_bytes = presence.closer.queued_bytes();
                let before = sending.queued_bytes.replace(queued_bytes);
                if before.is_some() && before != queued_bytes {
                    sending.progressed();
                }
            }
            sending.note(presence.idle_since.get().is_none(), now);
            if over(&presence.receiving_since, request_timeout)
                || replies_are_full && over(&sending.held_since, request_timeout)
                || replies_are_full && over(&sending.stalled_since, STALL_WHILE_FULL_MAX)
            {
                swept.slow_count += 1;
                presence.closer.close();
            } else if over(&presence.idle_since, idle_max) || over(&sending.stalled_since, idle_max)
            {
                swept.idle_count += 1;
                presence.closer.close();
            }
        }
        swept
    }

    /// Closes the connections that have been busy for longer than `limit` without sending a response, as measured by `sweep`.
    pub fn close_unanswered(&self, limit: Duration, now: Monotonic) {
        for (_, presence) in &*self.present.borrow() {
            let since = presence.sending.unanswered_since.get();
            if since.is_some_and(|since| now.since(since) > limit) {
                presence.closer.close();
            }
        }
    }

    /// Ends the waiting fetches (long polls) of connections that hold much request memory, in the fetch itself or in requests queued after it.
    pub(crate) fn end_large_long_polls(&self) {
        for (_, presence) in &*self.present.borrow() {
            let held_bytes = presence
                .requests
                .get()
                .map_or(0, ConnectionQuota::used_bytes);
            if held_bytes > UNDISTURBED_REQUEST_BYTES_MAX {
                presence.sending.replies.end_long_polls();
            }
        }
    }

    /// Closes the connections of deleted users, which may be idle or wait in a long poll.
    pub(crate) fn close_deleted_users(&self, shard: &Shard) {
        for (_, activity) in &*self.present.borrow() {
            if activity.check_user_deleted(shard) && !activity.is_altering_users.get() {
                activity.closer.close();
            }
        }
    }

    pub fn close_all(&self) {
        for (_, presence) in &*self.present.borrow() {
            presence.closer.close();
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.roster.present.borrow_mut().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr, TcpStream};

    use super::*;
    use corelog_api::reply_budget::{ReplySize, ShardReplies};
    use corelog_io::executor::block_on;
    use corelog_io::net::{Connection, bind};

    async fn connection() -> (Connection, TcpStream) {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = bind(any_port, 1).unwrap().remove(0).open();
        let peer = TcpStream::connect(listener.local_addr()).unwrap();
        (listener.accept().await.unwrap().into_connection(), peer)
    }

    fn seconds(seconds: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_secs(seconds)
    }

    fn limits(replies_are_full: bool) -> SweepLimits {
        SweepLimits {
            request_timeout: Duration::from_secs(60),
            idle_max: Duration::from_secs(600),
            replies_are_full,
        }
    }

    const NONE: Swept = Swept {
        slow_count: 0,
        idle_count: 0,
    };
    const ONE_SLOW: Swept = Swept {
        slow_count: 1,
        idle_count: 0,
    };
    const ONE_IDLE: Swept = Swept {
        slow_count: 0,
        idle_count: 1,
    };

    #[test]
    fn a_client_that_reads_no_response_is_closed_sooner_while_others_wait_for_memory() {
        block_on(async {
            let (connection, _peer) = connection().await;
            let replies = ShardReplies::default().connection();
            let roster = OpenConnections::default();
            let entry = roster.enter(connection.closer(), replies.clone(), seconds(0));
            entry.presence.idle_since.set(None);
            assert_eq!(
                roster.sweep(seconds(1_000), limits(true)),
                NONE,
                "holds nothing"
            );
            let mut held = replies.hold(ReplySize::OfGrant);
            held.settle(1);
            assert_eq!(
                roster.sweep(seconds(1_000), limits(true)),
                NONE,
                "it is seen first now"
            );
            assert_eq!(
                roster.sweep(seconds(1_061), limits(false)),
                NONE,
                "nobody waits"
            );
            entry.presence.sending.ended();
            assert_eq!(
                roster.sweep(seconds(1_100), limits(true)),
                NONE,
                "one has gone out"
            );
            assert_eq!(roster.sweep(seconds(1_160), limits(true)), NONE);
            assert_eq!(roster.sweep(seconds(1_161), limits(true)), ONE_SLOW);
        });
    }

    #[test]
    fn a_client_that_reads_nothing_is_closed_after_the_idle_time_but_a_slow_reader_is_not() {
        block_on(async {
            let (connection, _peer) = connection().await;
            let replies = ShardReplies::default().connection();
            let roster = OpenConnections::default();
            let entry = roster.enter(connection.closer(), replies, seconds(0));
            entry.presence.idle_since.set(None);
            entry.presence.sending.begins();
            assert_eq!(roster.sweep(seconds(1), limits(false)), NONE);
            assert_eq!(roster.sweep(seconds(600), limits(false)), NONE);
            entry.presence.sending.progressed();
            assert_eq!(
                roster.sweep(seconds(700), limits(false)),
                NONE,
                "it is slow"
            );
            assert_eq!(roster.sweep(seconds(1_301), limits(false)), ONE_IDLE);
        });
    }

    #[test]
    fn a_stalled_client_is_closed_within_seconds_once_others_wait_for_its_memory() {
        block_on(async {
            let (connection, _peer) = connection().await;
            let replies = ShardReplies::default().connection();
            let roster = OpenConnections::default();
            let entry = roster.enter(connection.closer(), replies, seconds(0));
            entry.presence.idle_since.set(None);
            entry.presence.sending.begins();
            assert_eq!(roster.sweep(seconds(1), limits(true)), NONE);
            assert_eq!(roster.sweep(seconds(10), limits(false)), NONE);
            entry.presence.sending.progressed();
            assert_eq!(roster.sweep(seconds(11), limits(true)), NONE);
            assert_eq!(roster.sweep(seconds(14), limits(true)), ONE_SLOW);
        });
    }

    #[test]
    fn a_delay_caused_by_the_broker_does_not_count_towards_the_request_timeout() {
        block_on(async {
            let (connection, _peer) = connection().await;
            let replies = ShardReplies::default().connection();
            let roster = OpenConnections::default();
            let clock = Clock::manual(corelog_base::model::TimestampMs(0));
            let entry = roster.enter(connection.closer(), replies, seconds(0));
            let presence = &entry.presence;
            let late = clock.monotonic();
            presence.receiving_since.set(Some(late));
            let wait = async {
                corelog_io::executor::yield_now().await;
                assert!(presence.receiving_since.get().is_none());
                clock.advance(Duration::from_secs(100));
            };
            presence.pause_request_timeout(&clock, wait).await;
            let since = presence.receiving_since.get().unwrap();
            assert_eq!(since.since(late), Duration::from_secs(100));
        });
    }
}
