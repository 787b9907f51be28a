//! The command line, with one file per subcommand. This file runs the chosen subcommand and returns its exit code.
//!
//! Owns: arguments, output, exit codes, signals, the destination of logs, and the preflight checks.
//! Must never know: the internals of a broker. It only starts, waits for and stops a broker, or talks to one over the Kafka protocol.
//! Runs on: the main thread and the signal-handling thread. Neither is pinned to a core.
//! After a crash: nothing here survives, and nothing needs to.

mod acl;
mod args;
mod assignment;
mod changes;
mod cluster;
mod cluster_arguments;
mod completions;
mod config;
mod consume;
mod escape;
mod exit;
mod group;
mod health;
mod help;
mod list_settings;
mod log_dump;
mod log_files;
mod log_journal;
mod log_replace_dir;
mod log_verify;
mod logging;
mod man_pages;
mod migrate;
mod mirror;
mod partition_choice;
mod preflight;
mod produce;
mod quota;
mod reassign;
mod recovery_bar;
mod registry;
mod remote_deletion;
mod run_broker;
mod schema;
mod signals;
mod table;
mod topic;
mod transaction;
mod user;
mod watch;

use std::env;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;

use args::{Arguments, Command, LogCommand};
use escape::{controls_terminal, printable, printable_json, printable_lines};
use exit::{CliError, Outcome};
use log_dump::{DumpError, DumpOptions};

use corelog_client::security::without_quoted_secret;
use corelog_client::time;

/// The program's entry point: parses the arguments, runs the subcommand, and prints any error to stderr.
pub fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => return refuse_arguments(error),
    };
    match run(arguments.command) {
        Ok(outcome) => {
            logging::finish(None);
            outcome.into()
        }
        Err(error) => {
            logging::finish(Some(&error.message()));
            error.exit_code()
        }
    }
}

/// Prints clap's usage error with control characters escaped. clap echoes an invalid argument verbatim, and a script may have passed an
/// untrusted name.
fn refuse_arguments(error: clap::Error) -> ExitCode {
    let argv: Vec<_> = env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let error = without_quoted_secret(error, &argv);
    let is_plain = argv.iter().all(|word| !word.contains(controls_terminal));
    if is_plain || !error.use_stderr() {
        error.exit();
    }
    let _ = write!(io::stderr(), "{}", printable_lines(&error.to_string()));
    ExitCode::from(exit::USAGE_CODE)
}

fn run(command: Command) -> Result<Outcome, CliError> {
    // Man pages are the only files that are meant for every user.
    if !matches!(command, Command::ManPages { .. }) {
        corelog_io::privacy::close_new_files();
    }
    match command {
        Command::Broker(broker) => run_broker::run(broker),
        Command::Preflight { configs, json } => {
            let config = run_broker::load(&configs, &configs.set)?.config;
            let report = preflight::run_with_store(&config);
            print(&if json {
                to_json(&report)
            } else {
                report.to_string()
            })?;
            Ok(match report.status() {
                preflight::Status::Fail => Outcome::FoundFault,
                preflight::Status::Ok | preflight::Status::Warn => Outcome::Done,
            })
        }
        Command::Log { command } => run_log(command),
        Command::Cluster { command } => cluster::run(command),
        Command::Topic { command } => topic::run(command),
        Command::Partition { command } => reassign::partitions::run(command),
        Command::Group { command } => group::run(command),
        Command::Acl { command } => acl::run(command),
        Command::Transaction { command } => transaction::run(command),
        Command::Config(arguments) => config::run(arguments),
        Command::User { command } => user::run(command),
        Command::Quota { command } => quota::run(command),
        Command::Schema { command } => schema::run(command),
        Command::Produce(arguments) => produce::run(&arguments),
        Command::Consume(arguments) => consume::run(&arguments),
        Command::Mirror { command } => mirror::run(command),
        Command::Migrate { command } => migrate::run(command),
        Command::Completions { shell } => completions::run(shell),
        Command::ManPages { directory } => man_pages::run(&directory),
        Command::SchemaWorker => match corelog_schema::serve_parent() {
            Ok(()) => Ok(Outcome::Done),
            Err(error) => Err(CliError::Input(format!(
                "only a broker can run this command: {error}"
            ))),
        },
    }
}

fn run_log(command: LogCommand) -> Result<Outcome, CliError> {
    let is_good = match command {
        LogCommand::Dump {
            paths,
            json,
            records,
        } => {
            let mut out = io::BufWriter::new(io::stdout().lock());
            let options = DumpOptions { json, records };
            let paths = log_files::split_lists(paths);
            let dumped = paths.iter().try_fold(true, |is_good, path| {
                Ok(log_dump::dump(path, options, &mut out)? && is_good)
            });
            let flushed = out.flush().map_err(DumpError::Output);
            match dumped.and_then(|is_good| flushed.map(|()| is_good)) {
                Err(DumpError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => true,
                dumped => dumped?,
            }
        }
        LogCommand::Verify {
            paths,
            json,
            records,
        } => {
            let report = log_verify::verify(&log_files::split_lists(paths), records)?;
            print(&if json {
                to_json(&report)
            } else {
                report.text()
            })?;
            report.is_good()
        }
        LogCommand::ReplaceDir {
            directory,
            keep_offline,
            json,
        } => {
            let declaration = log_replace_dir::declare(&directory, keep_offline)?;
            print(&if json {
                to_json(&declaration)
            } else {
                declaration.to_string()
            })?;
            for warning in &declaration.warnings {
                print_notice(&format!("warning: {warning}"));
            }
            true
        }
    };
    Ok(if is_good {
        Outcome::Done
    } else {
        Outcome::FoundFault
    })
}

/// Writes a result to stdout. A closed pipe, as with `| head`, is not an error.
fn print(text: &str) -> Result<(), CliError> {
    match writeln!(io::stdout(), "{}", printable_lines(text)) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(CliError::Output(error)),
        _ => Ok(()),
    }
}

/// Prints a progress message or a warning to stderr.
fn print_notice(what: &str) {
    // A failure to write to stderr cannot be reported anywhere.
    let _ = writeln!(io::stderr(), "corelog: {}", printable(what));
}

/// Prints the items one after another as text, or together as one JSON document.
fn print_described<T: serde::Serialize + std::fmt::Display>(
    described: &[T],
    as_json: bool,
) -> Result<(), CliError> {
    let texts = || described.iter().map(T::to_string).collect::<Vec<_>>();
    match as_json {
        true => print(&to_json(&described)),
        false => print(&texts().join("\n\n")),
    }
}

fn to_json(value: &impl serde::Serialize) -> String {
    let json = serde_json::to_string_pretty(value);
    printable_json(&json.expect("command output has string keys and always serializes"))
}

#[cfg(test)]
#[path = "../../tests/support/command_reference.rs"]
mod command_reference;

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::cluster_arguments::ClusterArguments;
    use super::command_reference::{self, SharedFlags};

    #[test]
    fn the_command_reference_matches_the_definitions() {
        let shared = [
            SharedFlags::of::<ClusterArguments>("Connection flags", None),
            SharedFlags::of::<ClusterArguments>("TLS and SASL flags", Some("TLS and SASL")),
        ];
        command_reference::check(
            "docs/command-reference.md",
            super::Arguments::command(),
            &shared,
        );
    }
}
