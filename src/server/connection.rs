//! Serves one client connection with two tasks on the same core. One task receives and dispatches requests. The other task awaits the
//! responses in request order and sends them.

use std::io::IoSlice;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future;
use kafka_protocol::messages::ApiKey;
use smallvec::SmallVec;

use crate::admission::Admission;
use crate::frame_receiver::{FrameReceiver, ReceiveError, Received};
use crate::in_flight::Unfinished;
use crate::login::Login;
use crate::pace::Pace;
use crate::response_order::{Completed, Dispatched, ResponseOrder};
use crate::roster::{ConnectionActivity, Entry, Sending};
use corelog_api::admin_context::AdminContext;
use corelog_api::context::ApiContext;
use corelog_api::dispatch;
use corelog_api::reply::RequestId;
use corelog_api::reply_budget::ReplySize;
use corelog_api::request_quota;
use corelog_api::throttle::QuotaExhausted;
use corelog_base::metrics::Gauge;
use corelog_base::model::Principal;
use corelog_base::model::limits::RECV_BUF_BYTES_MIN;
use corelog_base::protocol::request::{Request, RequestError};
use corelog_io::executor;
use corelog_io::net::{Connection, NetError, Reader, Writer};
use corelog_io::recv::RecvPool;
use corelog_io::work_meter;
use corelog_shard::send_turns::{PIECE_BYTES, SendTurns};

/// How long the broker keeps sending responses after it has stopped receiving on a connection. Responses not sent by then are dropped.
const REPLIES_AFTER_END_MS: u64 = 30_000;

/// The pause before closing a connection that is far over its client quota, so that its client does not reconnect in a tight loop.
const QUOTA_CLOSE_DELAY: Duration = Duration::from_secs(1);

