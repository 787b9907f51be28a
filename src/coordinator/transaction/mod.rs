//! The transaction coordinator (KIP-98, KIP-360, KIP-890): producer epochs, the partitions of each transaction, and its outcome.
//!
//! Owns: the state of each transactional id, and the record format of `__transaction_state`.
//! Must never know: shards, sockets, API versions, clocks, files. The caller passes the time with each call, appends the records, writes
//! the markers, and reports the outcomes. A pending request is a token that the coordinator returns with the answer.
//! Runs on: the shard that owns the `__transaction_state` partition that the id hashes to. Each partition has one `Coordinator`.
//! After a crash: the records restore every change that was acknowledged to a client. The next coordinator writes the markers of every prepared
//! transaction again.

mod answer;
mod coordinator;
mod effects;
mod pending_writes;
mod producer_transaction;
mod record;
mod request;
mod state;
#[cfg(test)]
mod tests;

pub use answer::{
    DescribedTransaction, Limit, ListedTransaction, TransactionAnswer, TransactionError,
    TransactionReply,
};
pub use coordinator::{Coordinator, Memory, OngoingTransaction, Time};
pub use effects::{Effects, PreparedTransaction, TransactionWrite, TransactionWriteId};
pub use request::{InitRequest, Producer, TransactionRequest};
pub use state::TransactionState;
