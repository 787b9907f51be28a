//! Reads and writes frames on a connection. Every wait has a timeout.

use std::io::IoSlice;
use std::time::Duration;

use super::frame::{FrameKind, HEADER_BYTES, Header, header_of};
use super::hello::{Hello, Verdict};
use super::refusal::Refusal;
use corelog_io::archive;
use corelog_io::executor::timeout;
use corelog_io::net::{Reader, Writer};

/// A connection is closed if opening it, or reading or writing one frame, takes longer than this.
/// That also limits the round trip between two nodes.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The reason why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum StreamEnd {
    #[error("the connection closed or timed out")]
    Closed,
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Reads the next frame, and no byte beyond it.
pub(super) async fn read_frame(
    reader: &mut Reader,
    expected: &[FrameKind],
) -> Result<(FrameKind, Vec<u8>), StreamEnd> {
    let read = async {
        let mut header = [0; HEADER_BYTES];
        fill(reader, &mut header).await?;
        let header = Header::parse(header, expected)?;
        let mut body = vec![0; header.body_bytes()];
        fill(reader, &mut body).await?;
        header.check(&body)?;
        Ok((header.kind(), body))
    };
    timeout(SILENCE_MAX, read)
        .await
        .unwrap_or(Err(StreamEnd::Closed))
}

/// Completes when the kernel has accepted the whole frame.
pub(super) async fn write_frame(
    writer: &mut Writer,
    kind: FrameKind,
    body: &[u8],
) -> Result<(), StreamEnd> {
    let header = header_of(kind, body);
    let mut parts = [IoSlice::new(&header), IoSlice::new(body)];
    match timeout(SILENCE_MAX, writer.write_all(&mut parts, || {})).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(StreamEnd::Closed),
    }
}

/// Sends the hello, the first frame of a connection, and returns the incarnation id of the accepting node.
pub(super) async fn greet(
    reader: &mut Reader,
    writer: &mut Writer,
    hello: &Hello,
) -> Result<u128, StreamEnd> {
    write_frame(writer, FrameKind::Hello, &hello.encode()).await?;
    let (_, body) = read_frame(reader, &[FrameKind::Verdict]).await?;
    let verdict: Verdict = archive::decode(&body).map_err(Refusal::body)?;
    Ok(verdict?)
}

pub(super) async fn write_verdict(writer: &mut Writer, verdict: Verdict) -> Result<(), StreamEnd> {
    write_frame(writer, FrameKind::Verdict, &archive::encode(&verdict)).await
}

async fn fill(reader: &mut Reader, mut rest: &mut [u8]) -> Result<(), StreamEnd> {
    while !rest.is_empty() {
        match reader.read(rest).await {
            Ok(0) | Err(_) => return Err(StreamEnd::Closed),
            Ok(read_bytes) => rest = &mut rest[read_bytes..],
        }
    }
    Ok(())
}
