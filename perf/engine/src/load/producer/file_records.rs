//! Fills the batches of a template with the records of a payload file.

use super::batch::BatchTemplate;
use super::span::BatchSpan;
use crate::kafka::compression::Compression;
use crate::load::payload::{FileReader, PayloadFile};
use crate::load::record::STAMP_BYTES;
use crate::load::schedule::Schedule;
use crate::probe::clock::Clock;

/// Copying a record costs about a third as much as sending it. So at the maximum rate, and once the
/// whole file has been sent, only one in 2^5 uncompressed batches gets new records.
const REFILL_RARITY_BITS: u32 = 5;

/// 2^64 divided by the golden ratio. The product's high bits follow no rhythm of the slots.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct FileRecords {
    file: PayloadFile,
    reader: FileReader,
    codec: Compression,
}

impl FileRecords {
    pub fn new(file: &PayloadFile, codec: Compression) -> Self {
        // Compute the checksums now, so that the first send is not late.
        file.checksum_changes();
        Self {
            file: file.clone(),
            reader: file.records(),
            codec,
        }
    }

    /// Turns `slot` into the batch of `span`, and returns its size. A retried batch has the same
    /// stamps, but other records of the file.
    pub fn encode(
        &self,
        template: &BatchTemplate,
        slot: &mut Vec<u8>,
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
    ) -> usize {
        let filled_bytes = slot.len();
        template.grow_slot(slot, span.record_count);
        let sums = template.sums();
        if slot.len() == filled_bytes && self.keeps_records(span, schedule) {
            let mut earlier = sums.of_batch();
            return template.encode_with(slot, span, schedule, clock, |value, of_template| {
                sums.of_filler(earlier.filler_change(value, of_template))
            });
        }
        let changes = self.file.checksum_changes();
        let mut records = self.reader.take(span.record_count as usize).flatten();
        template.encode_with(slot, span, schedule, clock, |value, _| {
            let record = records.next().expect("one was taken for each record");
            value[STAMP_BYTES..].copy_from_slice(self.file.filler(record));
            sums.of_filler(changes[record])
        })
    }

    fn keeps_records(&self, span: &BatchSpan, schedule: &Schedule) -> bool {
        self.codec == Compression::None
            && matches!(schedule, Schedule::Closed { .. })
            && span.first_record.wrapping_mul(SCATTER).leading_zeros() < REFILL_RARITY_BITS
            && self.reader.has_finished_a_pass()
    }
}
