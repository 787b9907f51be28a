//! The user's input that reaches the load generator: quantities, replay positions and Ctrl-C.

pub mod interrupt;
pub mod quantity;
pub mod replay_from;
pub mod spelling;
mod units;
pub mod withheld_login;
