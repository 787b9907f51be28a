//! The Kafka protocol: checksums, compression codecs, a minimal client, and a broker that discards all records.

pub mod checksum;
pub mod client;
pub mod compression;
pub mod compressor;
mod lz4_frame;
pub mod null_broker;
