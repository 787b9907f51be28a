//! Handles user input: quantities, addresses, text and YAML files, and Ctrl-C.

pub mod bootstrap;
pub mod settings_file;
pub mod text_file;

pub use corelog_perf_engine::input::{
    interrupt, quantity, replay_from, spelling, withheld_login, yaml,
};
