//! The released paths below `corelog::transaction`.

pub use corelog_coordinator::transaction::{
    Coordinator, DescribedTransaction, Effects, InitRequest, Limit, ListedTransaction, Memory,
    PreparedTransaction, Producer, Time, TransactionAnswer, TransactionError, TransactionReply,
    TransactionRequest, TransactionState, TransactionWrite, TransactionWriteId,
};
