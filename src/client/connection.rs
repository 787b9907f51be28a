//! A connection to one broker. It negotiates API versions once, then sends and receives size-prefixed frames.

pub mod bulk;
mod nonblocking;
mod securing;
mod socket;
mod stream;
mod versions;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};

use corelog_base::protocol::shape;

use super::error::{ClientError, ErrorCode};
use super::response_shapes::supported_api;
use super::security::{Security, SecurityFailure};
use super::wait::{POLL_INTERVAL, Wait};
pub use nonblocking::NonblockingConnection;
pub use securing::is_throttled;
use socket::{connect, drain, fill};
use stream::Stream;
pub use versions::SupportedVersions;

/// The largest response that the client accepts. This also detects a server of another protocol, whose first bytes typically parse as a frame
/// size of about a gigabyte.
const RESPONSE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The most structs, strings and unknown tagged fields that the client decodes in one response. This is enough for a million partitions.
const RESPONSE_ELEMENTS_MAX: usize = 4_000_000;

/// The first and the longest pause after a broker has throttled a login.
const THROTTLED_BACKOFF_MIN: Duration = Duration::from_millis(100);
const THROTTLED_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The client id and the timeouts.
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions {
    /// The `client.id`, which brokers use in their logs and quotas.
    pub client_id: &'static str,
    /// The timeout for the TCP connection. Keep it short, so that a wrong address is reported quickly.
    pub connect_timeout: Duration,
    /// The timeout for the ApiVersions response, so that a peer that accepts the connection and stays silent is also reported quickly.
    pub greeting_timeout: Duration,
    /// The timeout for a response, not counting any wait that the request itself asks for.
    pub response_timeout: Duration,
}

pub struct Connection {
    stream: Stream,
    security: Security,
    /// After this time, the connection re-authenticates before its next request.
    login_due_at: Option<Instant>,
    /// Responses that arrived during re-authentication, without their size prefix.
    early_responses: VecDeque<Vec<u8>>,
    address: String,
    options: ClientOptions,
    versions: SupportedVersions,
    next_correlation_id: i32,
    traffic: Traffic,
    wait: Wait,
}

/// The bytes sent and received on a connection since the last `take_traffic`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub sent_bytes: u64,
    pub received_bytes: u64,
}

/// A request whose response is still to be read.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    correlation_id: i32,
    version: i16,
}

impl Connection {
    /// Connects and negotiates API versions.
    pub fn open(address: &str, options: &ClientOptions) -> Result<Self, ClientError> {
        Self::open_secured(address, options, &Security::default())
    }

    /// Like `open`, with TLS and a SASL login as `security` says. The connection logs in again before its session expires.
    pub fn open_secured(
        address: &str,
        options: &ClientOptions,
        security: &Security,
    ) -> Result<Self, ClientError> {
        Self::open_supervised(address, options, security, &Wait::default())
    }

    /// Like `open_secured`, but fails at once if the broker throttles logins. It is for a caller
    /// that has other connections to serve.
    pub fn open_without_backoff(
        address: &str,
        options: &ClientOptions,
        security: &Security,
    ) -> Result<Self, ClientError> {
        Self::open_once(address, options, security, &Wait::default())
    }

    /// Backs off and tries again while the broker throttles logins, for at most the response
    /// timeout.
    pub(super) fn open_supervised(
        address: &str,
        options: &ClientOptions,
        security: &Security,
        wait: &Wait,
    ) -> Result<Self, ClientError> {
        let began = Instant::now();
        let mut backoff = THROTTLED_BACKOFF_MIN;
        let mut opened = Self::open_once(address, options, security, wait);
        while let Err(error) = &opened
            && is_throttled(error)
            && began.elapsed() < options.response_timeout
            // The jitter spreads the connections that were refused together.
            && wait.back_off(error, backoff.mul_f64(rand::random_range(0.5..1.0)))
        {
            backoff = (backoff * 2).min(THROTTLED_BACKOFF_MAX);
            match Self::open_once(address, options, security, wait) {
                // The time limit cut this attempt short, so the earlier error has the cause.
                Err(error) if error.is_outage() && wait.is_over() => break,
                again => opened = again,
            }
        }
        opened
    }

