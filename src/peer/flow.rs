//! Sends and receives messages and batches on an open connection between two shards. The batches are not copied in memory.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::IoSlice;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future;

use super::frame::{FrameKind, HEADER_BYTES, Header, header_of};
use super::stream::{SILENCE_MAX, StreamEnd};
use super::tagged_fields::TaggedFields;
use corelog_base::metrics::{Counter, ShardMetrics};
use corelog_io::chunk::OpenChunk;
use corelog_io::executor;
use corelog_io::net::{Reader, Writer};

/// Each end of the connection sends a message at least this often, so that the other end can detect a dead connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

/// The size of the read-ahead buffer, which lets one system call read a whole small message with its batches. One of many shards gets a few KiB
/// of each request with keys.
const READ_AHEAD_BYTES: usize = 8 * 1024;

pub struct Flow {
    inflow: Inflow,
    outflow: Outflow,
}

pub struct Inflow {
    reader: Reader,
    ahead: Box<[u8; READ_AHEAD_BYTES]>,
    unread: Range<usize>,
    /// The time since bytes last arrived. It advances once per heartbeat, so a paused process does not mistake its pause for a silent peer.
    silence: Rc<Cell<Duration>>,
    metrics: ShardMetrics,
}

pub struct Outflow {
    writer: Writer,
    metrics: ShardMetrics,
}

/// The result of a connection's receiving or sending half, which ends only when the connection ends.
pub type UntilEnd = Result<Infallible, StreamEnd>;

impl Flow {
    pub(super) fn new(reader: Reader, writer: Writer, metrics: &ShardMetrics) -> Self {
        Self {
            inflow: Inflow {
                reader,
                ahead: Box::new([0; READ_AHEAD_BYTES]),
                unread: 0..0,
                silence: Rc::default(),
                metrics: metrics.clone(),
            },
            outflow: Outflow {
                writer,
                metrics: metrics.clone(),
            },
        }
    }

    /// The two ends of one connection.
    #[cfg(any(test, feature = "testing"))]
    pub async fn example(metrics: &ShardMetrics) -> (Outflow, Inflow) {
        use corelog_io::net::{Connection, bind};
        let listener = bind(([127, 0, 0, 1], 0).into(), 1)
            .unwrap()
            .remove(0)
            .open();
        let near = Connection::connect(listener.local_addr()).await.unwrap();
        let far = listener.accept().await.unwrap().into_connection();
        let [near, far] = [near, far].map(|it| {
            let (reader, writer) = it.split();
            Self::new(reader, writer, metrics)
        });
        (near.outflow, far.inflow)
    }

    /// Runs both halves, each as a task, until one ends or nothing has arrived for `SILENCE_MAX`. `request_heartbeat` is called periodically,
    /// and must make `send` send a message.
    pub async fn run<R, S>(
        self,
        receive: impl FnOnce(Inflow) -> R,
        send: impl FnOnce(Outflow) -> S,
        request_heartbeat: impl Fn(),
    ) -> StreamEnd
    where
        R: Future<Output = UntilEnd> + 'static,
        S: Future<Output = UntilEnd> + 'static,
    {
        let silence = self.inflow.silence.clone();
        let halves = future::or(
            executor::spawn_local(receive(self.inflow)),
            executor::spawn_local(send(self.outflow)),
        );
        let watch = async {
            while silence.replace(silence.get() + HEARTBEAT_INTERVAL) < SILENCE_MAX {
                executor::next_period(HEARTBEAT_INTERVAL).await;
                request_heartbeat();
            }
            Err(StreamEnd::Closed)
        };
        let Err(end) = future::or(halves, watch).await;
        end
    }
}

impl Inflow {
    /// Returns the body of the next message after verifying its checksum. Skips its tagged fields.
    pub async fn message(&mut self) -> Result<Vec<u8>, StreamEnd> {
        Ok(self.message_with_fields().await?.0)
    }

