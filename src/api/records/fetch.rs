//! Fetch (key 1), versions 4 to 18. KIP-74 (max bytes), KIP-227 (fetch sessions from 7 on), KIP-320 (leader epochs), KIP-392 (reads from
//! followers from 11 on), KIP-516 (topic ids from 13 on), KIP-595 (diverging epoch from 12 on). Followers do not send this request. They
//! replicate over the peer listener.
//!
//! This file decides when a fetch reads and when it waits. A fetch in a fetch session differs only in which partitions it reads: the
//! session selects them, and adds the partitions that change while the fetch waits.

use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_lite::future;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;

use super::fetch_answers::{counted, is_urgent, keep_within};
use super::fetch_reply::{defer_leader_hints, encode, refuse, refuse_each, response_of};
use super::fetch_selection::{Consumer, Selection};
use super::fetch_session_cache::{Session, Sessionless};
use super::fetch_watches::{self, Watches};
use super::read_client;
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::owners::{Asked, ByOwner};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::reply_budget::REPLY_GRANT_BYTES_MIN;
use crate::reply_budget::{HeldReply, ReplyBudget, ReplySize};
use corelog_base::metrics::{Gauge, ShardMetrics, Stage};
use corelog_base::protocol::response;
use corelog_io::executor;
use corelog_shard::command::{Command, ReadBounds, ReadReply, ReadRequest};
use corelog_shard::long_poll::{self, LongPoll};
use corelog_shard::read_item::{ReadItem, fills};
use corelog_shard::session_watch::NewsSize;

/// The bookkeeping memory of each piece (buffer slice) of a response. It is charged to the reply budget, the memory limit for unsent
/// responses. The record buffers that the pieces point into are charged separately, by the shards that own the partitions.
pub(crate) const PIECE_OVERHEAD_BYTES: usize = 128;

/// The most buffers that one fetch response takes from watches.
const WATCHED_PIECES_MAX: usize = 4 * 1024;

/// The most buffers that one fetch response reads. At this limit the response ends after a whole batch, and the client fetches the rest later.
const READ_PIECES_MAX: usize = 16 * 1024;

/// Clients (librdkafka) accept a response that exceeds `max_bytes` by this much, for everything other than records. If the headers of many
/// partitions need more, the excess is subtracted from the bytes available for records.
const FETCH_OVERHEAD_BYTES: usize = 512;

/// A connection is marked as tailing (its consumer has caught up) when one of its fetches has to wait for records. A response with at least
/// this many bytes of records clears the mark.
const TAILING_RESPONSE_BYTES_MAX: usize = 512 * 1024;

/// The state of one fetch request in progress.
struct Fetch {
    context: ApiContext,
    id: RequestId,
    selection: Selection,
    session: Option<Box<Session>>,
    /// Set for a consumer without a session that has caught up (`is_tailing`).
    sessionless: Option<Box<Sessionless>>,
    /// The bytes that must be available before the response is sent, capped at what the response can hold.
    min_bytes: u64,
    /// The request's `max_bytes`, capped by `fetch.max.bytes` and by the client's fetch quota.
    response_bytes_max: usize,
    /// The most record bytes to read, limited by what is free in the reply budget.
    max_bytes: usize,
    max_wait: Duration,
    has_waited: bool,
    /// The memory reserved for this fetch's response in the reply budget.
    held: HeldReply,
}

pub fn dispatch(
    context: &ApiContext,
    replies: &ReplyBudget,
    id: RequestId,
    request: FetchRequest,
) -> PendingReply {
    let is_replica = request.replica_id.0 >= 0 || request.replica_state.replica_id.0 >= 0;
    if is_replica {
        let refusal = refuse_each(id, request, ResponseError::InvalidRequest);
        return Box::pin(future::ready(refusal));
    }
    let mut held = replies.hold(ReplySize::OfGrant);
    // Start listening now for `end_long_polls`, the signal to stop waiting for records. If it arrives while this fetch is still queued after an
    // earlier response, the fetch then skips its long poll.
    let poll_ended = replies.long_polls_ended();
    if !context.fetch_session.is_bypassed_by(&request) {
        held.settle(REPLY_GRANT_BYTES_MIN);
        return Box::pin(fetch_with_session(
            context.clone(),
            id,
            request,
            held,
            poll_ended,
        ));
    }
    let mut fetch = Fetch::new(context.clone(), id, request, None, held);
    // The result can be ignored: the connection checked that the reply budget has free bytes before it dispatched the request.
    let _has_room = fetch.reserve_reply_bytes();
    let first_round = fetch.ask(fetch.enough_bytes());
    Box::pin(fetch.complete(first_round, poll_ended))
}

