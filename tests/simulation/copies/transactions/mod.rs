//! The clients of `--transactions`, and the checks on what they read.
//!
//! Owns: the producer protocol (`session`), the producers (`source`), the consume-transform-produce loop (`transformer`), the
//! `read_committed` consumers (`reader`), the outcome of each transaction (`ledger`) and the final check (`inspection`).
//! Must never know: more about a broker than its responses show. Runs on: the clients' host. After a crash: the seed replays the run.

pub mod coordinator;
pub mod inspection;
pub mod ledger;
pub mod reader;
mod session;
pub mod source;
pub mod transformer;
