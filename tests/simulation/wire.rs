//! A client connection that sends real request bytes and expects one response per request.

use std::fmt;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use corelog_io::executor::timeout;
use corelog_io::net::{Connection, Reader, Writer};
use corelog_io::simulation::trace_line;
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// Longer than any response may take. A connection that stays open without a response for this long is a violation.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(40);

/// Adds a request that changes state, and its response, to the trace.
fn trace(key: i16, request: &impl fmt::Debug, outcome: &impl fmt::Debug) {
    // CreateTopics, DeleteTopics, DeleteRecords, CreatePartitions, IncrementalAlterConfigs, OffsetCommit, OffsetFetch, AlterReplicaLogDirs.
    if matches!(key, 19 | 20 | 21 | 37 | 44 | 8 | 9 | 34) {
        let text = format!("{request:?} -> {outcome:?}");
        let text = text
            .replace(", unknown_tagged_fields: {}", "")
            .replace("topic_id: 00000000-0000-0000-0000-000000000000, ", "");
        trace_line(format_args!(
            "{}",
            text.split("configs: Some([").next().unwrap_or_default()
        ));
    }
}

/// A request got no response, so its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The connection was closed, or could not be opened.
    Closed,
    /// The connection stayed open, but no response arrived.
    Silent,
}

/// A client that connects on its first request.
pub struct Client {
    address: SocketAddr,
    halves: Option<(Reader, Writer)>,
    correlation_id: i32,
    name: StrBytes,
}

impl Client {
    pub fn new(address: SocketAddr, name: &str) -> Self {
        Self {
            address,
            halves: None,
            correlation_id: 0,
            name: StrBytes::from_string(name.to_owned()),
        }
    }

    /// Sends a request and waits for the response. After an error, the next call reconnects.
    pub async fn ask<R: Request<Response: fmt::Debug> + fmt::Debug>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, Lost> {
        let mut outcomes = self.ask_each(version, &[request]).await;
        outcomes.pop().expect("one for each")
    }

    /// Pipelines all requests, and then reads their responses, which arrive in request order.
    pub async fn ask_each<R: Request<Response: fmt::Debug> + fmt::Debug>(
        &mut self,
        version: i16,
        requests: &[&R],
    ) -> Vec<Result<R::Response, Lost>> {
        let first_id = self.correlation_id + 1;
        let mut sent = Ok(());
        for request in requests {
            if sent.is_ok() {
                sent = self.tell(version, *request).await;
            }
        }
        let mut outcomes = Vec::new();
        for (request, id) in requests.iter().zip(first_id..) {
            let outcome = match (sent, self.halves.is_some()) {
                (Err(lost), _) => Err(lost),
                (Ok(()), false) => Err(Lost::Closed),
                (Ok(()), true) => {
                    let answer = timeout(ANSWER_WITHIN, self.answer::<R>(version, id)).await;
                    answer.unwrap_or(Err(Lost::Silent))
                }
            };
            trace(R::KEY, request, &outcome);
            if outcome.is_err() {
                self.halves = None;
            }
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Sends a request without waiting for a response.
    pub async fn tell<R: Request>(&mut self, version: i16, request: &R) -> Result<(), Lost> {
        let sent = timeout(ANSWER_WITHIN, self.send(version, request)).await;
        let sent = sent.unwrap_or(Err(Lost::Silent));
        if sent.is_err() {
            self.halves = None;
        }
        sent
    }

    async fn answer<R: Request>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> Result<R::Response, Lost> {
        let mut frame = self.receive().await?;
        let header_version = R::Response::header_version(version);
        let header = ResponseHeader::decode(&mut frame, header_version).expect("a header");
        assert_eq!(header.correlation_id, correlation_id, "another answer");
        let response = R::Response::decode(&mut frame, version).expect("a response");
        assert!(frame.is_empty(), "bytes behind the response");
        Ok(response)
    }

    async fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<(), Lost> {
        if self.halves.is_none() {
            let connected = Connection::connect(self.address).await;
            self.halves = Some(connected.map_err(|_| Lost::Closed)?.split());
        }
        self.correlation_id += 1;
        let key = ApiKey::try_from(R::KEY).expect("a known API");
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.name.clone()));
        let mut body = BytesMut::new();
        header
            .encode(&mut body, key.request_header_version(version))
            .expect("a header");
        request.encode(&mut body, version).expect("a request");
        let mut frame = BytesMut::with_capacity(4 + body.len());
        frame.put_u32(body.len() as u32);
        frame.extend_from_slice(&body);
        let (_, writer) = self.halves.as_mut().expect("it is connected");
        let mut parts = [IoSlice::new(&frame)];
        let sent = writer.write_all(&mut parts, || {}).await;
        sent.map_err(|_| Lost::Closed)
    }

    async fn receive(&mut self) -> Result<Bytes, Lost> {
        let size = self.read_exact(4).await?;
        let size_bytes = u32::from_be_bytes(size[..].try_into().expect("four bytes"));
        Ok(self.read_exact(size_bytes as usize).await?.freeze())
    }

    async fn read_exact(&mut self, len: usize) -> Result<BytesMut, Lost> {
        let (reader, _) = self.halves.as_mut().expect("it is connected");
        let mut bytes = BytesMut::zeroed(len);
        let mut done = 0;
        while done < len {
            match reader.read(&mut bytes[done..]).await {
                Ok(0) | Err(_) => return Err(Lost::Closed),
                Ok(read_bytes) => done += read_bytes,
            }
        }
        Ok(bytes)
    }
}
