//! Decompressing any batch takes bounded memory, and bounded time per step.

use std::collections::HashMap;
use std::io::Write;

use corelog_base::model::TimestampMs;
use corelog_base::model::limits::{
    CHECK_STEP_BYTES, DECOMPRESS_BUFFER_BYTES, DECOMPRESS_READ_WORK_BYTES,
    DECOMPRESSED_BATCH_BYTES_MAX,
};
use corelog_base::record::decompressor::DecompressError;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{
    Codec, DecompressionLimits, InvalidBatch, RecordValidation, Validation, ValidationRules,
    validate,
};

use crate::compressed_batches::{
    CODECS, NOW, RECORD, RECORDS, RULES, batch_of, compressed, in_steps, record, refused, varint,
};

const BY_HEADER: ValidationRules = ValidationRules {
    records: RecordValidation::Header,
    ..RULES
};

#[test]
fn a_record_that_decompresses_beyond_the_limit_is_too_large() {
    // One record that alone exceeds the limit for a decompressed batch.
    let value = vec![0; DECOMPRESSED_BATCH_BYTES_MAX];
    let plain = record(&[&[0, 0, 0, 1], &varint(value.len()), &value, &[0]]);
    let too_large = InvalidBatch::DecompressedTooLarge {
        decompressed_bytes_max: DECOMPRESSED_BATCH_BYTES_MAX,
    };
    let bare_snappy = snap::raw::Encoder::new().compress_vec(&plain).unwrap();
    for (codec, bytes) in [
        (Codec::Snappy, bare_snappy),
        (Codec::Snappy, Codec::Snappy.compress(&plain).unwrap()),
        (Codec::Lz4, Codec::Lz4.compress(&plain).unwrap()),
        (Codec::Zstd, Codec::Zstd.compress(&plain).unwrap()),
    ] {
        let batch = batch_of(codec, 1, &bytes);
        assert_eq!(refused(&batch), too_large, "{codec:?}");
        assert!(validate(&batch, &BY_HEADER, NOW).is_ok());
    }
}

/// Only the filled part of the window takes memory, so a small batch needs little memory even at a high compression level.
#[test]
fn a_batch_that_needs_too_much_memory_to_decompress_is_refused_and_smaller_batches_pass() {
    let bounds = DecompressionLimits::holding(1 << 20);
    let check = |batch: &[u8]| {
        let mut validation = Validation::begin(batch, RULES, bounds, NOW)?;
        loop {
            if let Some(valid) = validation.step(usize::MAX)? {
                return Ok(valid);
            }
        }
    };
    let with_window = |plain: &[u8], log| {
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        encoder.window_log(log).unwrap();
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    };
    let bare_snappy = |plain: &[u8]| snap::raw::Encoder::new().compress_vec(plain).unwrap();
    let plain = |value_bytes: usize| {
        let value = vec![0; value_bytes];
        record(&[&[0, 0, 0, 1], &varint(value.len()), &value, &[0]])
    };
    let (small, large) = (plain(900_000), plain(1_200_000));
    let too_much = Err(InvalidBatch::WindowTooLarge {
        window_bytes_max: 1 << 20,
    });
    for (codec, bytes) in [
        (Codec::Zstd, with_window(&large, 21)),
        (Codec::Zstd, zstd::bulk::compress(&large, 3).unwrap()),
        (Codec::Snappy, bare_snappy(&large)),
    ] {
        assert_eq!(check(&batch_of(codec, 1, &bytes)), too_much, "{codec:?}");
    }
    for (codec, bytes) in [
        (Codec::Zstd, with_window(&small, 27)),
        (Codec::Zstd, with_window(&large, 20)),
        (Codec::Snappy, bare_snappy(&small)),
        (Codec::Snappy, Codec::Snappy.compress(&large).unwrap()),
        (Codec::Lz4, Codec::Lz4.compress(&large).unwrap()),
        (Codec::Gzip, Codec::Gzip.compress(&large).unwrap()),
    ] {
        let valid = check(&batch_of(codec, 1, &bytes));
        assert!(valid.is_ok(), "{codec:?}: {valid:?}");
    }
}

