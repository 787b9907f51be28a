//! Runs one shard's part of the client listeners. The shard accepts connections, rejects those over a limit, and passes the others to the
//! shard with the fewest (`shard_choice`). It serves the connections that it gets, and closes those that time out.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use crate::admission::Admission;
use crate::connection::{self, ConnectionEnd};
use crate::connection_rules::ConnectionRules;
use crate::handshake;
use crate::in_flight::ShardQuota;
use crate::login::Login;
use crate::pending_logins::PendingLogins;
use crate::per_ip::CountedConnection;
use crate::roster::{OpenConnections, SweepLimits};
use corelog_api::context::ApiContext;
use corelog_api::reply_budget::ShardReplies;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::model::limits::REPLY_BYTES_PER_CONNECTION_MAX;
use corelog_base::model::{Principal, SecurityProtocol};
use corelog_io::clock::Monotonic;
use corelog_io::descriptors::{DescriptorPermit, DescriptorShare};
use corelog_io::executor::{self, Task};
use corelog_io::net::{Accepted, Listener};
use corelog_io::recv::RecvPool;
use corelog_shard::runtime::Shard;
use corelog_shard::shared_budgets::lendable_bytes;

/// How long a listener pauses after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE_MS: u64 = 100;

/// How long a listener pauses while the queue of the shard with the fewest connections is full.
const FULL_QUEUE_PAUSE: Duration = Duration::from_millis(2);

/// The interval at which the shard checks its connections for timeouts.
const SWEEP_MS: u64 = 250;

/// While request memory is used up, the long-polling fetches that hold some are answered early, at this interval. Their consumers fetch again.
const LONG_POLL_END_INTERVAL: Duration = Duration::from_millis(50);

/// The minimum interval between two log lines of the same kind about rejected or closed connections.
const REJECTION_LOG_INTERVAL_MS: u64 = 1_000;

/// A connection that exceeds its IP address's `connection_creation_rate` is held for at most this time before it is closed, which slows its
/// client down. A shard holds at most `OVER_QUOTA_HELD_MAX` such connections, and closes further ones at once.
const OVER_QUOTA_HOLD_MAX: Duration = Duration::from_secs(1);
const OVER_QUOTA_HELD_MAX: usize = 64;

/// For this long after the broker learns that it was fenced for a hung disk, it closes connections that have had no response for
/// `UNANSWERED_MAX`, so that their clients look for the new leaders before their own timeouts. Such requests may be waiting for the disk, or
/// for memory that pending writes hold. After this time, a request that still waits is for a single-replica partition, so a retry cannot help.
const REDIRECT_TIME: Duration = Duration::from_secs(3);
const UNANSWERED_MAX: Duration = Duration::from_secs(1);

pub struct Server {
    state: Rc<State>,
    /// Two tasks per listener: one owns the listener and accepts, and one serves the connections that this shard gets.
    accepting: RefCell<Vec<Task<()>>>,
    /// The task that runs `free_request_memory`. It ends when the server is dropped.
    _freeing: Task<()>,
}

/// A connection that is within all limits, and that no shard serves yet.
pub(super) struct NewConnection {
    accepted: Accepted,
    /// Count the connection for the limits of the broker, of its address and of its listener.
    permits: (DescriptorPermit, CountedConnection, DescriptorPermit),
}

struct State {
    shard: Rc<Shard>,
    roster: OpenConnections,
    quota: ShardQuota,
    replies: ShardReplies,
    pool: RecvPool,
    /// The file descriptors reserved for client connections, shared by all shards.
    descriptors: DescriptorShare,
    rules: ConnectionRules,
    pending_logins: Rc<PendingLogins>,
    over_quota: DescriptorShare,
    is_draining: Cell<bool>,
    rejections: LogRateLimiter,
    refusals: LogRateLimiter,
    accept_failures: LogRateLimiter,
}

/// Limits one kind of log line to one per `REJECTION_LOG_INTERVAL_MS`, so that a flood of connections cannot flood the log.
#[derive(Default)]
struct LogRateLimiter {
    logged_at: Cell<Option<Monotonic>>,
    suppressed: Cell<u64>,
}

