//! The result of a handler: the buffers of an encoded response frame, or no response.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use kafka_protocol::protocol::Encodable;

use crate::reply_budget::HeldReply;
use corelog_base::protocol::request::Request;
use corelog_base::protocol::response::{self, ResponseError};

/// The encoded response to one request, starting with the length prefix. The pieces are sent in order. There are no pieces if the request
/// expects no response (Produce with acks=0).
#[derive(Debug, Default)]
pub struct Reply {
    pub pieces: Vec<Bytes>,
    /// The error codes in the response, for the metrics.
    pub error_codes: Vec<i16>,
    /// Close the connection after this reply. That is how a producer with acks=0 learns that a request failed.
    pub closes: bool,
    /// The response's share of the memory limit for unsent responses, if the handler reserved one. It is released once the response is sent.
    pub held: Option<HeldReply>,
}

/// Completes when the reply is ready to be sent.
pub type PendingReply = Pin<Box<dyn Future<Output = Result<Reply, ResponseError>>>>;

impl Reply {
    pub fn of(request: &RequestId, body: &impl Encodable) -> Result<Self, ResponseError> {
        let bytes = response::encode(request.key, request.version, request.correlation_id, body)?;
        Ok(Self {
            pieces: vec![bytes],
            ..Self::default()
        })
    }

    pub fn with_error_codes(mut self, codes: impl IntoIterator<Item = i16>) -> Self {
        self.error_codes
            .extend(codes.into_iter().filter(|code| *code != 0));
        self
    }

    pub fn size_bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }
}

/// The fields of a request header that are needed to encode the response.
#[derive(Clone, Copy, Debug)]
pub struct RequestId {
    pub key: kafka_protocol::messages::ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

impl From<&Request> for RequestId {
    fn from(request: &Request) -> Self {
        Self {
            key: request.key,
            version: request.version,
            correlation_id: request.correlation_id,
        }
    }
}