/// Runs a fetch that creates, continues or closes a fetch session. A connection polls this future only when all earlier responses are
/// complete. So pipelined fetches use their session one at a time, and each fetch sees what the previous fetch sent to the client.
async fn fetch_with_session(
    context: ApiContext,
    id: RequestId,
    request: FetchRequest,
    held: HeldReply,
    poll_ended: impl Future<Output = ()>,
) -> Result<Reply, response::ResponseError> {
    let now = context.shard.clock().monotonic();
    let session = match context.fetch_session.begin(&request, id.version, now).await {
        Ok(session) => session,
        Err(error) => return refuse(id, error),
    };
    context.shard.router().ready().await;
    let mut fetch = Fetch::new(context, id, request, session, held);
    if !fetch.reserve_reply_bytes() {
        // The reply budget is full. Fall back to the `REPLY_GRANT_BYTES_MIN` that `dispatch` reserved for this request.
        fetch.held.settle(REPLY_GRANT_BYTES_MIN);
        fetch.max_bytes = fetch.asked_bytes().min(REPLY_GRANT_BYTES_MIN);
    }
    let first_round = fetch.ask(fetch.enough_bytes());
    fetch.complete(first_round, poll_ended).await
}

/// One read of all selected partitions, in flight.
struct Round {
    asked: Asked<ReadReply>,
    /// The answers that needed no message.
    answers: Vec<Option<ReadReply>>,
}

impl Round {
    async fn answers(mut self) -> Vec<Option<ReadReply>> {
        self.asked.collect_into(&mut self.answers).await;
        self.answers
    }
}

impl Fetch {
    fn new(
        context: ApiContext,
        id: RequestId,
        request: FetchRequest,
        mut session: Option<Box<Session>>,
        held: HeldReply,
    ) -> Self {
        let consumer = Consumer {
            client: read_client::of_fetch(&context, id.version, &request),
            isolation: read_client::isolation(request.isolation_level),
        };
        let selection = match &mut session {
            Some(session) => session.partitions.select(&context, id.version, consumer),
            None => Selection::of_request(&context, id.version, consumer, request.topics),
        };
        let is_empty = match &session {
            Some(session) => session.partitions.count() == 0,
            None => selection.asked.is_empty(),
        };
        let asked_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let quota_bytes = context.throttle.fetch_bytes_max(&context.shard);
        let asked_bytes = asked_bytes.min(quota_bytes.unwrap_or(usize::MAX));
        let response_bytes_max = asked_bytes.min(context.config().fetch_max_bytes);
        let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let min_bytes = if is_empty || selection.has_refusal() || max_wait.is_zero() {
            0
        } else {
            min_bytes(request.min_bytes, response_bytes_max)
        };
        let is_watched = session.is_none() && context.is_tailing.get() && min_bytes > 0;
        let sessionless = is_watched
            .then(|| {
                context
                    .fetch_session
                    .begin_sessionless(&selection.asked, context.shard.clock().monotonic())
            })
            .flatten();
        Self {
            sessionless,
            min_bytes,
            response_bytes_max,
            max_bytes: 0,
            max_wait,
            has_waited: false,
            selection,
            session,
            context,
            id,
            held,
        }
    }

    /// The most record bytes that fit in `response_bytes_max`, after subtracting the response's headers beyond `FETCH_OVERHEAD_BYTES`.
    fn asked_bytes(&self) -> usize {
        let head_bytes = self.selection.head_bytes_max();
        self.response_bytes_max
            .saturating_sub(head_bytes.saturating_sub(FETCH_OVERHEAD_BYTES))
    }

    /// Adds the fetch session's partitions that have changed since their last read to `self.selection`, the partitions to read.
    /// If `poll` is a waiting long poll, later records in the session's other partitions count towards its `min_bytes`.
    fn select_changed(&mut self, poll: Weak<LongPoll>) {
        if let Some(sessionless) = &self.sessionless {
            sessionless.watches.wait_in(poll);
        } else if let Some(session) = &mut self.session
            && session.partitions.take_changes(poll)
        {
            let consumer = self.selection.consumer();
            self.selection = session
                .partitions
                .select(&self.context, self.id.version, consumer);
        }
    }