    fn open_once(
        address: &str,
        options: &ClientOptions,
        security: &Security,
        wait: &Wait,
    ) -> Result<Self, ClientError> {
        let socket = connect(address, options.connect_timeout, wait)?;
        let stream = Stream::new(socket, address, security.tls())
            .map_err(|error| SecurityFailure::Tls(error.to_string()).at(address))?;
        let mut connection = Self {
            stream,
            security: security.clone(),
            login_due_at: None,
            early_responses: VecDeque::new(),
            wait: wait.clone(),
            address: address.to_owned(),
            options: *options,
            versions: SupportedVersions::default(),
            next_correlation_id: 0,
            traffic: Traffic::default(),
        };
        connection.set_timeout(options.greeting_timeout)?;
        connection.shake_hands()?;
        connection.versions = connection.greet()?;
        connection.set_timeout(options.response_timeout)?;
        connection.log_in()?;
        Ok(connection)
    }

    /// Returns the socket in nonblocking mode, for a caller that writes and reads frames itself. Fails with TLS: use `into_nonblocking` for that.
    pub fn into_nonblocking_stream(self) -> Result<TcpStream, ClientError> {
        self.set_nonblocking(true)?;
        match self.stream {
            Stream::Plain(socket) => Ok(socket),
            Stream::Tls(_) => Err(self.io("set-up", ErrorKind::Unsupported.into())),
        }
    }

    fn set_timeout(&self, timeout: Duration) -> Result<(), ClientError> {
        let timeout = if self.wait.is_supervised() {
            POLL_INTERVAL
        } else {
            timeout
        };
        let socket = self.stream.socket();
        socket
            .set_read_timeout(Some(timeout))
            .and_then(|()| socket.set_write_timeout(Some(timeout)))
            .map_err(|source| self.io("set-up", source))
    }

    /// Sets the timeout for later responses.
    pub fn set_response_timeout(&mut self, timeout: Duration) -> Result<(), ClientError> {
        self.options.response_timeout = timeout;
        self.set_timeout(timeout)
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn versions(&self) -> &SupportedVersions {
        &self.versions
    }

    /// Returns the traffic since the last call, and resets the counters.
    pub fn take_traffic(&mut self) -> Traffic {
        std::mem::take(&mut self.traffic)
    }

    /// Sends `request` in the highest version that both sides support, and waits for its response.
    pub fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        let sent = self.send(request)?;
        self.receive_response::<R>(sent)
    }

    /// Like `call`, with the version limited to `min..=max`. A benchmark uses this to send the same request to every broker.
    pub fn call_between<R: Request>(
        &mut self,
        request: &R,
        min: i16,
        max: i16,
    ) -> Result<R::Response, ClientError> {
        let api = supported_api(api_of::<R>());
        let (min, max) = (min.max(api.min), max.min(api.max));
        let version = self.versions.choose(&self.address, api.key, min, max)?;
        let sent = self.send_version(request, version)?;
        self.receive_response::<R>(sent)
    }

    /// Like `call`, for a request that the broker may hold for up to `wait`. The timeout is extended by `wait`.
    pub fn call_that_waits<R: Request>(
        &mut self,
        request: &R,
        wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let sent = self.send(request)?;
        self.receive_late_response::<R>(sent, wait)
    }

    /// Returns a response's body, which has been validated against its version's schema.
    pub(super) fn receive_undecoded(
        &mut self,
        api: ApiKey,
        sent: Sent,
    ) -> Result<Bytes, ClientError> {
        let frame = self.response_frame(api, sent, self.options.response_timeout)?;
        self.checked_body(api, sent, frame)
    }

    pub(super) fn receive_late_response<R: Request>(
        &mut self,
        sent: Sent,
        wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let timeout = self.options.response_timeout + wait;
        self.set_timeout(timeout)?;
        let response = self.answer::<R>(sent, timeout)?;
        self.set_timeout(self.options.response_timeout)?;
        Ok(response)
    }

    /// Sends `request` in the highest version that both sides support, without waiting for the response.
    pub fn send<R: Request>(&mut self, request: &R) -> Result<Sent, ClientError> {
        let api = supported_api(api_of::<R>());
        let version = self
            .versions
            .choose(&self.address, api.key, api.min, api.max)?;
        self.send_version(request, version)
    }

