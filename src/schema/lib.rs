//! Avro, Protobuf and JSON schemas: parsing, compatibility, and records as JSON. `README.md` has the rules and the limits.
//!
//! Owns: the text under which a schema is stored, the compatibility rules, Confluent's framing of records, and the worker process.
//! Must never know: subjects, ids, HTTP or Kafka. It opens no file or URL that a schema names.
//! Runs on: the calling thread in the command-line tools. A broker uses only [`Worker`], because a parser can panic or run out of memory.
//! After a crash: nothing here survives. The next call starts a new worker process.

mod avro;
mod codec;
#[cfg(test)]
mod documentation_tests;
mod error;
mod findings;
pub mod framing;
mod json;
mod json_schema;
pub mod limits;
mod model;
mod parsed;
mod protobuf;
#[cfg(test)]
mod tests;
mod worker;

pub use codec::{Decoder, Encoder};
pub use error::SchemaError;
pub use model::{
    Direction, Format, Identity, Import, Normalization, Policy, Printed, Reference, Schema, Source,
};
pub use worker::{Body, Decoded, WORKER_COMMAND, Worker, serve_parent};