    /// Reserves bytes in the reply budget for the next read, and limits `max_bytes` to the grant. Returns false if the budget is full.
    fn reserve_reply_bytes(&mut self) -> bool {
        let partition_bytes = self.selection.asked.iter().map(|item| item.max_bytes);
        let asked_bytes = self.asked_bytes();
        let wanted_bytes = asked_bytes.min(partition_bytes.sum());
        let Some(granted_bytes) = self.held.grant(wanted_bytes) else {
            return false;
        };
        self.max_bytes = match granted_bytes < wanted_bytes {
            true => granted_bytes,
            false => asked_bytes,
        };
        true
    }

    /// Takes the answers that the watches have, and sends a read of the other partitions to their
    /// shards. A shard returns its records if it has at least `min_bytes`, and otherwise only reports
    /// their size ("counts" them). It also only counts records that exceed its share of `max_bytes`.
    fn ask(&mut self, min_bytes: u64) -> Round {
        let (context, items) = (&self.context, &self.selection.asked);
        let mut answers: Vec<_> = items.iter().map(|_| None).collect();
        let room = NewsSize {
            bytes: self.max_bytes,
            piece_count: WATCHED_PIECES_MAX,
        };
        let taken = watches(&mut self.session, &mut self.sessionless)
            .map(|watches| {
                fetch_watches::answer(context, watches, items, min_bytes, room, &mut answers)
            })
            .unwrap_or_default();
        let mut by_owner = ByOwner::default();
        for (index, item) in items.iter().enumerate() {
            if answers[index].is_none() {
                by_owner.push(context.shard.router(), item.partition, index, *item);
            }
        }
        let bounds = match (by_owner.len(), taken.bytes) {
            (0, _) | (1, 0) => ReadBounds::Whole {
                max_bytes: self.max_bytes,
            },
            (owner_count, taken_bytes) => ReadBounds::Share {
                share_bytes: (self.max_bytes - taken_bytes) / owner_count,
            },
        };
        let asked = self.read(by_owner, min_bytes, |_| bounds);
        Round { asked, answers }
    }

    /// Sends one read request to each shard in `by_owner`. `bounds(n)` returns the size limits for the n-th of those shards.
    fn read(
        &self,
        by_owner: ByOwner<ReadItem>,
        min_bytes: u64,
        bounds: impl Fn(usize) -> ReadBounds,
    ) -> Asked<ReadReply> {
        let shard = &self.context.shard;
        let sent_at = shard.clock().monotonic();
        let max_pieces = READ_PIECES_MAX / by_owner.len().max(1);
        let mut owners = 0..;
        by_owner.ask(|owner, items| {
            let request = ReadRequest {
                items,
                bounds: bounds(owners.next().expect("the iterator is infinite")),
                min_bytes,
                max_pieces,
                sent_at,
            };
            shard.call(owner, |reply| Command::Read(request, reply))
        })
    }

    async fn complete(
        mut self,
        first_round: Round,
        poll_ended: impl Future<Output = ()>,
    ) -> Result<Reply, response::ResponseError> {
        let mut poll_ended = pin!(poll_ended);
        let mut answers = first_round.answers().await;
        let mut must_wait = !self.is_enough(&answers);
        let (mut waited, mut may_wait_for_download) = (Duration::ZERO, true);
        loop {
            if must_wait {
                self.has_waited = true;
                self.context.is_tailing.set(true);
                // No records have been read yet, so release this fetch's reservation in the reply budget while it waits.
                self.held.settle(0);
                if !self.context.shard.is_stopping() {
                    let ended = async {
                        poll_ended.as_mut().await;
                        may_wait_for_download = false;
                    };
                    waited = self.wait_for_data(ended).await;
                }
                self.select_changed(Weak::new());
                // If unsent responses fill the reply budget, respond without records. The client's next fetch then waits for free budget.
                if !self.reserve_reply_bytes() {
                    // The session may have added partitions, whose offsets and errors the response needs.
                    if self.session.is_some() {
                        self.max_bytes = 0;
                        self.context.shard.router().ready().await;
                        answers = self.ask(u64::MAX).answers().await;
                    }
                    return self.respond(answers);
                }
                self.context.shard.router().ready().await;
                answers = self.ask(0).answers().await;
            }
            if counted(&answers).next().is_some() {
                self.context.shard.router().ready().await;
                self.read_counted(&mut answers).await;
            }
            if !std::mem::take(&mut may_wait_for_download) || !self.awaits_download(&answers) {
                return self.respond(answers);
            }
            // The client's `max_wait_ms` was too short for the remote store, so wait longer. A record in any partition ends this wait.
            let wait = Duration::from_millis(self.context.config().remote_log.fetch_max_wait_ms);
            (self.min_bytes, self.max_wait) = (1, wait.saturating_sub(waited));
            must_wait = !self.max_wait.is_zero();
        }
    }

