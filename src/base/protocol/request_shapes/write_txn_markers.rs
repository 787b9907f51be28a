//! The shape of WriteTxnMarkers.

use crate::protocol::field::{BOOL, Field, INT16, INT32, INT64, Kind, array, field};

pub(super) const FIELDS: &[Field] = &[array(
    "Markers",
    &Kind::Struct(&[
        field("ProducerId", INT64),
        field("ProducerEpoch", INT16),
        field("TransactionResult", BOOL),
        array(
            "Topics",
            &Kind::Struct(&[
                field("Name", Kind::String),
                array("PartitionIndexes", &INT32),
            ]),
        ),
        field("CoordinatorEpoch", INT32),
    ]),
)];