/// A decoder must keep the window in memory, so a 2 GiB window is refused before it is allocated.
#[test]
fn a_zstd_frame_that_asks_for_a_huge_window_is_corrupt() {
    let magic = [0x28, 0xb5, 0x2f, 0xfd];
    // No single segment, no content size, no checksum; then 1 << (10 + 21) for the window; an empty last block.
    let frame = [&magic[..], &[0, 21 << 3], &[1, 0, 0]].concat();
    let refused = refused(&batch_of(Codec::Zstd, 1, &frame));
    assert!(
        matches!(refused, InvalidBatch::Decompress(_)),
        "{refused:?}"
    );
}

#[test]
fn incremental_validation_does_bounded_work_per_step() {
    let mut builder = BatchBuilder::new();
    for n in 0..2_000u32 {
        let value: Vec<u8> = (0..250).flat_map(|at| (n ^ at).to_be_bytes()).collect();
        builder.push(TimestampMs(1_000), Some(b"key"), Some(&value), &[]);
    }
    let plain = builder.build();
    let decompressed_bytes = plain.len() - RECORDS;
    for codec in CODECS {
        let batch = compressed(codec, 2_000, &plain[RECORDS..]);
        let step_bytes = 50_000;
        let (valid, step_count) = in_steps(&batch, RULES, step_bytes);
        assert_eq!(valid, validate(&batch, &RULES, NOW));
        // A step ends at the first full buffer after `step_bytes`.
        let least_count = decompressed_bytes / (step_bytes + DECOMPRESS_BUFFER_BYTES);
        assert!(step_count >= least_count, "{codec:?}: {step_count} steps");
    }
    let (valid, step_count) = in_steps(&plain, RULES, 50_000);
    assert_eq!(valid, validate(&plain, &RULES, NOW));
    assert!(step_count >= plain.len() / 50_000, "{step_count} steps");
}

/// Returns an empty gzip member, zstd frame, or snappy or lz4 block.
fn empty_part(codec: Codec) -> Vec<u8> {
    match codec {
        Codec::Gzip | Codec::Zstd => codec.compress(&[]).unwrap(),
        // A length prefix, then an empty snappy block or an lz4 block with an empty literal.
        Codec::Snappy => vec![0, 0, 0, 1, 0],
        Codec::Lz4 => vec![1, 0, 0, 0, 0],
        Codec::None => unreachable!("it has no parts"),
    }
}

#[test]
fn a_batch_of_many_empty_parts_is_corrupt() {
    for codec in CODECS {
        let records = match codec {
            // Without a checksum of each block.
            Codec::Lz4 => {
                let encoder = lz4::EncoderBuilder::new()
                    .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                    .build(Vec::new());
                let mut encoder = encoder.unwrap();
                std::io::Write::write_all(&mut encoder, &RECORD).unwrap();
                encoder.finish().0
            }
            codec => codec.compress(&RECORD).unwrap(),
        };
        // Where the first part begins.
        let head_bytes = match codec {
            Codec::Snappy => 16,
            Codec::Lz4 => 7,
            _ => 0,
        };
        let (head, body) = records.split_at(head_bytes);
        let with_empty = |count| {
            let parts = empty_part(codec).repeat(count);
            batch_of(codec, 1, &[head, &parts, body].concat())
        };
        let few = validate(&with_empty(3), &RULES, NOW);
        assert!(few.is_ok(), "{codec:?}: {few:?}");
        let many = refused(&with_empty(50_000));
        assert!(
            matches!(
                many,
                InvalidBatch::Decompress(DecompressError::Corrupt { .. })
            ),
            "{codec:?}: {many:?}"
        );
    }
}

/// Builds one gzip member or zstd frame of uncompressed blocks, with `empty_count` empty blocks before each of `pieces`.
fn with_empty_blocks(codec: Codec, pieces: &[&[u8]], empty_count: usize) -> Vec<u8> {
    let (head, empty): (&[u8], &[u8]) = match codec {
        Codec::Gzip => (
            &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff],
            &[0, 0, 0, 0xff, 0xff],
        ),
        // A window of 8 KiB.
        _ => (&[0x28, 0xb5, 0x2f, 0xfd, 0, 3 << 3], &[0, 0, 0]),
    };
    let mut stream = head.to_vec();
    let mut crc = flate2::Crc::new();
    for piece in pieces {
        stream.extend(empty.repeat(empty_count));
        let size = piece.len() as u16;
        match codec {
            // RFC 1951, 3.2.4: final and type; the length, and its complement.
            Codec::Gzip => {
                stream.push(0);
                stream.extend(size.to_le_bytes());
                stream.extend((!size).to_le_bytes());
            }
            // RFC 8878, 3.1.1.2: final, type and size in 3 bytes.
            _ => stream.extend(&(u32::from(size) << 3).to_le_bytes()[..3]),
        }
        stream.extend(*piece);
        crc.update(piece);
    }
    match codec {
        Codec::Gzip => {
            stream.extend([1, 0, 0, 0xff, 0xff]);
            stream.extend(crc.sum().to_le_bytes());
            stream.extend(crc.amount().to_le_bytes());
        }
        _ => stream.extend([1, 0, 0]),
    }
    stream
}