    /// Whether the response would be empty only because records are still on their way from the remote store.
    fn awaits_download(&self, answers: &[Option<ReadReply>]) -> bool {
        let done = || answers.iter().flatten().flatten();
        done().any(|done| done.unread.is_downloading)
            && done().all(|done| done.records_bytes == 0)
            && !is_urgent(answers)
            && !self.selection.has_refusal()
    }

    /// Whether to respond without waiting: `min_bytes` are available, a partition fills its
    /// `max_bytes`, or a partition has a result that the client must see at once.
    fn is_enough(&self, answers: &[Option<ReadReply>]) -> bool {
        // Any returned records are enough, because a shard returns records only if they reach `min_bytes`.
        let mut done = answers.iter().flatten().flatten();
        let has_records = done.any(|it| it.records_bytes > 0);
        let counted_bytes: u64 = counted(answers).map(|it| it.unread.bytes).sum();
        let is_filled = self.selection.asked.iter().zip(answers).any(|(item, answer)| {
            matches!(answer, Some(Ok(done)) if fills(done.unread.bytes, item.max_bytes))
        });
        is_urgent(answers) || has_records || is_filled || counted_bytes >= self.enough_bytes()
    }

    /// `min_bytes`, capped at the bytes that this fetch may read.
    fn enough_bytes(&self) -> u64 {
        self.min_bytes.min(self.max_bytes.max(1) as u64)
    }

    /// The long poll. Completes when the partitions together have `min_bytes`, a partition fills its
    /// `max_bytes` or can no longer be read, `max_wait` expires, or `ended` completes. Returns the time waited.
    async fn wait_for_data(&mut self, ended: impl Future<Output = ()>) -> Duration {
        let shard = self.context.shard.clone();
        let _waiting = WaitingFetch::new(shard.metrics().clone());
        let waiting_since = shard.clock().monotonic();
        let (reply, wakeup) = shard.router().open_call();
        let mut poll = LongPoll::new(self.enough_bytes(), reply);
        let partition_count = (self.session.as_ref())
            .map_or(self.selection.asked.len(), |session| {
                session.partitions.count()
            });
        if partition_count > 1 {
            poll = long_poll::of_several_partitions(poll);
        }
        let poll = Arc::new(poll);
        self.select_changed(Arc::downgrade(&poll));
        if self.selection.has_refusal() {
            return Duration::ZERO;
        }
        let mut by_owner = ByOwner::default();
        let mut watches = watches(&mut self.session, &mut self.sessionless);
        for (index, item) in self.selection.asked.iter().enumerate() {
            let is_watched = (watches.as_deref_mut())
                .is_some_and(|watches| fetch_watches::keep_for_poll(watches, index, item));
            if !is_watched {
                by_owner.push(shard.router(), item.partition, index, *item);
            }
        }
        let wakeup = async {
            shard.router().ready().await;
            by_owner.tell(|owner, items| {
                shard.tell(owner, Command::AwaitData(items, Arc::downgrade(&poll)))
            });
            wakeup.await;
        };
        future::or(future::or(wakeup, ended), async {
            executor::sleep(self.max_wait).await
        })
        .await;
        let waited = shard.clock().monotonic().since(waiting_since);
        let metrics = shard.metrics();
        metrics.record_stage(self.id.key as i16, Stage::Wait, waited.as_nanos() as u64);
        waited
    }

    /// Reads the records for which the shards have only reported a size, dividing `max_bytes` among the partitions in request order. Only the
    /// first partition with records may exceed `max_bytes` and its own `partition_max_bytes` (KIP-74).
    async fn read_counted(&self, answers: &mut [Option<ReadReply>]) {
        let mut by_owner = ByOwner::default();
        let mut left_bytes = self.max_bytes;
        let mut is_first = true;
        let mut is_first_counted = false;
        for (index, (item, answer)) in self.selection.asked.iter().zip(&*answers).enumerate() {
            let Some(Ok(done)) = answer else { continue };
            let unread = done.unread;
            if done.records_bytes > 0 {
                left_bytes = left_bytes.saturating_sub(done.records_bytes);
                is_first = false;
            }
            if unread.bytes == 0 {
                continue;
            }
            // Give this partition no more of `max_bytes` than it can use, because unused bytes are not passed on to the later partitions.
            let usable_bytes = unread.at_once_bytes.min(unread.bytes as usize);
            let mut granted_bytes = left_bytes.min(usable_bytes);
            if is_first {
                granted_bytes = granted_bytes.max(unread.first_batch_bytes);
                is_first_counted = true;
            } else if granted_bytes < unread.first_batch_bytes.max(1) {
                continue;
            }
            is_first = false;
            left_bytes = left_bytes.saturating_sub(granted_bytes);
            let granted = ReadItem {
                max_bytes: granted_bytes,
                ..*item
            };
            by_owner.push(self.context.shard.router(), item.partition, index, granted);
        }
        // Only the first partition with records may exceed its byte limit (KIP-74). If it is part of this read, it is the first shard's first item.
        let read = self.read(by_owner, 0, |owner| ReadBounds::Granted {
            first_may_exceed: is_first_counted && owner == 0,
        });
        read.collect_into(answers).await;
        keep_within(self.max_bytes, answers);
    }