/// A connection keeps the memory for sending this many responses together. An idempotent producer has five requests in flight.
const KEPT_REPLIES_MAX: usize = 5;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionEnd {
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Response(#[from] corelog_base::protocol::response::ResponseError),
    #[error("cannot decode the request: {0}")]
    Decode(dispatch::DecodeError),
    #[error(transparent)]
    Quota(#[from] QuotaExhausted),
    #[error("the SCRAM credential of {0} was deleted")]
    UserDeleted(Principal),
}

impl ConnectionEnd {
    /// Whether the client simply disconnected, which is not logged as an error.
    pub fn is_ordinary(&self) -> bool {
        match self {
            Self::Receive(ReceiveError::Net(error)) => error.is_disconnect(),
            Self::Receive(ReceiveError::EndInsideFrame) => true,
            _ => false,
        }
    }
}

/// Which of a connection's two tasks ended first.
enum First {
    Received(Result<(), ConnectionEnd>),
    Sent(Result<(), NetError>),
}

/// Serves a connection until one side ends it. On a SASL listener, the login comes first.
pub async fn serve(
    connection: Connection,
    mut context: ApiContext,
    mut login: Option<Box<Login>>,
    pool: RecvPool,
    admission: Admission,
    entry: Entry,
) -> Result<(), ConnectionEnd> {
    context.shard.metrics().raise_gauge(Gauge::Connections, 1);
    let (closer, login_closer) = (connection.closer(), connection.closer());
    let mark = connection.low_water_mark();
    let (mut reader, mut writer) = connection.split();
    if let Some(login) = &mut login {
        // Box the login's future, so that its state does not enlarge the tasks of connections without SASL.
        let running = login.run(&context, (&mut reader, &mut writer), login_closer);
        match Box::pin(running).await {
            Ok(Some(principal)) => {
                context.principal = principal;
                entry.presence.watch_login(login.take_scram_login());
            }
            ended => {
                closer.close();
                context.shard.metrics().lower_gauge(Gauge::Connections, 1);
                return ended.map(drop);
            }
        }
    }
    let order = ResponseOrder::default();
    let pace = Rc::new(Pace::new(mark, order.clone()));
    let mut replies = executor::spawn_local({
        let (order, context, presence) = (order.clone(), context.clone(), entry.presence.clone());
        let pace = pace.clone();
        async move {
            let sending = pin!(send_replies(writer, order, &pace, &context, &presence));
            request_quota::metered(&context, sending).await
        }
    });
    // If the sending task ends first, drop the receiving one: no request can be answered any more, so it could wait forever for memory quota.
    let first = {
        let receiving = pin!(receive(
            (reader, login),
            &context,
            pool,
            admission,
            &order,
            &pace,
            &entry.presence,
        ));
        let receiving = request_quota::metered(&context, receiving);
        let received = async { First::Received(receiving.await) };
        future::or(received, async { First::Sent((&mut replies).await) }).await
    };
    let (received, sent) = match first {
        First::Sent(sent) => (Ok(()), Ok(sent)),
        First::Received(received) => {
            if matches!(received, Err(ConnectionEnd::Quota(_))) {
                executor::sleep(QUOTA_CLOSE_DELAY).await;
            }
            order.close();
            // Limit the wait for the remaining responses. A request such as JoinGroup can wait a long time for other clients, which is pointless
            // once its own client has gone.
            let limit = Duration::from_millis(REPLIES_AFTER_END_MS);
            (received, executor::timeout(limit, replies).await)
        }
    };
    closer.close();
    if let Ok(Err(error)) = sent
        && !error.is_disconnect()
    {
        tracing::debug!(%error, "a connection closed while sending a response");
    }
    context.shard.metrics().lower_gauge(Gauge::Connections, 1);
    received
}

async fn receive(
    (mut reader, mut login): (Reader, Option<Box<Login>>),
    context: &ApiContext,
    pool: RecvPool,
    admission: Admission,
    order: &ResponseOrder,
    pace: &Pace,
    presence: &ConnectionActivity,
) -> Result<(), ConnectionEnd> {
    let mut receiver = FrameReceiver::new(pool, context.config().request_max_bytes);
    let router = context.shard.router();
    let mut unfinished = Unfinished::default();
    loop {
        // Wait out any client quota throttling before the next read, so that a muted connection holds no request memory.
        let unmuted = context.throttle.unmuted(&context.shard, &context.principal);
        presence
            .pause_request_timeout(context.shard.clock(), unmuted)
            .await;
        if context.throttle.is_abandoned() {
            return Ok(());
        }
        let wanted_bytes = receiver.wanted_bytes();
        let frame_bytes = receiver.frame_bytes();
        let ready = async {
            let quota = &admission.quota;
            (quota.borrow_if_large(&mut unfinished, wanted_bytes, frame_bytes)).await;
            (admission.ready_to_receive(router, &mut unfinished, wanted_bytes)).await;
        };
        presence
            .pause_request_timeout(context.shard.clock(), ready)
            .await;
        pace.before_receive(receiver.missing_bytes());
        let frames = match receiver.receive(&mut reader).await? {
            Received::Part => {
                if presence.receiving_since.get().is_none() {
                    presence
                        .receiving_since
                        .set(Some(context.shard.clock().monotonic()));
                }
                presence.idle_since.set(None);
                continue;
            }
            Received::Frames(frames) => frames,
            Received::End => return Ok(()),
        };
        let frames_bytes = frames.iter().map(Bytes::len).sum();
        let mut undispatched = admission.quota.take_bytes(frames_bytes);
        unfinished.finish(&mut undispatched);
        let now = context.shard.clock().monotonic();
        presence
            .receiving_since
            .set(receiver.is_inside_frame().then_some(now));
        presence.idle_since.set(None);
        for frame in frames {
            let frame_bytes = frame.len() + corelog_base::protocol::frame::SIZE_PREFIX_BYTES;
            let (size, request, element_count) = match Request::decode_counting(&frame) {
                Ok((request, count)) => (dispatch::reply_size(request.key), Ok(request), count),
                Err(RequestError::UnknownApiVersions { correlation_id, .. }) => {
                    (ReplySize::OfRequest, Err(correlation_id), 0)
                }
                Err(error) => return Err(error.into()),
            };
            if let Ok(request) = &request {
                let is_crowded = admission.quota.is_shard_crowded();
                let admitted = async {
                    let (shard, user) = (&context.shard, &context.principal);
                    (context.throttle.admit(shard, user, request, is_crowded)).await?;
                    request_quota::admit(context, request, is_crowded).await;
                    Ok::<(), QuotaExhausted>(())
                };
                presence
                    .pause_request_timeout(context.shard.clock(), admitted)
                    .await?;
                if context.throttle.is_abandoned() {
                    return Ok(());
                }
            }
            let key = request.as_ref().ok().map(|request| request.key);
            let mut collection = None;
            let ready = async {
                if let Some(bytes) = key.and_then(|key| dispatch::collected_bytes(context, key)) {
                    order.drained().await;
                    collection = Some(admission.replies.collect(bytes).await);
                }
                admission.ready_to_dispatch(router, size).await;
            };
            presence
                .pause_request_timeout(context.shard.clock(), ready)
                .await;
            let mut admitted = admission.take(&mut undispatched, frame.len(), size);
            // Charge the memory of the decoded request, except for a small fetch. The memory quota never refuses a small fetch, so charging it
            // for the duration of its long poll would only block larger requests.
            if size != ReplySize::OfGrant || frame.len() > RECV_BUF_BYTES_MIN {
                admitted.permit.cover_elements(element_count);
            }
            if presence.check_user_deleted(&context.shard) {
                return Err(ConnectionEnd::UserDeleted(context.principal.clone()));
            }
            if key == Some(ApiKey::AlterUserScramCredentials) {
                presence.is_altering_users.set(true);
            }
            let mut continues = true;
            let (id, dispatched) = match (request, &mut login) {
                (Ok(request), Some(login)) if login.intercepts(&request, now) => {
                    let (id, dispatched) = (
                        RequestId::from(&request),
                        login.dispatch(context, request, now),
                    );
                    let (dispatched, is_open) = Box::pin(dispatched).await;
                    continues = is_open;
                    presence.watch_login(login.take_scram_login());
                    (id, dispatched)
                }
                (Ok(request), _) => {
                    let id = RequestId::from(&request);
                    // This poll may have begun under the meter of the previous request.
                    let dispatched = work_meter::measure(request_quota::meter(context), || {
                        dispatch::dispatch(context, &admission.replies, request)
                    });
                    (id, dispatched.map_err(ConnectionEnd::Decode)?)
                }
                (Err(correlation_id), _) => dispatch::unsupported_api_versions(correlation_id),
            };
            if !dispatched.holds_bytes {
                admitted.permit.release_bytes();
            }
            let mut reply = dispatched.reply;
            if let Some(collection) = collection {
                reply = Box::pin(async move {
                    let _until_built = collection;
                    reply.await
                });
            }
            order.push(Dispatched {
                id,
                reply,
                received_at: now,
                frame_bytes,
                admitted,
            });
            if !continues {
                return Ok(());
            }
            if dispatched.is_exclusive {
                let drained = order.drained();
                presence
                    .pause_request_timeout(context.shard.clock(), drained)
                    .await;
            }
            // One buffer can hold thousands of small requests, so yield to the other connections.
            executor::yield_if_needed().await;
        }
    }
}

async fn send_replies(
    mut writer: Writer,
    order: ResponseOrder,
    pace: &Pace,
    context: &ApiContext,
    presence: &Rc<ConnectionActivity>,
) -> Result<(), NetError> {
    let mut ready = Vec::with_capacity(KEPT_REPLIES_MAX);
    while let Some(first) = order.next().await {
        ready.push(first);
        while let Some(next) = order.next_ready().await {
            ready.push(next);
        }
        for completed in &mut ready {
            if let Ok(reply) = &mut completed.reply {
                request_quota::complete(context, completed.id, reply);
            }
        }
        // A long poll may have collected records that were written after its user was deleted.
        let alters_users =
            |completed: &Completed| completed.id.key == ApiKey::AlterUserScramCredentials;
        if presence.check_user_deleted(&context.shard) && !ready.iter().all(alters_users) {
            break;
        }
        if ready.iter().any(alters_users) {
            presence.is_altering_users.set(false);
        }
        presence.sending.begins();
        let closes = send(
            &mut writer,
            &ready,
            &presence.sending,
            context.shard.send_turns(),
        )
        .await?;
        presence.sending.ended();
        let now = context.shard.clock().monotonic();
        for Completed {
            id,
            reply,
            received_at,
            frame_bytes,
            ..
        } in &ready
        {
            let Ok(reply) = reply else { continue };
            let total_ns = now.since(*received_at).as_nanos() as u64;
            let metrics = context.shard.metrics();
            metrics.record_request(id.key as i16, *frame_bytes, reply.size_bytes(), total_ns);
            for code in &reply.error_codes {
                metrics.record_error(id.key as i16, *code);
            }
        }
        ready.clear();
        ready.shrink_to(KEPT_REPLIES_MAX);
        pace.after_replies();
        if order.is_empty() {
            presence.idle_since.set(Some(now));
        }
        if closes {
            break;
        }
    }
    writer.finish();
    Ok(())
}

/// Sends the responses in order. Returns whether the connection must be closed afterwards.
async fn send(
    writer: &mut Writer,
    ready: &[Completed],
    sending: &Sending,
    turns: &SendTurns,
) -> Result<bool, NetError> {
    let mut closes = false;
    let mut slices = SmallVec::<IoSlice<'_>, 8>::new();
    for completed in ready {
        match &completed.reply {
            Ok(reply) => {
                slices.extend(reply.pieces.iter().map(|piece| IoSlice::new(piece)));
                closes |= reply.closes;
            }
            Err(error) => {
                tracing::error!(%error, "bug: cannot encode a response; closing its connection");
                closes = true;
            }
        }
        if closes {
            break;
        }
    }
    let (mut left, mut piece_bytes) = (&mut slices[..], 0);
    IoSlice::advance_slices(&mut left, 0);
    while !left.is_empty() {
        if piece_bytes >= PIECE_BYTES {
            piece_bytes = 0;
            turns.wait().await;
        }
        let sent_bytes = writer.write_some(left).await?;
        IoSlice::advance_slices(&mut left, sent_bytes);
        piece_bytes += sent_bytes;
        sending.progressed();
    }
    Ok(closes)
}
