//! A broker for tests. It supports ApiVersions and Produce on a real socket, and the test decides how it reacts to each request.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::error::ErrorCode;

/// How the broker handles a Produce request.
pub enum Reaction {
    Append,
    /// Appends a batch only if it has the next expected sequence number, or has a higher producer epoch and sequence number 0.
    AppendInSequence,
    AppendAfter(Duration),
    Refuse(i16),
    /// Closes the connection without a response. `append` decides whether the batches are appended first.
    HangUp {
        append: bool,
    },
}

/// The record batches that one Produce request appended to one partition.
pub struct Appended {
    pub partition: i32,
    pub base_offset: i64,
    pub records: Bytes,
}

pub struct FakeBroker {
    pub address: String,
    pub appended: Receiver<Appended>,
}

impl FakeBroker {
    /// Calls `react` with the number of each Produce request, counted from 0 over all connections. Serves one connection at a time.
    pub fn start(react: impl FnMut(usize) -> Reaction + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound").to_string();
        let (append, appended) = channel();
        let mut server = Server {
            react: Box::new(react),
            append,
            request_count: 0,
            next_offsets: HashMap::new(),
            next_sequences: HashMap::new(),
        };
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A client's disconnect must not stop the broker.
                let _ = server.serve(stream);
            }
        });
        Self { address, appended }
    }
}

struct Server {
    react: Box<dyn FnMut(usize) -> Reaction + Send>,
    append: Sender<Appended>,
    request_count: usize,
    next_offsets: HashMap<i32, i64>,
    /// The producer epoch and the next expected sequence number, by partition.
    next_sequences: HashMap<i32, (i16, i32)>,
}

impl Server {
    fn serve(&mut self, mut stream: TcpStream) -> std::io::Result<()> {
        loop {
            let mut size = [0; 4];
            stream.read_exact(&mut size)?;
            let mut frame = vec![0; u32::from_be_bytes(size) as usize];
            stream.read_exact(&mut frame)?;
            let mut frame = Bytes::from(frame);
            let header = RequestHeader::decode(&mut frame, 1).expect("a request header");
            let version = header.request_api_version;
            let mut answer = BytesMut::new();
            ResponseHeader::default()
                .with_correlation_id(header.correlation_id)
                .encode(&mut answer, 0)
                .expect("it encodes");
            if header.request_api_key == ApiKey::ApiVersions as i16 {
                let produce = ApiVersion::default()
                    .with_api_key(ApiKey::Produce as i16)
                    .with_min_version(0)
                    .with_max_version(8);
                ApiVersionsResponse::default()
                    .with_api_keys(vec![produce])
                    .encode(&mut answer, version)
                    .expect("it encodes");
            } else {
                let request =
                    ProduceRequest::decode(&mut frame, version).expect("a Produce request");
                let is_answered = request.acks != 0;
                let Some(response) = self.produce(request) else {
                    return Ok(());
                };
                if !is_answered {
                    continue;
                }
                response.encode(&mut answer, version).expect("it encodes");
            }
            stream.write_all(&(answer.len() as u32).to_be_bytes())?;
            stream.write_all(&answer)?;
        }
    }

    fn takes_sequence(&mut self, partition: i32, batch: &[u8]) -> bool {
        let mut fields = &batch[51..];
        let (epoch, sequence, count) = (fields.get_i16(), fields.get_i32(), fields.get_i32());
        let next = self.next_sequences.entry(partition).or_default();
        let is_next = (epoch, sequence) == *next || (epoch > next.0 && sequence == 0);
        if is_next {
            *next = (epoch, sequence + count);
        }
        is_next
    }

    /// Handles a Produce request as the test's `Reaction` says. Returns None if the connection must be closed without a response.
    fn produce(&mut self, request: ProduceRequest) -> Option<ProduceResponse> {
        let reaction = (self.react)(self.request_count);
        self.request_count += 1;
        if let Reaction::AppendAfter(delay) = reaction {
            thread::sleep(delay);
        }
        let appends = matches!(
            reaction,
            Reaction::Append | Reaction::AppendAfter(_) | Reaction::HangUp { append: true }
        );
        let error_code = if let Reaction::Refuse(code) = reaction {
            code
        } else {
            0
        };
        let topic = &request.topic_data[0];
        let mut answers = Vec::new();
        for part in &topic.partition_data {
            let records = part.records.clone().expect("records");
            let mut base_offset = -1;
            let (appends, error_code) = match reaction {
                Reaction::AppendInSequence if self.takes_sequence(part.index, &records) => {
                    (true, 0)
                }
                Reaction::AppendInSequence => (false, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER.0),
                _ => (appends, error_code),
            };
            if appends {
                let next = self.next_offsets.entry(part.index).or_default();
                base_offset = *next;
                *next += i64::from(u32::from_be_bytes(
                    records[57..61].try_into().expect("four bytes"),
                ));
                let _ = self.append.send(Appended {
                    partition: part.index,
                    base_offset,
                    records,
                });
            }
            let answer = PartitionProduceResponse::default()
                .with_index(part.index)
                .with_error_code(error_code);
            answers.push(answer.with_base_offset(base_offset));
        }
        let topic = TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_partition_responses(answers);
        let hangs_up = matches!(reaction, Reaction::HangUp { .. });
        (!hangs_up).then(|| ProduceResponse::default().with_responses(vec![topic]))
    }
}