    fn respond(self, answers: Vec<Option<ReadReply>>) -> Result<Reply, response::ResponseError> {
        let Self {
            context,
            id,
            selection,
            session,
            sessionless,
            mut held,
            has_waited,
            ..
        } = self;
        let sizes = answers
            .iter()
            .flatten()
            .flatten()
            .map(|it| it.records_bytes);
        let sent_bytes: usize = sizes.sum();
        context.throttle.charge_fetch(&context.shard, sent_bytes);
        if sent_bytes >= TAILING_RESPONSE_BYTES_MAX {
            context.is_tailing.set(false);
        }
        context.fetch_session.park_sessionless(sessionless);
        let mut response = response_of(&context, id.version, selection, answers);
        if let Some(mut session) = session {
            session
                .partitions
                .retain_news(&context, &mut response.topics);
            response.session_id = session.id();
            let now = context.shard.clock().monotonic();
            context.fetch_session.park(session, now);
        }
        if has_waited && context.fetch_session.is_java.get() {
            defer_leader_hints(&mut response);
        }
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = partitions.map(|partition| partition.error_code);
        let codes: Vec<i16> = codes.filter(|code| *code != 0).collect();
        let mut reply = encode(id, response)?.with_error_codes(codes);
        held.settle(reply.size_bytes() + reply.pieces.len() * PIECE_OVERHEAD_BYTES);
        reply.held = Some(held);
        Ok(reply)
    }
}

fn watches<'a>(
    session: &'a mut Option<Box<Session>>,
    sessionless: &'a mut Option<Box<Sessionless>>,
) -> Option<&'a mut dyn Watches> {
    match (session, sessionless) {
        (Some(session), _) => Some(&mut session.partitions),
        (None, Some(sessionless)) => Some(&mut sessionless.watches),
        (None, None) => None,
    }
}

/// Caps the request's `min_bytes`, so that a fetch never waits for more than its response can hold.
fn min_bytes(asked_min_bytes: i32, max_bytes: usize) -> u64 {
    let min_bytes = u64::try_from(asked_min_bytes).unwrap_or(0);
    min_bytes.min(max_bytes.max(1) as u64)
}

/// Counts a fetch in the `FetchesWaiting` gauge until dropped, so the gauge stays correct if the client disconnects during the wait.
struct WaitingFetch {
    metrics: ShardMetrics,
}

impl WaitingFetch {
    fn new(metrics: ShardMetrics) -> Self {
        metrics.raise_gauge(Gauge::FetchesWaiting, 1);
        Self { metrics }
    }
}

impl Drop for WaitingFetch {
    fn drop(&mut self) {
        self.metrics.lower_gauge(Gauge::FetchesWaiting, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_bytes_is_capped_at_what_fits_in_the_response() {
        assert_eq!(min_bytes(1_000, 600), 600);
        assert_eq!(min_bytes(1_000, 0), 1);
        assert_eq!(min_bytes(-1, 4_000), 0);
        assert_eq!(min_bytes(1, 4_000), 1);
    }

    #[test]
    fn a_waiting_fetch_leaves_the_gauge_when_its_client_disconnects() {
        let registry = corelog_base::metrics::MetricsRegistry::new(1);
        let metrics = registry.shard(corelog_base::model::ShardId(0));
        let waiting = || metrics.values().gauge(Gauge::FetchesWaiting);
        let poll = WaitingFetch::new(metrics.clone());
        let mut fetch = Box::pin(async move {
            let _poll = poll;
            future::pending::<()>().await
        });
        assert!(future::block_on(future::poll_once(&mut fetch)).is_none());
        assert_eq!(waiting(), 1);
        drop(fetch);
        assert_eq!(waiting(), 0);
    }
}
