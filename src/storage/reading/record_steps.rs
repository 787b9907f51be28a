use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_io::executor;

/// How many bytes of a large record are decompressed before the task yields.
const DECOMPRESS_STEP_BYTES: usize = 256 * 1024;

/// Decompresses the next record of a batch in steps, and yields between them. Reading the record then needs no more decompression.
pub async fn decompress_next(records: &mut RecordReader<'_>) -> Result<(), RecordsError> {
    loop {
        executor::yield_if_needed().await;
        if records.decompress_ahead(DECOMPRESS_STEP_BYTES)? {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::encode::BatchBuilder;
    use corelog_base::record::{Codec, DecompressionLimits};

    #[test]
    fn a_large_record_decompressed_in_steps_is_unchanged() {
        let value: Vec<u8> = (0..DECOMPRESS_STEP_BYTES as u32)
            .flat_map(|n| n.to_le_bytes())
            .collect();
        for codec in Codec::ALL {
            let mut builder = BatchBuilder::new().codec(codec);
            for value in [&value[..], b"small", &value[..20_000]] {
                builder.push(TimestampMs(1), Some(b"key"), Some(value), &[]);
            }
            let batch = builder.build();
            let mut records = RecordReader::new(&batch, DecompressionLimits::WIDEST).unwrap();
            let mut step_count = 1;
            while !records.decompress_ahead(DECOMPRESS_STEP_BYTES).unwrap() {
                step_count += 1;
            }
            assert!(
                codec == Codec::None || step_count >= 3,
                "{codec:?}: {step_count}"
            );
            for expected in [&value[..], b"small", &value[..20_000]] {
                executor::block_on(decompress_next(&mut records)).unwrap();
                let record = records.next_record().unwrap().unwrap();
                assert!(record.value == Some(expected), "{codec:?}");
            }
            executor::block_on(decompress_next(&mut records)).unwrap();
            assert_eq!(records.next_record(), Ok(None));
        }
    }
}
