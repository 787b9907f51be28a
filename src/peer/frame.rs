//! Defines the frames that nodes exchange. Integers are little-endian. The header is the same in all protocol versions.
//!
//! ```text
//!  0             4         6      8        12
//! | body length | version | kind | CRC-32 | body ...
//! ```
//!
//! The CRC (IEEE) covers the whole frame except the CRC field. The connecting node sends a `Hello` and receives a `Verdict`. It then sends
//! messages, each as zero or more `Piece` frames followed by one `Message` frame. A `Fields` frame may precede a message. The accepting
//! node periodically sends a `Receipt`.

use super::refusal::Refusal;
use corelog_io::checksum_frame::checksum;

pub const PROTOCOL_VERSION: u16 = 2;
pub const HEADER_BYTES: usize = 12;

/// A message longer than this, such as a metadata snapshot, is sent in pieces of this size.
pub const PIECE_BYTES: usize = 64 * 1024;

/// The largest body of a `Hello` frame or of the `Verdict` frame that answers it. A larger body is rejected.
const GREETING_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    Hello = 1,
    Verdict = 2,
    Piece = 3,
    Message = 4,
    Receipt = 5,
    /// The tagged fields of the next message.
    Fields = 6,
}

impl FrameKind {
    fn body_bytes_max(self) -> usize {
        match self {
            Self::Hello | Self::Verdict => GREETING_BYTES_MAX,
            Self::Piece | Self::Message | Self::Fields => PIECE_BYTES,
            Self::Receipt => 0,
        }
    }
}

/// A frame header whose version, kind and length have been validated.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    bytes: [u8; HEADER_BYTES],
    kind: FrameKind,
    body_bytes: usize,
}

impl Header {
    pub fn parse(bytes: [u8; HEADER_BYTES], expected: &[FrameKind]) -> Result<Self, Refusal> {
        let length = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
        let found = u16::from_le_bytes([bytes[4], bytes[5]]);
        let number = u16::from_le_bytes([bytes[6], bytes[7]]);
        if found != PROTOCOL_VERSION {
            return Err(Refusal::Version {
                found,
                spoken: PROTOCOL_VERSION,
            });
        }
        let kind = *expected
            .iter()
            .find(|it| **it as u16 == number)
            .ok_or(Refusal::Kind(number))?;
        if length as usize > kind.body_bytes_max() {
            return Err(Refusal::Size(length.into()));
        }
        Ok(Self {
            bytes,
            kind,
            body_bytes: length as usize,
        })
    }

    pub fn kind(&self) -> FrameKind {
        self.kind
    }

    pub fn body_bytes(&self) -> usize {
        self.body_bytes
    }

    pub fn check(&self, body: &[u8]) -> Result<(), Refusal> {
        (header_of(self.kind, body) == self.bytes)
            .then_some(())
            .ok_or(Refusal::Checksum)
    }
}

/// Builds the frame header for `body`.
pub fn header_of(kind: FrameKind, body: &[u8]) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&(body.len() as u32).to_le_bytes());
    header[4..6].copy_from_slice(&PROTOCOL_VERSION.to_le_bytes());
    header[6..8].copy_from_slice(&(kind as u16).to_le_bytes());
    let crc = checksum(&[&header[..8], body]);
    header[8..].copy_from_slice(&crc.to_le_bytes());
    header
}
