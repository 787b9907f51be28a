//! The payload in a record's value. It follows the stamp, a 32-byte header that identifies the record to the audit.

mod file;
mod walk;

use std::fmt;
use std::io;
use std::path::PathBuf;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::load::record::STAMP_BYTES;
use crate::load::text::Text;

pub use self::file::{FILE_BYTES_MAX, FileReader, PayloadFile};

#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// Incompressible random bytes, followed by compressible zeros.
    Random {
        random_bytes_ratio: f64,
        /// How many different payloads there are.
        pool_size: u32,
    },
    /// Slices of this file.
    File(PathBuf),
    /// Text like JSON, whose batches compress by this ratio.
    Text { compression_ratio: f64 },
}

impl Payload {
    pub const RANDOM_BYTES_RATIO_DEFAULT: f64 = 0.5;
    pub const COMPRESSION_RATIO_DEFAULT: f64 = 2.0;
    pub const POOL_SIZE_DEFAULT: u32 = 1000;
}

impl Default for Payload {
    fn default() -> Self {
        Self::Random {
            random_bytes_ratio: Self::RANDOM_BYTES_RATIO_DEFAULT,
            pool_size: Self::POOL_SIZE_DEFAULT,
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Random {
                random_bytes_ratio,
                pool_size,
            } => write!(
                f,
                "{random_bytes_ratio} random, the rest zero, {pool_size} different"
            ),
            Self::Text { compression_ratio } => {
                write!(f, "text with compression ratio {compression_ratio}")
            }
            Self::File(path) => write!(f, "from {}", path.display()),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum PayloadError {
    #[error("payload file {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error(
        "payload file {path} has {got} bytes, fewer than a message of {message_bytes} bytes; use a \
         larger file or a smaller --message-size"
    )]
    TooSmall {
        path: PathBuf,
        got: usize,
        message_bytes: usize,
    },
    #[error(
        "payload file {path} has {got} bytes, but the limit is 1 GiB ({FILE_BYTES_MAX} bytes), \
         because the load generator holds the file in memory; use a sample of it"
    )]
    TooLarge { path: PathBuf, got: u64 },
    #[error("payload file {path} is not a regular file")]
    NotRegular { path: PathBuf },
}

/// Payloads ready to be put into batches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PayloadPool {
    Random {
        random_bytes_ratio: f64,
        pool_size: u32,
    },
    File(PayloadFile),
    Text(Text),
}

impl PayloadPool {
    /// `tuned` finds the text that has a compression ratio.
    pub fn open(
        payload: &Payload,
        message_bytes: usize,
        tuned: &dyn Fn(f64) -> Text,
    ) -> Result<Self, PayloadError> {
        Ok(match payload {
            Payload::Random {
                random_bytes_ratio,
                pool_size,
            } => Self::Random {
                random_bytes_ratio: *random_bytes_ratio,
                pool_size: (*pool_size).max(1),
            },
            Payload::Text { compression_ratio } => Self::Text(tuned(*compression_ratio)),
            Payload::File(path) => Self::File(PayloadFile::read(path, message_bytes)?),
        })
    }

    /// Returns between 1 and `count_max` fillers. A filler is the part of a record's value after
    /// the stamp (its 32-byte audit header). A batch with more records than there are fillers
    /// reuses them. A file gives only its first filler, which the producer replaces when it sends a
    /// batch.
    pub fn fillers(&self, message_bytes: usize, count_max: usize, seed: u64) -> Vec<Vec<u8>> {
        let filler_bytes = message_bytes - STAMP_BYTES;
        match self {
            Self::Random {
                random_bytes_ratio,
                pool_size,
            } => {
                let mut random = SmallRng::seed_from_u64(seed);
                let random_bytes = (filler_bytes as f64 * random_bytes_ratio) as usize;
                let filler = |_| {
                    let mut filler = vec![0; filler_bytes];
                    random.fill_bytes(&mut filler[..random_bytes]);
                    filler
                };
                (0..count_max.min(*pool_size as usize))
                    .map(filler)
                    .collect()
            }
            Self::Text(text) => {
                let bytes = text.generate(count_max * filler_bytes, seed);
                (0..count_max)
                    .map(|index| bytes[index * filler_bytes..][..filler_bytes].to_vec())
                    .collect()
            }
            Self::File(file) => vec![file.filler(0).to_vec()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_random_share_of_each_payload_is_as_asked_and_all_differ() {
        for (random_bytes_ratio, zeros) in [(0.0, 200), (0.25, 150), (1.0, 0)] {
            let pool = PayloadPool::Random {
                random_bytes_ratio,
                pool_size: 5,
            };
            let fillers = pool.fillers(200 + STAMP_BYTES, 100, 1);
            assert_eq!(fillers.len(), 5);
            for filler in &fillers {
                assert!(filler[200 - zeros..].iter().all(|byte| *byte == 0));
                assert_eq!(filler.len(), 200);
            }
            assert_eq!(fillers[0] != fillers[1], random_bytes_ratio > 0.0);
        }
    }
}
