//! Avro, Protobuf and JSON schemas: parsing, compatibility, and records as JSON.

mod error;
pub mod framing;
pub mod limits;
mod model;
mod worker;

pub use error::SchemaError;
pub use model::{Direction, Format, Import, Policy, Reference, Schema, Source};
pub use worker::Worker;