    /// Reads the response of a request that was sent. Responses come in the order of the requests.
    pub fn receive_response<R: Request>(&mut self, sent: Sent) -> Result<R::Response, ClientError> {
        self.answer::<R>(sent, self.options.response_timeout)
    }

    fn answer<R: Request>(
        &mut self,
        sent: Sent,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        let frame = self.response_frame(api_of::<R>(), sent, timeout)?;
        self.decode::<R>(sent, frame)
    }

    fn response_frame(
        &mut self,
        api: ApiKey,
        sent: Sent,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        self.wait
            .awaits(|| format!("{} to answer {api:?}", self.address));
        let timeout = self
            .wait
            .remaining()
            .map_or(timeout, |left| left.min(timeout));
        let mut frame = Vec::new();
        let size_bytes = match self.receive_within(&mut frame, timeout) {
            Ok(size_bytes) => size_bytes,
            Err(error) => {
                let error = self.unanswered(api, timeout, error);
                let is_closed = matches!(error, ClientError::Closed { .. });
                let cause = is_closed.then(|| self.missing_login(sent.correlation_id));
                return Err(cause.flatten().unwrap_or(error));
            }
        };
        frame.truncate(size_bytes);
        Ok(Bytes::from(frame))
    }

    /// Checks a response's header, validates its body against the API's schema, and returns the body.
    fn checked_body(&self, key: ApiKey, sent: Sent, mut body: Bytes) -> Result<Bytes, ClientError> {
        let api = supported_api(key);
        let header_version = api.key.response_header_version(sent.version);
        let correlation_id = body
            .get(..4)
            .map(|bytes| i32::from_be_bytes(bytes.try_into().expect("a slice of four bytes")));
        if correlation_id != Some(sent.correlation_id) {
            return Err(self.protocol(format!(
                "the response to request {} has correlation id {}",
                sent.correlation_id,
                correlation_id.map_or("(none)".to_owned(), |id| id.to_string())
            )));
        }
        let misshapen = |source| ClientError::Shape {
            address: self.address.clone(),
            api: api.key,
            source,
        };
        if header_version >= 1 {
            shape::skip_tagged_fields(&mut &body[4..]).map_err(misshapen)?;
        }
        ResponseHeader::decode(&mut body, header_version)
            .map_err(|error| self.protocol(format!("{key:?}: {error}")))?;
        shape::walk_fields(
            api.fields,
            sent.version,
            sent.version >= api.flexible_since,
            RESPONSE_ELEMENTS_MAX,
            &body,
        )
        .map_err(misshapen)?;
        Ok(body)
    }

    fn decode<R: Request>(&self, sent: Sent, frame: Bytes) -> Result<R::Response, ClientError> {
        let key = api_of::<R>();
        let mut body = self.checked_body(key, sent, frame)?;
        let response = R::Response::decode(&mut body, sent.version)
            .map_err(|error| self.protocol(format!("{key:?}: {error}")))?;
        match body.has_remaining() {
            true => Err(self.protocol(format!(
                "{} bytes follow the {:?} response",
                body.remaining(),
                key
            ))),
            false => Ok(response),
        }
    }

    /// Sends `request` in exactly `version`, which the caller must have checked. Does not wait, and returns a handle for reading the response.
    pub fn send_version<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<Sent, ClientError> {
        let api = api_of::<R>();
        let header = self.next_header(api, version)?;
        let mut frame = BytesMut::new();
        frame.extend_from_slice(&[0; 4]);
        header
            .encode(&mut frame, api.request_header_version(version))
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(|error| ClientError::Inexpressible {
                address: self.address.clone(),
                api,
                version,
                reason: error.to_string(),
            })?;
        let size = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        self.wait
            .awaits(|| format!("{} to read {api:?}", self.address));
        drain(
            &mut self.stream,
            &frame,
            self.options.response_timeout,
            &self.wait,
        )
        .map_err(|source| self.io("send", source))?;
        self.traffic.sent_bytes += frame.len() as u64;
        Ok(Sent::new(header.correlation_id, version))
    }

