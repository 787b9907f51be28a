//! Record batches, logs and configs, checked against models and against Apache Kafka's own classes.

mod compaction;
mod compressed_batches;
mod compressed_records;
mod decompression_costs;
mod kafka_dump_log;
mod kafka_settings;
mod large_batches;
mod principal_rules;
mod record_codec;
mod record_timestamps;
mod record_validation;
mod recovery;
mod shard_calls;
