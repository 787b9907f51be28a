//! Reuses one zstd decoder and encoder context per thread. Creating a context runs `cpuid`, which traps in a virtual machine and costs more
//! than processing a small batch.

use std::cell::Cell;
use std::io;

use zstd::stream::raw::{
    CParameter, DParameter, Decoder, Encoder, InBuffer, Operation, OutBuffer, WriteBuf,
};
use zstd::stream::zio::Writer;

/// The largest accepted zstd window, as a power of two: 128 MiB, the default limit of every client's decoder. A batch with a larger window
/// gets CORRUPT_MESSAGE, because no consumer could read it.
const WINDOW_LOG_MAX: u32 = 27;

/// A zstd context is kept for reuse only after a frame with at most this much uncompressed content. This bounds the memory of an idle
/// context, because only the part of its buffer that a frame has touched is resident.
const REUSED_CONTENT_BYTES_MAX: usize = 1024 * 1024;

/// The highest compression level at which an encoder is reused. Higher levels have tables of several MiB, and are so slow that the cost of
/// a new context does not matter.
const REUSED_LEVEL_MAX: i32 = 3;

thread_local! {
    static IDLE_ENCODER: Cell<Option<Encoder<'static>>> = const { Cell::new(None) };
    static IDLE: Cell<Option<Context>> = const { Cell::new(None) };
}

struct Context {
    decoder: Decoder<'static>,
    /// The largest window size of any frame that this context has decoded.
    window_bytes: usize,
}

/// Decodes one zstd frame. When a small frame is complete, its context is kept for this thread's next frame.
pub(super) struct FrameDecoder {
    context: Option<Context>,
    content_bytes: usize,
    declared_bytes: Option<u64>,
}

impl FrameDecoder {
    /// Creates a decoder for a frame whose header declares the window size `window_bytes` and, optionally, the content size `declared_bytes`.
    pub fn new(window_bytes: usize, declared_bytes: Option<u64>) -> io::Result<Self> {
        let is_within_window = declared_bytes.is_some_and(|bytes| bytes <= window_bytes as u64);
        // Reuse the idle context only if its buffer is no larger than this frame needs, or if the whole content fits in the window. zstd checks a
        // back-reference against its buffer, not against the frame's window, so a larger buffer would accept frames that consumers reject.
        let fits = |idle: &Context| is_within_window || idle.window_bytes <= window_bytes;
        let mut context = match IDLE.take().filter(fits) {
            Some(idle) => idle,
            None => Context {
                decoder: Decoder::new()?,
                window_bytes,
            },
        };
        context.window_bytes = context.window_bytes.max(window_bytes);
        context.decoder.reinit()?;
        context
            .decoder
            .set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))?;
        Ok(Self {
            context: Some(context),
            content_bytes: 0,
            declared_bytes,
        })
    }
}

impl Operation for FrameDecoder {
    fn run<C: WriteBuf + ?Sized>(
        &mut self,
        input: &mut InBuffer<'_>,
        output: &mut OutBuffer<'_, C>,
    ) -> io::Result<usize> {
        let Some(context) = &mut self.context else {
            return Ok(0);
        };
        let before_bytes = output.pos();
        let wanted_bytes = context.decoder.run(input, output)?;
        self.content_bytes += output.pos() - before_bytes;
        // Reject content beyond the declared size here. If the frame's last block is empty, zstd itself notices the excess only when its buffer
        // overflows.
        if self
            .declared_bytes
            .is_some_and(|bytes| self.content_bytes as u64 > bytes)
        {
            return Err(io::Error::other(
                "a frame has more content than it declares",
            ));
        }
        if wanted_bytes == 0 && self.content_bytes <= REUSED_CONTENT_BYTES_MAX {
            IDLE.set(self.context.take());
        }
        Ok(wanted_bytes)
    }

    fn finish<C: WriteBuf + ?Sized>(
        &mut self,
        output: &mut OutBuffer<'_, C>,
        is_complete: bool,
    ) -> io::Result<usize> {
        let context = self.context.as_mut();
        context.map_or(Ok(0), |context| context.decoder.finish(output, is_complete))
    }
}

/// Encodes one zstd frame. After a small frame of known size, the encoder's context is kept for this thread's next frame.
pub(super) struct FrameEncoder {
    pub stream: Writer<Vec<u8>, Encoder<'static>>,
    is_reusable: bool,
}

