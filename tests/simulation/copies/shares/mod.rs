//! Share groups on the replicated topics: their members (`member`), and what those were given and told (`ledger`).

pub mod ledger;
pub mod member;
