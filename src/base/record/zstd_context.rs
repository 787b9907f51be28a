//! Reuses zstd's decompression context. Creating one runs `cpuid`, which traps in a virtual machine and costs more than a small batch.

use std::cell::Cell;
use std::io;

use zstd::stream::raw::{DParameter, Decoder, InBuffer, Operation, OutBuffer, WriteBuf};

/// 128 MiB, the default limit of every client's decoder. A larger window gets CORRUPT_MESSAGE, because no consumer could read it.
const WINDOW_LOG_MAX: u32 = 27;

/// A context is freed after a frame with more content. Only the used part of a window is resident, so this limits an idle context.
const REUSED_CONTENT_BYTES_MAX: usize = 1024 * 1024;

thread_local! {
    static IDLE: Cell<Option<Context>> = const { Cell::new(None) };
}

struct Context {
    decoder: Decoder<'static>,
    /// The largest window of its frames.
    window_bytes: usize,
}

/// Decodes one frame. When the frame is complete, its context becomes the thread's idle context.
pub(super) struct FrameDecoder {
    context: Option<Context>,
    content_bytes: usize,
}

impl FrameDecoder {
    /// `is_single_segment`: the window holds the frame's whole content.
    pub fn new(window_bytes: usize, is_single_segment: bool) -> io::Result<Self> {
        // zstd checks a match against its buffer, not against the window. A larger buffer would accept frames that consumers reject.
        let fits = |idle: &Context| is_single_segment || idle.window_bytes <= window_bytes;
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
    fn a_match_beyond_the_window_is_refused_whatever_was_decoded_before() {
        let unique: Vec<u8> = (0..5_000_u32)
            .flat_map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes())
            .collect();
        let valid = streamed(&unique.repeat(2));
        let mut narrowed = valid.clone();
        // The window descriptor for 1 KiB.
        narrowed[5] = 0;
        assert!(decode(&narrowed).is_err());
        assert_eq!(decode(&valid).unwrap(), unique.repeat(2));
        assert!(decode(&narrowed).is_err());
    }
}