impl FrameEncoder {
    pub fn new(out: Vec<u8>, level: i32) -> io::Result<Self> {
        Ok(Self {
            stream: Writer::new(out, Encoder::new(level)?),
            is_reusable: false,
        })
    }

    /// Creates an encoder with bounded memory for exactly `content_bytes` of input. zstd shrinks its tables to fit the window only if it knows
    /// the input size in advance.
    pub fn bounded(
        out: Vec<u8>,
        level: i32,
        window_log: u32,
        content_bytes: usize,
    ) -> io::Result<Self> {
        let is_reusable = level <= REUSED_LEVEL_MAX && content_bytes <= REUSED_CONTENT_BYTES_MAX;
        let idle = is_reusable.then(|| IDLE_ENCODER.take()).flatten();
        let mut encoder = idle.map_or_else(|| Encoder::new(level), Ok)?;
        encoder.reinit()?;
        encoder.set_parameter(CParameter::CompressionLevel(level))?;
        encoder.set_parameter(CParameter::WindowLog(window_log))?;
        encoder.set_pledged_src_size(Some(content_bytes as u64))?;
        Ok(Self {
            stream: Writer::new(out, encoder),
            is_reusable,
        })
    }

    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.stream.finish()?;
        let (out, encoder) = self.stream.into_inner();
        if self.is_reusable {
            IDLE_ENCODER.set(Some(encoder));
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;
    use crate::record::members::{Member, ZstdFrame};

    fn streamed(content: &[u8]) -> Vec<u8> {
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        for block in content.chunks(1_000) {
            encoder.write_all(block).unwrap();
            encoder.flush().unwrap();
        }
        encoder.finish().unwrap()
    }

    fn decode(frame: &[u8]) -> io::Result<Vec<u8>> {
        let (mut decoder, mut content) = (ZstdFrame::open(frame)?, Vec::new());
        decoder.read_to_end(&mut content).map(|_| content)
    }

    #[test]
    fn a_context_is_reused_only_after_a_small_complete_frame() {
        let (small, large) = (
            streamed(b"abc"),
            streamed(&vec![7; REUSED_CONTENT_BYTES_MAX + 1]),
        );
        for (frame, is_valid, is_kept) in [
            (&small[..], true, true),
            (&small[..small.len() - 1], false, false),
            (&large[..], true, false),
        ] {
            assert_eq!(decode(&small).unwrap(), b"abc");
            assert_eq!(decode(frame).is_ok(), is_valid);
            assert_eq!(IDLE.take().is_some(), is_kept);
        }
    }

    #[test]
    fn content_beyond_the_declared_size_is_refused_whatever_was_decoded_before() {
        let valid = streamed(&vec![7; 300_000]);
        // Two forms of a zstd frame header with a 4-byte content size: single-segment, and with the window size of the frame `valid`.
        for descriptors in [&[0xa0][..], &[0x80, valid[5]]] {
            let declaring =
                |bytes: u32| [&valid[..4], descriptors, &bytes.to_le_bytes(), &valid[6..]].concat();
            decode(&valid).unwrap();
            decode(&declaring(300_000)).unwrap();
            assert!(decode(&declaring(200_000)).is_err());
        }
    }

    #[test]
    fn a_match_beyond_the_window_is_refused_whatever_was_decoded_before() {
        let unique: Vec<u8> = (0..5_000_u32)
            .flat_map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes())
            .collect();
        let valid = streamed(&unique.repeat(2));
        let mut narrowed = valid.clone();
        // Make the frame header declare a window of only 1 KiB.
        narrowed[5] = 0;
        assert!(decode(&narrowed).is_err());
        assert_eq!(decode(&valid).unwrap(), unique.repeat(2));
        assert!(decode(&narrowed).is_err());
    }

    #[test]
    fn a_reused_encoder_writes_the_frame_of_a_new_one() {
        let encode = |level, content: &[u8]| {
            let mut encoder =
                super::FrameEncoder::bounded(Vec::new(), level, 20, content.len()).unwrap();
            std::io::Write::write_all(&mut encoder.stream, content).unwrap();
            encoder.finish().unwrap()
        };
        let text = b"the same words, again and again; ".repeat(500);
        let first = encode(3, &text);
        encode(-5, &text[..100]);
        assert_eq!(encode(3, &text), first);
        assert_eq!(zstd::decode_all(&first[..]).unwrap(), text);
        assert!(super::IDLE_ENCODER.take().is_some());
    }
}