    /// Numbers the next request. A login that is due comes first.
    fn next_header(&mut self, api: ApiKey, version: i16) -> Result<RequestHeader, ClientError> {
        if self.is_login_due() {
            self.renew_login(Self::open_supervised)?;
        }
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        Ok(RequestHeader::default()
            .with_request_api_key(api as i16)
            .with_request_api_version(self.versions.in_header(api, version))
            .with_correlation_id(correlation_id)
            .with_client_id(Some(StrBytes::from_static_str(self.options.client_id))))
    }

    /// Reads the next frame, without its size prefix, into the start of `buffer`, and returns its length. The buffer never shrinks, so that its
    /// memory is zeroed once and not for every frame.
    pub fn receive(&mut self, buffer: &mut Vec<u8>) -> Result<usize, ClientError> {
        self.receive_within(buffer, self.options.response_timeout)
    }

    fn receive_within(
        &mut self,
        buffer: &mut Vec<u8>,
        timeout: Duration,
    ) -> Result<usize, ClientError> {
        match self.early_responses.pop_front() {
            Some(frame) => {
                *buffer = frame;
                Ok(buffer.len())
            }
            None => self.read_frame(buffer, timeout),
        }
    }

    fn read_frame(
        &mut self,
        buffer: &mut Vec<u8>,
        timeout: Duration,
    ) -> Result<usize, ClientError> {
        let mut size = [0; 4];
        let deadline = Instant::now() + timeout;
        fill(&mut self.stream, &mut size, deadline, &self.wait)
            .map_err(|source| self.io("receive", source))?;
        self.refuse_tls_alert(size)?;
        let size_bytes = frame_size(size).map_err(|reason| self.protocol(reason))?;
        if buffer.capacity() < size_bytes {
            // Allocate a new buffer, because the allocator zeroes memory faster than `resize` does.
            *buffer = vec![0; size_bytes];
        } else if buffer.len() < size_bytes {
            buffer.resize(size_bytes, 0);
        }
        fill(
            &mut self.stream,
            &mut buffer[..size_bytes],
            deadline,
            &self.wait,
        )
        .map_err(|source| self.io("receive", source))?;
        self.traffic.received_bytes += (size.len() + size_bytes) as u64;
        Ok(size_bytes)
    }

    /// Converts a read error into an error that describes the unanswered request.
    fn unanswered(&self, api: ApiKey, waited: Duration, error: ClientError) -> ClientError {
        let ClientError::Io { source, .. } = &error else {
            return error;
        };
        let address = self.address.clone();
        match source.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => ClientError::Silent {
                address,
                api,
                waited,
            },
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                ClientError::Closed { address, api }
            }
            _ => error,
        }
    }

    /// Turns an error code other than 0 into an error.
    pub fn refuse_error(
        &self,
        api: ApiKey,
        about: &str,
        code: i16,
        message: Option<&str>,
    ) -> Result<(), ClientError> {
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code => Err(ClientError::Refused {
                address: self.address.clone(),
                api,
                about: about.to_owned(),
                code,
                message: message.filter(|text| !text.is_empty()).map(str::to_owned),
            }),
        }
    }

    pub fn protocol(&self, reason: String) -> ClientError {
        ClientError::Protocol {
            address: self.address.clone(),
            reason,
        }
    }

    fn io(&self, during: &'static str, source: std::io::Error) -> ClientError {
        self.tls_failure(&source)
            .unwrap_or_else(|| ClientError::Io {
                address: self.address.clone(),
                during,
                source,
            })
    }
}

impl Sent {
    pub fn new(correlation_id: i32, version: i16) -> Self {
        Self {
            correlation_id,
            version,
        }
    }

    pub fn correlation_id(&self) -> i32 {
        self.correlation_id
    }
}

/// Parses and validates a frame's size prefix.
pub fn frame_size(prefix: [u8; 4]) -> Result<usize, String> {
    let size = i32::from_be_bytes(prefix);
    match usize::try_from(size) {
        Ok(size) if (4..=RESPONSE_BYTES_MAX).contains(&size) => Ok(size),
        _ => Err(format!("a frame of {size} bytes")),
    }
}

fn api_of<R: Request>() -> ApiKey {
    ApiKey::try_from(R::KEY).expect("every request of the crate has a known key")
}

#[cfg(test)]
mod tests;
