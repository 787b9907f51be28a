//! The user's input that reaches the load generator: quantities, replay positions, YAML and Ctrl-C.

pub mod interrupt;
pub mod quantity;
pub mod replay_from;
pub mod spelling;
pub mod text_file;
mod units;
pub mod withheld_login;
pub mod yaml;
