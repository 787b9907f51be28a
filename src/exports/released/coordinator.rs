//! The released paths below `corelog::coordinator`.

pub use crate::group;
pub use crate::transaction;
pub use corelog_coordinator::{WriteOutcome, WriteRefused};

pub mod bad_record {
    pub use corelog_coordinator::bad_record::{BadRecord, RecordPart};
}

pub mod field_reader {
    pub use corelog_coordinator::field_reader::FieldReader;
}

pub mod field_writer {
    pub use corelog_coordinator::field_writer::FieldWriter;
}
