//! Share groups on the replicated topics: their members (`member`), and the record of deliveries and acknowledgements (`ledger`).

pub mod ledger;
pub mod member;
pub mod queue;
