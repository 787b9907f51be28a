//! The messages between a broker and its worker process, sent over a socket pair. Both are the same executable, so there are no versions.
//!
//! ```text
//! broker: length, u32 | Request as JSON
//! worker: RECEIVED    | length, u32 | Result as JSON
//! ```

use std::io::{self, Read, Write};

use serde::{Deserialize, Serialize};

use crate::limits::Limit;
use crate::model::{Direction, Normalization, Policy, Schema};

/// The worker sends this byte once it has read a request. So the broker can tell a worker that died of this request from one that was already dead.
pub(super) const RECEIVED: u8 = 1;

pub(super) const FRAME_BYTES: Limit = Limit::new(
    32_000_000,
    "bytes in a message to or from the worker process",
);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Identify {
        schema: Schema,
        normalization: Normalization,
    },
    Compare {
        new: Schema,
        old: Schema,
        direction: Direction,
        policy: Policy,
    },
    Serialize(Schema),
    IdentifyWithoutMapIndexes(Schema, Normalization),
    Inline(Schema),
    Decode {
        schema: Schema,
        bodies: Vec<Body>,
    },
}

/// A record's key or value, without its schema id or GUID.
#[derive(Debug, Serialize, Deserialize)]
pub struct Body {
    pub bytes: Vec<u8>,
    /// Longer JSON is truncated.
    pub json_bytes_max: usize,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decoded {
    pub json: String,
    pub is_truncated: bool,
}

pub(super) fn write_frame(socket: &mut impl Write, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    socket.write_all(&length.to_be_bytes())?;
    socket.write_all(frame)
}

pub(super) fn read_frame(socket: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    FRAME_BYTES.check(length).map_err(io::Error::other)?;
    let mut frame = vec![0; length];
    socket.read_exact(&mut frame)?;
    Ok(frame)
}
