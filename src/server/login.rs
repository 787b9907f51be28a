//! Runs the SASL login of a new connection, and its later re-authentications.
//!
//! Before the login, frames are read one at a time and never beyond their end. Requests that a client sends after its last login message
//! therefore stay in the socket until the connection is served.

use std::io::IoSlice;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use crate::connection::ConnectionEnd;
use crate::frame_receiver::ReceiveError;
use crate::pending_logins::{PendingLogins, SMALL_FRAME_BYTES_MAX};
use corelog_api::context::ApiContext;
use corelog_api::dispatch::{self, Dispatch};
use corelog_api::reply::{Reply, RequestId};
use corelog_api::sasl_session::{ListenerLogin, LoginError, LoginStep, Session};
use corelog_api::scram_login::ScramLogin;
use corelog_base::model::Principal;
use corelog_base::protocol::frame::{self, SIZE_PREFIX_BYTES};
use corelog_base::protocol::request::{Request, RequestError};
use corelog_io::clock::Monotonic;
use corelog_io::descriptors::DescriptorPermit;
use corelog_io::executor;
use corelog_io::net::{Closer, Reader, Writer};
use corelog_sasl::ServerLogin;

/// A connection that has not logged in after this many frames is closed. The longest login has five: ApiVersions twice, SaslHandshake, and two
/// SCRAM messages.
const FRAME_COUNT_MAX: usize = 10;

pub struct Login {
    session: Session,
    pending: Rc<PendingLogins>,
}

impl Login {
    pub fn new(listener: Arc<ListenerLogin>, pending: Rc<PendingLogins>) -> Self {
        let session = Session::new(listener);
        Self { session, pending }
    }

