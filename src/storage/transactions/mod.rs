//! Tracks the transactions in one partition's log.
//!
//! Owns: the open transactions, the epochs that markers have set, the aborted-transaction index and its `.txnindex` files.
//! Must never know: coordinators, requests, or whether the transaction coordinator has verified a batch's transaction (KIP-890).
//! Runs on: the core that owns the partition. File operations run on its blocking threads.
//! After a crash: the state is rebuilt from the last checkpoint and the batches after it. Everything here derives from the log, so an
//! append writes no other file. If the index files do not match the producer snapshot, recovery reads the whole log.

pub mod aborted_index;
pub mod aborted_transaction;
pub mod index_check;
pub mod index_file;
pub(crate) mod marker_reader;
pub(crate) mod stored_state;
pub mod transaction_state;
