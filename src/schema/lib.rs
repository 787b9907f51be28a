//! Avro, Protobuf and JSON schemas: parsing, compatibility, and records as JSON.