    /// Runs the login, and returns the principal. Returns `None` if the client disconnected, or if the login failed and the
    /// failure has been reported.
    pub async fn run(
        &mut self,
        context: &ApiContext,
        (reader, writer): (&mut Reader, &mut Writer),
        closer: Closer,
    ) -> Result<Option<Principal>, ConnectionEnd> {
        let pending = self.pending.clone();
        let place = pending.enter(closer);
        let limit = self.session.settings().login_timeout;
        let outcome =
            executor::timeout(limit, self.exchange_messages(context, reader, writer)).await;
        let outcome = match outcome {
            _ if place.is_evicted() => Err(LoginError::Evicted),
            Err(_elapsed) => Err(LoginError::TimedOut),
            Ok(outcome) => Ok(outcome),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            pending.report(context, &error);
            Ok(None)
        });
        if !matches!(outcome, Ok(Some(_))) {
            pending.note_unfinished(context.shard.clock().monotonic());
        }
        outcome
    }

    /// The SCRAM credential of the latest login, if it had one. Later calls return `None`.
    pub fn take_scram_login(&mut self) -> Option<ScramLogin> {
        self.session.take_scram_login()
    }

    /// Whether the request belongs to a re-authentication or arrives after the session has expired. [`Self::dispatch`] must then handle it.
    pub fn intercepts(&self, request: &Request, now: Monotonic) -> bool {
        self.session.intercepts(request, now)
    }

    /// Handles a request for which `intercepts` returned true. Also returns whether the connection may stay open.
    pub async fn dispatch(
        &mut self,
        context: &ApiContext,
        request: Request,
        now: Monotonic,
    ) -> (Dispatch, bool) {
        let turn = self.session.answer(context, request, now).await;
        let reply = self.settle(context, turn).await;
        let continues = !reply.closes;
        let dispatch = Dispatch {
            reply: Box::pin(std::future::ready(Ok(reply))),
            is_exclusive: false,
            holds_bytes: false,
        };
        (dispatch, continues)
    }

    async fn exchange_messages(
        &mut self,
        context: &ApiContext,
        reader: &mut Reader,
        writer: &mut Writer,
    ) -> Result<Option<Principal>, ConnectionEnd> {
        for _ in 0..FRAME_COUNT_MAX {
            let Some(length) = self.read_length(reader).await? else {
                return Ok(None);
            };
            let reply = match self.admit_frame(length) {
                Ok(_held_until_answered) => {
                    let mut frame = vec![0; length];
                    if !read_exact(reader, &mut frame).await? {
                        return Err(ReceiveError::EndInsideFrame.into());
                    }
                    self.answer(context, frame.into()).await?
                }
                Err(error) => self.settle(context, LoginStep::closing(error)).await,
            };
            let mut slices: Vec<_> = reply
                .pieces
                .iter()
                .map(|piece| IoSlice::new(piece))
                .collect();
            let sent = writer.write_all(&mut slices, || {}).await;
            sent.map_err(ReceiveError::from)?;
            if reply.closes {
                writer.finish();
                return Ok(None);
            }
            if let Some(principal) = self.session.principal() {
                return Ok(Some(principal.clone()));
            }
        }
        self.pending.report(context, &LoginError::TooManyRequests);
        Ok(None)
    }

    /// Reads the length prefix of the next frame. Returns `None` at the end of the stream.
    async fn read_length(&self, reader: &mut Reader) -> Result<Option<usize>, ReceiveError> {
        let mut prefix = [0; SIZE_PREFIX_BYTES];
        if !read_exact(reader, &mut prefix).await? {
            return Ok(None);
        }
        // Validate the length only for a Kafka request, because a raw SASL message may be shorter than any request. The check also recognizes
        // clients that speak TLS or HTTP.
        if !self.session.expects_bare_frame() {
            match frame::next(&prefix, self.session.settings().frame_bytes_max) {
                Ok(_) | Err(frame::FrameError::TooLarge { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Some(u32::from_be_bytes(prefix) as usize))
    }

    /// Checks the size of a frame that arrives before the login. Only a SASL message with a token needs a large frame. The size limit also bounds
    /// the time and memory that decoding takes.
    fn admit_frame(&self, length: usize) -> Result<Option<DescriptorPermit>, LoginError> {
        let bytes_max = match self.session.is_in_exchange() {
            true => ServerLogin::MESSAGE_BYTES_MAX + SMALL_FRAME_BYTES_MAX,
            false => SMALL_FRAME_BYTES_MAX,
        };
        let bytes_max = bytes_max.min(self.session.settings().frame_bytes_max);
        if length > bytes_max {
            return Err(LoginError::FrameTooLarge { length, bytes_max });
        }
        if length <= SMALL_FRAME_BYTES_MAX {
            return Ok(None);
        }
        self.pending
            .take_large_frame()
            .map(Some)
            .ok_or(LoginError::Busy)
    }

    async fn answer(&mut self, context: &ApiContext, frame: Bytes) -> Result<Reply, ConnectionEnd> {
        if self.session.expects_bare_frame() {
            let turn = self.session.answer_bare(context, frame).await;
            return Ok(self.settle(context, turn).await);
        }
        let request = match Request::decode(&frame) {
            Ok(request) => request,
            Err(RequestError::UnknownApiVersions { correlation_id, .. }) => {
                let (_, dispatched) = dispatch::unsupported_api_versions(correlation_id);
                return Ok(dispatched.reply.await?);
            }
            Err(error) => return Err(error.into()),
        };
        let (id, started) = (RequestId::from(&request), context.shard.clock().monotonic());
        let turn = self.session.answer(context, request, started).await;
        let reply = self.settle(context, turn).await;
        let total_ns = context.shard.clock().monotonic().since(started).as_nanos() as u64;
        let (metrics, key) = (context.shard.metrics(), id.key as i16);
        metrics.record_request(
            key,
            frame.len() + SIZE_PREFIX_BYTES,
            reply.size_bytes(),
            total_ns,
        );
        for code in &reply.error_codes {
            metrics.record_error(key, *code);
        }
        Ok(reply)
    }

    /// Returns the response to one step of the login. If the login failed, first reports the failure and waits for the failed-authentication delay.
    async fn settle(&self, context: &ApiContext, turn: LoginStep) -> Reply {
        if let Some(error) = turn.error {
            self.pending.report(context, &error);
            executor::sleep(self.session.settings().failure_delay).await;
        }
        turn.reply
    }
}

/// Fills `buffer` from the socket. Returns false if the stream ends first.
async fn read_exact(reader: &mut Reader, mut buffer: &mut [u8]) -> Result<bool, ReceiveError> {
    while !buffer.is_empty() {
        let read_bytes = reader.read(buffer).await?;
        if read_bytes == 0 {
            return Ok(false);
        }
        buffer = &mut buffer[read_bytes..];
    }
    Ok(true)
}