    pub async fn message_with_fields(&mut self) -> Result<(Vec<u8>, TaggedFields), StreamEnd> {
        let (kind, body) = self.frame(&[FrameKind::Message, FrameKind::Fields]).await?;
        if kind == FrameKind::Message {
            return Ok((body, TaggedFields::default()));
        }
        let fields = TaggedFields::decode(body)?;
        Ok((self.frame(&[FrameKind::Message]).await?.1, fields))
    }

    async fn frame(&mut self, expected: &[FrameKind]) -> Result<(FrameKind, Vec<u8>), StreamEnd> {
        let mut header = [0; HEADER_BYTES];
        self.fill(&mut header).await?;
        let header = Header::parse(header, expected)?;
        let mut body = vec![0; header.body_bytes()];
        self.fill(&mut body).await?;
        header.check(&body)?;
        Ok((header.kind(), body))
    }

    pub async fn fill(&mut self, mut out: &mut [u8]) -> Result<(), StreamEnd> {
        while !out.is_empty() {
            let ahead = self.take_ahead(out.len());
            let mut filled_bytes = ahead.len();
            out[..filled_bytes].copy_from_slice(ahead);
            if filled_bytes == 0 && out.len() >= READ_AHEAD_BYTES {
                filled_bytes = self.reader.read(out).await.unwrap_or(0);
                self.on_received(filled_bytes)?;
            } else if filled_bytes == 0 {
                self.unread = 0..self.reader.read(&mut self.ahead[..]).await.unwrap_or(0);
                self.on_received(self.unread.len())?;
            }
            out = &mut out[filled_bytes..];
        }
        Ok(())
    }

    /// Receives `size_bytes` from the socket directly into `chunk`, an aligned buffer for batches.
    pub async fn fill_chunk(
        &mut self,
        chunk: &mut OpenChunk,
        size_bytes: usize,
    ) -> Result<(), StreamEnd> {
        let end_bytes = chunk.len() + size_bytes;
        chunk.append(self.take_ahead(size_bytes));
        while chunk.len() < end_bytes {
            let received_bytes = chunk
                .receive(&mut self.reader, end_bytes - chunk.len())
                .await
                .unwrap_or(0);
            self.on_received(received_bytes)?;
            self.metrics
                .count(Counter::ReplicationInPlaceBytes, received_bytes as u64);
        }
        Ok(())
    }

    fn take_ahead(&mut self, most_bytes: usize) -> &[u8] {
        let start = self.unread.start;
        self.unread.start += most_bytes.min(self.unread.len());
        &self.ahead[start..self.unread.start]
    }

    fn on_received(&self, bytes: usize) -> Result<(), StreamEnd> {
        self.silence.take();
        self.metrics
            .count(Counter::ReplicationReceivedBytes, bytes as u64);
        (bytes > 0).then_some(()).ok_or(StreamEnd::Closed)
    }
}

impl Outflow {
    /// Sends a frame with `message`, followed by `batches`, which are not copied in user space. Completes when the kernel has accepted all bytes.
    pub async fn send(&mut self, message: &[u8], batches: &[Bytes]) -> Result<(), StreamEnd> {
        self.send_with_fields(message, &TaggedFields::default(), batches)
            .await
    }

    pub async fn send_with_fields(
        &mut self,
        message: &[u8],
        fields: &TaggedFields,
        batches: &[Bytes],
    ) -> Result<(), StreamEnd> {
        let (header, fields) = (header_of(FrameKind::Message, message), fields.as_bytes());
        let fields_header = (!fields.is_empty()).then(|| header_of(FrameKind::Fields, fields));
        let parts = fields_header
            .iter()
            .flat_map(|header| [&header[..], fields])
            .chain([&header[..], message])
            .chain(batches.iter().map(|it| &it[..]));
        let mut parts: Vec<_> = parts.map(IoSlice::new).collect();
        self.metrics.count(
            Counter::ReplicationSentBytes,
            parts.iter().map(|it| it.len() as u64).sum(),
        );
        self.writer
            .write_all(&mut parts, || {})
            .await
            .map_err(|_| StreamEnd::Closed)
    }
}
