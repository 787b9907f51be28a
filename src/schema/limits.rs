//! The limits on schemas and records. Input above a limit fails with [`SchemaError::OverLimit`].

use crate::error::SchemaError;

#[derive(Debug, Clone, Copy)]
pub struct Limit {
    pub max: usize,
    /// Completes "the limit of `max` ...".
    unit: &'static str,
}

impl Limit {
    pub(crate) const fn new(max: usize, unit: &'static str) -> Self {
        Self { max, unit }
    }

    pub fn check(self, amount: usize) -> Result<(), SchemaError> {
        if amount > self.max {
            return Err(self.exceeded());
        }
        Ok(())
    }

    pub(crate) fn exceeded(self) -> SchemaError {
        SchemaError::OverLimit(format!("over the limit of {} {}", self.max, self.unit))
    }
}

/// Applies to a schema's text both as sent and as stored. The stored text must fit into one record of the topic `_schemas`.
pub const SCHEMA_BYTES: Limit = Limit::new(1_000_000, "bytes in a schema");
pub const TOTAL_BYTES: Limit = Limit::new(4_000_000, "bytes in a schema and its references");
/// The nesting of objects and arrays in JSON text, or of braces and brackets in Protobuf text.
pub const NESTING_DEPTH: Limit = Limit::new(100, "levels of nesting");
pub const REFERENCE_DEPTH: Limit = Limit::new(32, "levels of references");
pub const REFERENCE_COUNT: Limit = Limit::new(500, "direct and indirect references");
/// The types, fields and subschemas that one direction of a compatibility check may visit.
pub const COMPARISON_STEPS: Limit = Limit::new(500_000, "steps in a compatibility check");
/// The recursion depth of a compatibility check, including the named types and `$ref`s that it follows.
pub const COMPARISON_DEPTH: Limit = Limit::new(1_000, "nested types in a compatibility check");
/// The JSON of one decoded Avro record. It needs a limit because an array of nulls can claim any length in a few bytes.
pub const RECORD_JSON_BYTES: Limit = Limit::new(32_000_000, "bytes of JSON for a record");
/// Values that the encoder may try for one Avro record, or for all defaults of a schema. Unions make it backtrack.
pub const ENCODING_STEPS: Limit = Limit::new(2_000_000, "values to encode");
/// The nesting depth of an Avro value that is encoded or decoded. A union counts as a level.
pub const AVRO_VALUE_DEPTH: Limit = Limit::new(400, "nested Avro values");
pub const WORKER_CPU_SECONDS: Limit = Limit::new(5, "CPU-seconds for a request");
/// The heap and the stack of the worker process.
pub const WORKER_MEMORY_BYTES: Limit = Limit::new(192 << 20, "bytes of memory for a request");
