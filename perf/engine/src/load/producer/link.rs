//! A producer's non-blocking connection to one broker, with several requests in flight.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use kafka_protocol::messages::ApiKey;

use super::frame::{PartitionAck, ProduceFrame, read_acks};
use super::span::BatchSpan;
use crate::kafka::client::connection::{Connection, NonblockingConnection, Traffic, frame_size};
use crate::kafka::client::error::ClientError;

/// The size of the receive buffer. Produce responses are small, so one read gets all that have arrived.
const RECEIVE_BYTES: usize = 64 * 1024;

/// A request that waits for its response.
pub struct InFlight {
    correlation_id: i32,
    started_ns: u64,
    pub spans: Vec<BatchSpan>,
}

/// A request's batches and their acks.
pub struct Answer {
    pub spans: Vec<BatchSpan>,
    pub acks: Vec<PartitionAck>,
    pub throttle_ms: u64,
}

/// The connection broke, or the peer does not speak Kafka.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the broker closed the connection")]
    Closed,
    #[error("invalid Produce response: {0}")]
    Protocol(String),
    #[error(transparent)]
    Login(#[from] ClientError),
}

pub struct Link {
    stream: NonblockingConnection,
    version: i16,
    frame: ProduceFrame,
    /// The request that is being written.
    writing: Option<InFlight>,
    in_flight: VecDeque<InFlight>,
    received: Vec<u8>,
    received_bytes: usize,
    next_correlation_id: i32,
    traffic: Traffic,
}

impl Link {
    /// Connects, and calls `make_frame` with the negotiated Produce version.
    pub fn new(
        connection: Connection,
        version_min: i16,
        version_max: i16,
        make_frame: impl FnOnce(i16) -> ProduceFrame,
    ) -> Result<Self, ClientError> {
        let address = connection.address();
        let version =
            connection
                .versions()
                .choose(address, ApiKey::Produce, version_min, version_max)?;
        let stream = connection.into_nonblocking()?;
        Ok(Self {
            stream,
            version,
            frame: make_frame(version),
            writing: None,
            in_flight: VecDeque::new(),
            received: vec![0; RECEIVE_BYTES],
            received_bytes: 0,
            next_correlation_id: 0,
            traffic: Traffic::default(),
        })
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether SASL re-authentication is due and is waiting for the responses in flight. No new request may be sent until they arrive.
    pub fn awaits_login(&self) -> bool {
        self.stream.is_login_due() && !self.in_flight.is_empty()
    }

    pub fn in_flight_count(&self) -> usize {
        self.in_flight.len() + usize::from(self.writing.is_some())
    }

    /// When the oldest unanswered request was started.
    pub fn waiting_since_ns(&self) -> Option<u64> {
        let oldest = self.in_flight.front().or(self.writing.as_ref());
        oldest.map(|request| request.started_ns)
    }

    /// Builds the next Produce request and returns its size. `encode` writes one batch into the given buffer and returns the batch's size.
    /// The previous request must be completely written.
    pub fn start(
        &mut self,
        spans: Vec<BatchSpan>,
        now_ns: u64,
        mut encode: impl FnMut(&mut Vec<u8>, &BatchSpan) -> usize,
    ) -> usize {
        assert!(
            self.writing.is_none(),
            "a request is begun behind a half-written one"
        );
        self.frame.clear();
        for span in &spans {
            self.frame
                .push(span.partition as i32, |slot| encode(slot, span));
        }
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        self.frame.seal(correlation_id);
        self.writing = Some(InFlight {
            correlation_id,
            started_ns: now_ns,
            spans,
        });
        self.frame.total_bytes()
    }

    /// Returns the traffic since the last call. A request counts once it is completely written.
    pub fn take_traffic(&mut self) -> Traffic {
        std::mem::take(&mut self.traffic)
    }

    /// Writes as much as the socket accepts. Returns the batches of a completely written request that expects no response (acks=0).
    pub fn write(&mut self, answered: bool) -> Result<Option<Vec<BatchSpan>>, LinkError> {
        if self.writing.is_none() {
            return Ok(None);
        }
        if self.stream.is_login_due() && self.in_flight.is_empty() && !self.frame.is_begun() {
            self.stream.renew_login()?;
        }
        if !self.frame.write_to(&mut self.stream)? {
            return Ok(None);
        }
        match self.stream.flush() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            flushed => flushed?,
        }
        self.traffic.sent_bytes += self.frame.total_bytes() as u64;
        let written = self.writing.take().expect("a request was being written");
        if answered {
            self.in_flight.push_back(written);
            return Ok(None);
        }
        Ok(Some(written.spans))
    }

    /// Reads the available bytes and calls `each` for every complete response. The next `poll` detects later bytes or a closed connection.
    pub fn read(&mut self, mut each: impl FnMut(Answer)) -> Result<(), LinkError> {
        loop {
            match self.stream.read(&mut self.received[self.received_bytes..]) {
                Ok(0) => return Err(LinkError::Closed),
                Ok(read_bytes) => {
                    self.received_bytes += read_bytes;
                    self.traffic.received_bytes += read_bytes as u64;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            }
            let took_all = self.received_bytes < self.received.len();
            self.split_answers(&mut each)?;
            if took_all {
                return Ok(());
            }
        }
    }

    fn split_answers(&mut self, each: &mut impl FnMut(Answer)) -> Result<(), LinkError> {
        let mut start = 0;
        while let Some(prefix) = self.received[start..self.received_bytes].first_chunk::<4>() {
            let size_bytes = frame_size(*prefix).map_err(LinkError::Protocol)?;
            let end = start + 4 + size_bytes;
            if end > self.received_bytes {
                // Grow the buffer for a large response.
                if end - start > self.received.len() {
                    self.received.resize(end - start, 0);
                }
                break;
            }
            let frame = &self.received[start + 4..end];
            let (correlation_id, body) = frame
                .split_first_chunk::<4>()
                .expect("a frame has at least four bytes");
            let request = self
                .in_flight
                .pop_front()
                .ok_or_else(|| LinkError::Protocol("no request is in flight".to_owned()))?;
            let correlation_id = i32::from_be_bytes(*correlation_id);
            if correlation_id != request.correlation_id {
                return Err(LinkError::Protocol(format!(
                    "correlation id {correlation_id}, expected {}",
                    request.correlation_id
                )));
            }
            let mut acks = Vec::with_capacity(request.spans.len());
            let throttle_ms = read_acks(body, self.version, |ack| acks.push(ack))
                .map_err(|error| LinkError::Protocol(error.to_string()))?;
            each(Answer {
                spans: request.spans,
                acks,
                throttle_ms,
            });
            start = end;
        }
        self.received.copy_within(start..self.received_bytes, 0);
        self.received_bytes -= start;
        Ok(())
    }

    /// Closes the connection and returns the batches that have no response.
    pub fn abandon(self) -> Vec<BatchSpan> {
        self.in_flight
            .into_iter()
            .chain(self.writing)
            .flat_map(|request| request.spans)
            .collect()
    }
}
