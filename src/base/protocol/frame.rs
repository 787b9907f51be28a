//! Splits a connection's byte stream into frames.

/// The size of the length prefix with which every request and response starts. The length does not count the prefix itself.
pub const SIZE_PREFIX_BYTES: usize = 4;

/// The smallest valid request length. Every request starts with an API key, a version and a correlation id, which take 8 bytes.
const FRAME_BYTES_MIN: i32 = 8;

/// The state of the first frame in the received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The length prefix is incomplete.
    NoLength,
    /// An incomplete frame. Its full size is `size_bytes`, including the length prefix.
    Partial { size_bytes: usize },
    /// A whole frame of `size_bytes`, its length prefix included.
    Whole { size_bytes: usize },
}

/// The received bytes are not a valid Kafka frame. The connection must be closed, because the start of the next frame is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error(
        "a frame declares a length of {declared}; the smallest request has {FRAME_BYTES_MIN} bytes"
    )]
    TooSmall { declared: i32 },
    #[error("a frame declares {declared} bytes; socket.request.max.bytes is {frame_bytes_max}")]
    TooLarge {
        declared: i32,
        frame_bytes_max: usize,
    },
    #[error("the client speaks {0}, not the Kafka protocol")]
    Greeting(Greeting),
}

/// Other protocols that are often sent to a Kafka port by mistake, and that their first bytes identify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Greeting {
    Http,
    Tls,
    Ssh,
}

impl std::fmt::Display for Greeting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Http => "HTTP",
            Self::Tls => "TLS",
            Self::Ssh => "SSH",
        })
    }
}

impl Greeting {
    /// Recognizes another protocol by its first four bytes. Read as a Kafka length prefix, each of these exceeds the frame size limit, so this is
    /// called only for oversized frames.
    fn of(start: [u8; SIZE_PREFIX_BYTES]) -> Option<Self> {
        match &start {
            b"GET " | b"PUT " | b"POST" | b"HEAD" | b"OPTI" | b"DELE" | b"PATC" | b"TRAC"
            | b"CONN" | b"PRI " => Some(Self::Http),
            [0x16, 0x03, 0..=4, _] => Some(Self::Tls),
            b"SSH-" => Some(Self::Ssh),
            _ => None,
        }
    }
}

/// Inspects the first frame in `received`. The caller must not wait for a frame's body until this function has accepted its length.
pub fn next(received: &[u8], frame_bytes_max: usize) -> Result<Next, FrameError> {
    let Some(prefix) = received.first_chunk::<SIZE_PREFIX_BYTES>() else {
        return Ok(Next::NoLength);
    };
    let declared = i32::from_be_bytes(*prefix);
    if declared < FRAME_BYTES_MIN {
        return Err(FrameError::TooSmall { declared });
    }
    if declared as usize > frame_bytes_max {
        return Err(match Greeting::of(*prefix) {
            Some(greeting) => FrameError::Greeting(greeting),
            None => FrameError::TooLarge {
                declared,
                frame_bytes_max,
            },
        });
    }
    let size_bytes = SIZE_PREFIX_BYTES + declared as usize;
    Ok(if received.len() < size_bytes {
        Next::Partial { size_bytes }
    } else {
        Next::Whole { size_bytes }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 100 * 1024 * 1024;

    #[test]
    fn a_frame_is_complete_when_its_last_byte_arrives() {
        let mut bytes = vec![0, 0, 0, 10];
        bytes.extend([7; 10]);
        assert_eq!(next(&bytes[..3], MAX), Ok(Next::NoLength));
        assert_eq!(next(&bytes[..4], MAX), Ok(Next::Partial { size_bytes: 14 }));
        assert_eq!(
            next(&bytes[..13], MAX),
            Ok(Next::Partial { size_bytes: 14 })
        );
        assert_eq!(next(&bytes, MAX), Ok(Next::Whole { size_bytes: 14 }));
        bytes.push(0);
        assert_eq!(next(&bytes, MAX), Ok(Next::Whole { size_bytes: 14 }));
    }

    #[test]
    fn an_invalid_length_is_rejected_before_the_body_arrives() {
        assert_eq!(
            next(&[0xff; 4], MAX),
            Err(FrameError::TooSmall { declared: -1 })
        );
        assert_eq!(
            next(&[0, 0, 0, 7], MAX),
            Err(FrameError::TooSmall { declared: 7 })
        );
        assert_eq!(
            next(&[0, 0, 0, 8], MAX),
            Ok(Next::Partial { size_bytes: 12 })
        );
        let largest = (MAX as i32).to_be_bytes();
        assert_eq!(
            next(&largest, MAX),
            Ok(Next::Partial {
                size_bytes: MAX + 4
            })
        );
        let larger = (MAX as i32 + 1).to_be_bytes();
        let refused = FrameError::TooLarge {
            declared: MAX as i32 + 1,
            frame_bytes_max: MAX,
        };
        assert_eq!(next(&larger, MAX), Err(refused));
    }

    #[test]
    fn other_protocols_are_recognized_by_their_first_four_bytes() {
        for http in ["GET / HTTP/1.1", "POST /", "HEAD /", "PRI * HTTP/2.0"] {
            assert_eq!(
                next(http.as_bytes(), MAX),
                Err(FrameError::Greeting(Greeting::Http)),
                "{http}"
            );
        }
        assert_eq!(
            next(&[0x16, 3, 1, 2, 0, 1], MAX),
            Err(FrameError::Greeting(Greeting::Tls))
        );
        assert_eq!(
            next(b"SSH-2.0-OpenSSH_9.2", MAX),
            Err(FrameError::Greeting(Greeting::Ssh))
        );
    }
}
