//! Finds how much of a payload file a compressed batch may hold.
//!
//! The parts of a real file compress differently. Kafka's Java producer splits a batch that turns
//! out too large. This producer cannot, so it sizes all batches for the worst part.

use super::batch::BATCH_HEADER_BYTES;
use super::size_estimate::plain_batch_bytes_max;
use crate::kafka::compression::Compression;
use crate::kafka::compressor::Compressor;
use crate::load::keys::KEY_BYTES;
use crate::load::payload::PayloadFile;
use crate::load::record::{SEQUENCE_AT, STAMP_BYTES};

/// The file is compressed in pieces of one `batch.size`, within these limits. A piece is smaller
/// than a batch and so compresses worse, which leaves a margin.
const PIECE_BYTES_MIN: usize = 1 << 10;
const PIECE_BYTES_MAX: usize = 64 << 10;

/// The batches that producers will build from a file.
pub struct FileBatches {
    pub batch_bytes: usize,
    pub codec: Compression,
    pub mean_message_bytes: f64,
    pub has_mixed_sizes: bool,
    pub has_keys: bool,
}

/// A piece of the file.
#[derive(Clone, Copy)]
struct Piece {
    plain_bytes: f64,
    compressed_bytes: f64,
}

impl FileBatches {
    /// Whether a compressed batch repeats the file's records. That is so only for a file with one
    /// message, which is the payload of every record in the OpenMessaging Benchmark.
    pub fn repeat_file(&self, file_bytes: usize) -> bool {
        !self.has_mixed_sizes && (file_bytes as f64) < 2.0 * self.mean_message_bytes
    }

    /// Limits the size of the file's batches before compression. It compresses the file once.
    pub fn fit(&self, file: &mut PayloadFile) {
        if self.codec == Compression::None {
            return;
        }
        let most = plain_batch_bytes_max(self.batch_bytes, self.codec);
        let room_bytes = self.batch_bytes.saturating_sub(BATCH_HEADER_BYTES);
        let fitting = least_fitting_bytes(&self.pieces(file), room_bytes as f64) as usize;
        let mut plain_bytes = fitting.clamp(self.batch_bytes, most);
        if !self.repeat_file(file.bytes().len()) {
            // A codec would remove the repeated records.
            plain_bytes = plain_bytes.min(file.bytes().len());
        }
        file.limit_batches(plain_bytes);
    }

    fn pieces(&self, file: &PayloadFile) -> Vec<Piece> {
        let reader = if self.has_mixed_sizes {
            file.stream()
        } else {
            file.records()
        };
        // A record's sequence, time, checksum and key may not compress.
        let patched_bytes = STAMP_BYTES - SEQUENCE_AT + usize::from(self.has_keys) * KEY_BYTES;
        let patched_share = patched_bytes as f64 / self.mean_message_bytes;
        let (mut compressor, mut compressed) = (Compressor::new(self.codec), Vec::new());
        let measured = |plain: Vec<u8>| {
            compressed.clear();
            compressor
                .compress(&plain, &mut compressed)
                .expect("compressing into memory does not fail");
            let plain_bytes = plain.len() as f64;
            Piece {
                plain_bytes,
                compressed_bytes: compressed.len() as f64 + patched_share * plain_bytes,
            }
        };
        let piece_bytes = self.batch_bytes.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        reader.pieces(piece_bytes).map(measured).collect()
    }
}

/// The bytes before compression that fit into `room_bytes`, whichever piece a batch starts with.
fn least_fitting_bytes(pieces: &[Piece], room_bytes: f64) -> f64 {
    let (mut end, mut plain_bytes, mut used_bytes) = (0, 0.0, 0.0);
    let mut least = f64::INFINITY;
    for (start, first) in pieces.iter().enumerate() {
        while end <= start || used_bytes <= room_bytes {
            let piece = pieces[end % pieces.len()];
            plain_bytes += piece.plain_bytes;
            used_bytes += piece.compressed_bytes;
            end += 1;
        }
        let last = pieces[(end - 1) % pieces.len()];
        let excess_share = (used_bytes - room_bytes) / last.compressed_bytes;
        least = least.min(plain_bytes - excess_share * last.plain_bytes);
        plain_bytes -= first.plain_bytes;
        used_bytes -= first.compressed_bytes;
    }
    least
}
