//! The released paths below `corelog::record`.

pub use corelog_base::record::validate::validate;
pub use corelog_base::record::{
    Attributes, Codec, Compression, DecompressionLimits as InflateBounds, HeaderError,
    InvalidBatch, RecordBatchHeader, RecordValidation, TimestampType, ValidBatch, Validation,
    ValidationRules,
};

pub mod compression {
    pub use corelog_base::record::compression::{Codec, Compression, Compressor, UnknownCodec};
}

pub mod crc {
    pub use corelog_base::record::crc::{crc32c, crc32c_append, crc32c_with_new_head};
}

pub mod encode {
    pub use corelog_base::record::encode::{BatchBuilder, restamp, seal};
}

pub mod header {
    pub use corelog_base::record::header::{
        Attributes, CRC_COVERS_FROM, CrcCheck, HeaderError, LOG_OVERHEAD_BYTES, MAGIC,
        RecordBatchHeader, TimestampType, stamp, stamp_timestamps,
    };
}

pub mod inflater {
    pub use corelog_base::record::decompressor::{
        DecompressError as InflateError, Decompressor as Inflater,
    };
}

pub mod kept_records {
    pub use corelog_base::record::kept_records::{BuildingBatch, KeptRecords};
}

pub mod marker {
    pub use corelog_base::record::marker::{
        MARKER_BYTES_MAX, decode, encode, may_be_marker, outcome_of,
    };
}

pub mod recompress {
    pub use corelog_base::record::recompress::{Recompression, RecompressionPlan};
}

pub mod records {
    pub use corelog_base::record::records::{
        RECORD_HEADERS_MAX, Record, RecordBody, RecordHeaders, RecordProblem, RecordReader,
        RecordsError,
    };
    pub use corelog_base::record::released_names::{first_at_or_after, first_of_max_timestamp};
}

pub mod validate {
    pub use corelog_base::record::validate::{
        BatchProducer, RecordValidation, ValidBatch, Validation, ValidationRules, validate,
        validate_within,
    };
}

pub mod varint {
    pub use corelog_base::record::varint::{
        I32_BYTES_MAX, I64_BYTES_MAX, read_i32, read_i64, size_bytes, write,
    };
}
