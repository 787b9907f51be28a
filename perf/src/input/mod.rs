//! Parsers for what the user supplies: quantities, addresses, text and YAML files, and Ctrl-C.

pub mod bootstrap;
pub mod interrupt;
pub mod quantity;
pub mod replay_from;
pub mod settings_file;
pub mod spelling;
pub mod text_file;
