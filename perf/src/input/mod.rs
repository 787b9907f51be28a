//! Handles user input: quantities, addresses, text and YAML files, and Ctrl-C.

pub mod bootstrap;
pub mod settings_file;

pub use corelog_perf_engine::input::{
    interrupt, quantity, replay_from, spelling, text_file, withheld_login, yaml,
};
