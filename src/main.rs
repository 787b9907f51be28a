//! The entry point of the `corelog` program.

use std::process::ExitCode;

fn main() -> ExitCode {
    corelog::cli::main()
}