impl LogRateLimiter {
    /// If a line may be logged now, returns how many lines were suppressed since the last one. Otherwise counts this line as suppressed.
    fn try_log(&self, now: Monotonic) -> Option<u64> {
        let interval = Duration::from_millis(REJECTION_LOG_INTERVAL_MS);
        let is_soon = |at| now.since(at) < interval;
        if self.logged_at.get().is_some_and(is_soon) {
            self.suppressed.set(self.suppressed.get() + 1);
            return None;
        }
        self.logged_at.set(Some(now));
        Some(self.suppressed.take())
    }
}

impl Server {
    pub fn new(shard: Rc<Shard>, descriptors: DescriptorShare, rules: ConnectionRules) -> Self {
        let connections_max = descriptors
            .count_max()
            .min(shard.config().connections_max as usize);
        let memory = shard.memory();
        let state = Rc::new(State {
            shard,
            roster: OpenConnections::default(),
            quota: ShardQuota::new(memory.request_bytes).borrowing_from(
                rules.large_requests.clone(),
                lendable_bytes(memory.request_bytes, rules.shard_count),
            ),
            replies: ShardReplies::with_limits(REPLY_BYTES_PER_CONNECTION_MAX, memory.reply_bytes),
            pool: RecvPool::new(memory.free_buffers_bytes),
            descriptors,
            pending_logins: Rc::new(PendingLogins::new(connections_max / rules.shard_count)),
            rules,
            over_quota: DescriptorShare::new(OVER_QUOTA_HELD_MAX),
            is_draining: Cell::new(false),
            rejections: LogRateLimiter::default(),
            refusals: LogRateLimiter::default(),
            accept_failures: LogRateLimiter::default(),
        });
        executor::spawn_local(state.clone().sweep()).detach();
        let freeing = executor::spawn_local(state.clone().free_request_memory());
        Self {
            state,
            accepting: RefCell::default(),
            _freeing: freeing,
        }
    }

    /// Starts accepting connections on `listener`.
    pub fn listen(&self, listener: Listener, context: ApiContext) {
        let index = (self.state.shard.config().listeners.iter())
            .position(|configured| configured.name == *context.listener)
            .expect("every listener is configured");
        let tasks = [
            executor::spawn_local(self.state.clone().serve(index, context)),
            executor::spawn_local(self.state.clone().accept(index, listener)),
        ];
        self.accepting.borrow_mut().extend(tasks);
    }

    /// Stops accepting connections and waits up to `limit` until all received requests are answered. Then closes the connections and the
    /// listeners.
    pub async fn drain(&self, limit: Duration) {
        let State {
            shard,
            roster,
            quota,
            is_draining,
            rules,
            ..
        } = &*self.state;
        is_draining.set(true);
        rules.shard_choice.close(shard.router().me());
        let started = shard.clock().monotonic();
        while (quota.used_bytes() > 0 || quota.used_requests() > 0)
            && shard.clock().monotonic().since(started) < limit
        {
            executor::sleep(Duration::from_millis(1)).await;
        }
        roster.close_all();
        let accepting = self.accepting.take();
        for task in accepting {
            task.cancel().await;
        }
    }
}

