//! Tests of the writer on a simulated disk, without a shard or a broker.
//!
//! Owns: a minimal owner of partitions, which appends batches and acknowledges them when the writer reports them durable.
//! Must never know: the shard.
//! Runs on: a simulated core.
//! After a crash: the simulated disk keeps what a real one would.

mod ack_buffer;
mod checkpoints;
mod crashes;
pub mod fixture;
mod flushing;
mod owner;
mod preallocation;
mod segments;
mod syncs;