fn assert_corrupt(codec: Codec, record_count: i32, stream: &[u8]) {
    let refused = refused(&batch_of(codec, record_count, stream));
    assert!(
        matches!(
            refused,
            InvalidBatch::Decompress(DecompressError::Corrupt { .. })
        ),
        "{codec:?}: {refused:?}"
    );
}

/// Returns `count` records, each with a value of `value_bytes` bytes.
fn records_of(count: usize, value_bytes: usize) -> Vec<Vec<u8>> {
    let value = vec![7; value_bytes];
    let of = |n| {
        record(&[
            &[0, 0],
            &varint(n),
            &[1],
            &varint(value.len()),
            &value,
            &[0],
        ])
    };
    (0..count).map(of).collect()
}

#[test]
fn many_blocks_that_hold_nothing_are_corrupt_or_checked_in_many_steps() {
    for codec in [Codec::Gzip, Codec::Zstd] {
        let few = with_empty_blocks(codec, &[&RECORD], 3);
        let few = validate(&batch_of(codec, 1, &few), &RULES, NOW);
        assert!(few.is_ok(), "{codec:?}: {few:?}");
        assert_corrupt(codec, 1, &with_empty_blocks(codec, &[&RECORD], 200_000));
        let records = records_of(100, 5_000);
        let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
        let spread = with_empty_blocks(codec, &records, 2_000);
        let (valid, step_count) = in_steps(&batch_of(codec, 100, &spread), RULES, CHECK_STEP_BYTES);
        assert!(valid.is_ok(), "{codec:?}: {valid:?}");
        let least_count = spread.len() / CHECK_STEP_BYTES;
        assert!(step_count >= least_count, "{codec:?}: {step_count} steps");
    }
}

/// An empty gzip block can be as short as 10 bits.
#[test]
fn empty_blocks_of_gzips_fixed_code_are_corrupt() {
    let (mut bits, mut bit_count) = (0u64, 0);
    let mut stream = vec![0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
    for _ in 0..800_000 {
        bits |= 0b010 << bit_count;
        bit_count += 10;
        while bit_count >= 8 {
            stream.push(bits as u8);
            bits >>= 8;
            bit_count -= 8;
        }
    }
    assert_corrupt(Codec::Gzip, 1, &stream);
}

#[test]
fn a_gzip_member_may_have_a_name() {
    for name_bytes in [1, 14, 3_000] {
        let named = flate2::GzBuilder::new().filename("x".repeat(name_bytes));
        let mut encoder = named.write(Vec::new(), flate2::Compression::default());
        encoder.write_all(&RECORD).unwrap();
        let batch = batch_of(Codec::Gzip, 1, &encoder.finish().unwrap());
        let valid = validate(&batch, &RULES, NOW);
        assert!(valid.is_ok(), "{name_bytes}: {valid:?}");
    }
}

#[test]
fn a_batch_in_many_small_parts_is_corrupt() {
    for codec in [Codec::Gzip, Codec::Zstd] {
        let in_parts = |plain: &[u8], part_bytes| {
            let mut made = HashMap::new();
            let parts = plain.chunks(part_bytes).map(|part| {
                let made = made.entry(part).or_insert_with(|| codec.compress(part));
                made.as_ref().unwrap().clone()
            });
            parts.collect::<Vec<_>>().concat()
        };
        // Three cases: many records, one record that fits into the decompression buffer, and one record that does not.
        for (count, value_bytes) in [(2_000, 1), (1, 16_300), (1, 100_000)] {
            let plain = records_of(count, value_bytes).concat();
            assert_corrupt(codec, count as i32, &in_parts(&plain, 1));
            let larger = batch_of(
                codec,
                count as i32,
                &in_parts(&plain, DECOMPRESS_READ_WORK_BYTES),
            );
            let valid = validate(&larger, &RULES, NOW);
            assert!(valid.is_ok(), "{codec:?}: {valid:?}");
        }
    }
}
