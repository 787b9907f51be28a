//! Limits the decompressed size of a batch and the memory that decompression may use.

use crate::model::limits::DECOMPRESSED_BATCH_BYTES_MAX;

/// The limits for decompressing one batch. A decoder keeps its most recent output in memory, up to the window size that the compressed
/// stream declares. So a batch that decompresses to at most `window_bytes_max` is never rejected, however large a window it declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressionLimits {
    /// The limit on the decompressed size of all records in the batch.
    pub decompressed_bytes_max: usize,
    /// The limit on the output that a decoder keeps in memory. It also limits a record that is held in memory as a whole.
    pub window_bytes_max: usize,
}

impl DecompressionLimits {
    /// The most generous limits: a batch of the largest allowed size may be held entirely in memory. This suits tools, which read one
    /// batch at a time.
    pub const WIDEST: Self = Self::up_to(DECOMPRESSED_BATCH_BYTES_MAX);

    /// Limits both the decompressed size and the window to the same number of bytes.
    pub const fn up_to(decompressed_bytes_max: usize) -> Self {
        Self {
            decompressed_bytes_max,
            window_bytes_max: decompressed_bytes_max,
        }
    }

    /// Allows the largest decompressed size, but limits the decoder's window to `window_bytes_max`.
    pub fn holding(window_bytes_max: usize) -> Self {
        Self {
            window_bytes_max: window_bytes_max.min(DECOMPRESSED_BATCH_BYTES_MAX),
            ..Self::WIDEST
        }
    }

    /// Limits the decompressed size to `windows` times the window, for callers that keep the decompressed records in memory.
    pub fn kept_in(self, windows: usize) -> Self {
        let kept_bytes = self.window_bytes_max.saturating_mul(windows);
        Self {
            decompressed_bytes_max: self.decompressed_bytes_max.min(kept_bytes),
            ..self
        }
    }
}
