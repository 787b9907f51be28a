//! Hosts the transaction coordinators. The rules of transactions are in `corelog_coordinator::transaction`.
//!
//! Owns: the transaction-specific part of the generic coordinator hosting in `coordinators`, the tasks that write markers, and the memory limit
//! of transactional ids.
//! Must never know: how leaders are chosen, and how a marker reaches its partition.
//! Runs on: the core that owns the id's partition of `__transaction_state`.
//! After a crash: the committed records of that partition remain.

pub(super) mod host;
mod hosted_transactions;
