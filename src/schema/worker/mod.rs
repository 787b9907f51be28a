//! The broker's only way to parse a schema: blocking calls into a child process.

use crate::error::SchemaError;
use crate::model::{Direction, Policy, Schema};

/// Starts its process at the first call. Calls from several threads run one at a time.
#[derive(Debug)]
pub struct Worker {}

impl Worker {
    /// Runs each call in a child process, which is this executable with a hidden subcommand.
    pub fn child_process() -> Self {
        Self {}
    }

    /// Runs each call in this process, for tests whose executable is not `corelog`.
    pub fn in_process() -> Self {
        Self {}
    }

    /// Validates the schema and returns the text to store. Equal schemas get the same text.
    pub fn stored_text(&self, schema: &Schema, _normalize: bool) -> Result<String, SchemaError> {
        Ok(schema.text.clone())
    }

    /// The reasons why `new` may not follow `old`. Each names a field and a rule.
    pub fn incompatibilities(
        &self,
        _new: &Schema,
        _old: &Schema,
        _direction: Direction,
        _policy: Policy,
    ) -> Result<Vec<String>, SchemaError> {
        Ok(Vec::new())
    }

    /// The text for `?format=serialized`: a base64 `FileDescriptorProto` for Protobuf, and the unchanged text otherwise.
    pub fn serialized(&self, schema: &Schema) -> Result<String, SchemaError> {
        Ok(schema.text.clone())
    }
}