impl State {
    async fn accept(self: Rc<Self>, index: usize, listener: Listener) {
        let own_rules = &self.rules.listeners[index];
        while !self.is_draining.get() {
            let accepted = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Pause after an error, because it would recur on the next call. The exception is a connection that broke before it was
                    // accepted, which is no longer in the listen backlog.
                    if !error.is_disconnect() {
                        if let Some(suppressed) = self.accept_failures.try_log(self.now()) {
                            tracing::warn!(%error, unlogged_before = suppressed, "cannot accept a connection");
                        }
                        executor::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                    }
                    continue;
                }
            };
            self.pause_for_rate(index).await;
            let metrics = self.shard.metrics();
            let peer = accepted.peer_addr();
            let connections_max = self.shard.config().connections_max as usize;
            let place = match self.descriptors.take(connections_max) {
                Some(place) if !self.is_draining.get() => place,
                _ => {
                    metrics.count(Counter::ConnectionsRefused, 1);
                    self.note_refusal(peer, connections_max);
                    continue;
                }
            };
            let config = self.shard.config();
            let Some(counted) = self.rules.per_ip.admit(
                peer.ip(),
                config.connections_per_ip_max,
                &config.connections_per_ip_overrides,
            ) else {
                self.refuse(
                    peer,
                    "its address has reached max.connections.per.ip or its override",
                );
                continue;
            };
            let own_max = config.listener_limits[index]
                .connections_max
                .unwrap_or(u32::MAX);
            let Some(in_listener) = own_rules.connections.take(own_max as usize) else {
                self.refuse(peer, "its listener has reached its own max.connections");
                continue;
            };
            let image = self.shard.newest_image();
            if let Err(wait) = self
                .rules
                .rates
                .admit(image.client_quotas(), peer.ip(), self.now())
            {
                self.refuse(
                    peer,
                    "its address is over its connection_creation_rate quota",
                );
                self.close_after(wait, accepted, place);
                continue;
            }
            let mut new = NewConnection {
                accepted,
                permits: (place, counted, in_listener),
            };
            drop((config, image));
            while let Err(refused) = self.rules.shard_choice.offer(index, new, self.now()) {
                new = refused;
                executor::sleep(FULL_QUEUE_PAUSE).await;
            }
        }
    }

    /// Starts a task for each connection of listener `index` that this shard gets.
    async fn serve(self: Rc<Self>, index: usize, context: ApiContext) {
        let (own_rules, me) = (&self.rules.listeners[index], self.shard.router().me());
        let tls = context.cluster.listener_tls(&context.listener).cloned();
        loop {
            let (new, in_shard) = self.rules.shard_choice.next(me, index).await;
            let NewConnection { accepted, permits } = new;
            self.pause_for_flood(index).await;
            if self.is_draining.get() {
                return;
            }
            let (metrics, peer) = (self.shard.metrics(), accepted.peer_addr());
            let login = (own_rules.login.clone())
                .map(|listener| Box::new(Login::new(listener, self.pending_logins.clone())));
            metrics.count(Counter::ConnectionsAccepted, 1);
            let connection = accepted.into_connection();
            let admission = Admission {
                quota: self.quota.connection(),
                replies: self.replies.connection(),
            };
            let entry = self.roster.enter(
                connection.closer(),
                admission.replies.clone(),
                self.shard.clock().monotonic(),
            );
            entry.presence.watch_requests(&admission.quota);
            let (state, tls) = (self.clone(), tls.clone());
            let mut context = ApiContext {
                is_tailing: Rc::default(),
                fetch_session: context.fetch_session.for_new_connection(),
                gate: context.gate.for_new_connection(),
                throttle: Rc::new(context.throttle.for_new_connection(connection.closer())),
                client_host: peer.ip().to_canonical(),
                principal: Principal::anonymous(),
                ..context.clone()
            };
            executor::spawn_local(async move {
                let _given_back_last = (permits, in_shard);
                if let Some(tls) = tls {
                    // Boxed, so that a plaintext connection's task stays small.
                    let handshake = handshake::run(
                        &connection,
                        &tls,
                        peer,
                        &state.shard,
                        &state.pending_logins,
                    );
                    match Box::pin(handshake).await {
                        Some(principal) => context.principal = principal,
                        None => return,
                    }
                }
                let pool = state.pool.clone();
                let served =
                    connection::serve(connection, context, login, pool, admission, entry).await;
                if let Err(end) = served
                    && !end.is_ordinary()
                {
                    state.note_rejection(peer, &end);
                }
            })
            .detach();
        }
    }

    /// Ends waiting fetches (long polls) early while the shard's request memory is used up, so that they do not block other requests.
    async fn free_request_memory(self: Rc<Self>) {
        loop {
            self.quota.starved().await;
            while self.quota.has_no_bytes_left() {
                self.roster.end_large_long_polls();
                executor::sleep(LONG_POLL_END_INTERVAL).await;
            }
        }
    }

    /// Waits as long as the connection rate limits require. Meanwhile further connections wait in the listener's backlog.
    async fn pause_for_rate(&self, listener: usize) {
        let (rates, config) = (&self.rules.rates, self.shard.config());
        self.pause(rates.reserve(&config, listener, self.now()))
            .await;
    }

    /// Slows a SASL or TLS listener down while many of this shard's connections end without a login.
    async fn pause_for_flood(&self, listener: usize) {
        if self.shard.config().listeners[listener].protocol != SecurityProtocol::Plaintext {
            self.pause(self.pending_logins.accept_pause(self.now()))
                .await;
        }
    }

    async fn pause(&self, pause: Duration) {
        if !pause.is_zero() {
            self.shard.metrics().count(Counter::ConnectionsThrottled, 1);
            executor::sleep(pause).await;
        }
    }

    fn close_after(&self, wait: Duration, accepted: Accepted, place: DescriptorPermit) {
        if let Some(held) = self.over_quota.take(OVER_QUOTA_HELD_MAX) {
            executor::spawn_local(async move {
                executor::sleep(wait.min(OVER_QUOTA_HOLD_MAX)).await;
                drop((accepted, place, held));
            })
            .detach();
        }
    }

    fn refuse(&self, peer: SocketAddr, reason: &str) {
        self.shard.metrics().count(Counter::ConnectionsRefused, 1);
        if let Some(suppressed) = self.refusals.try_log(self.now()) {
            tracing::warn!(%peer, unlogged_before = suppressed, "connection refused: {reason}");
        }
    }

    fn note_rejection(&self, peer: SocketAddr, end: &ConnectionEnd) {
        self.shard.metrics().count(Counter::ConnectionsRejected, 1);
        if let Some(suppressed) = self.rejections.try_log(self.now()) {
            tracing::warn!(%peer, reason = %end, unlogged_before = suppressed, "connection closed");
        }
    }

    fn note_refusal(&self, peer: SocketAddr, connections_max: usize) {
        if self.is_draining.get() {
            return;
        }
        if let Some(suppressed) = self.refusals.try_log(self.now()) {
            let (connections_max, limit_name) = match self.descriptors.count_max() {
                count if count < connections_max => (count, self.rules.limit_name),
                _ => (connections_max, "max.connections"),
            };
            tracing::warn!(
                %peer,
                connections_max,
                unlogged_before = suppressed,
                "connection refused: too many connections for {limit_name}"
            );
        }
    }

    fn now(&self) -> Monotonic {
        self.shard.clock().monotonic()
    }

    async fn sweep(self: Rc<Self>) {
        let mut fenced_at = None;
        while !self.is_draining.get() {
            executor::sleep_at_most(Duration::from_millis(SWEEP_MS)).await;
            let metrics = self.shard.metrics();
            metrics.set_gauge(Gauge::RequestsInFlight, self.quota.used_requests() as u64);
            metrics.set_gauge(Gauge::RequestBytesInFlight, self.quota.used_bytes() as u64);
            metrics.set_gauge(Gauge::ReplyBytesInFlight, self.replies.used_bytes() as u64);
            let config = self.shard.config();
            let limits = SweepLimits {
                request_timeout: Duration::from_millis(config.request_timeout_ms),
                idle_max: Duration::from_millis(config.connections_max_idle_ms),
                replies_are_full: self.replies.is_full(),
            };
            let swept = self.roster.sweep(self.shard.clock().monotonic(), limits);
            self.shard
                .metrics()
                .count(Counter::ConnectionsRejected, swept.slow_count as u64);
            self.roster.close_deleted_users(&self.shard);
            let (me, now) = (self.shard.router().me(), self.now());
            self.rules.shard_choice.relieve_stalled(me, now);
            fenced_at = self
                .shard
                .is_fenced_for_hung_disk()
                .then(|| fenced_at.unwrap_or(now));
            if fenced_at.is_some_and(|at| now.since(at) < REDIRECT_TIME) {
                self.roster.close_unanswered(UNANSWERED_MAX, now);
            }
        }
    }
}
