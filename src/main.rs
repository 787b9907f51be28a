//! The entry point of the `corelog` program.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main()
}
