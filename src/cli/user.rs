//! `corelog user`: creates, alters, deletes and lists SCRAM users.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use corelog_base::model::ScramMechanism;
use corelog_client::cluster::Cluster;
use corelog_io::terminal;
use corelog_sasl::Mechanism;
use corelog_sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN};

use super::changes::Changes;
use super::cluster_arguments::ClusterArguments;
use super::escape::printable;
use super::exit::{CliError, Outcome};
use super::table::{Align, Table};
use super::{print, to_json};

const PASSWORD_BYTES_MAX: u64 = 4096;

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create a user, by default for both SCRAM mechanisms.
    ///
    /// The password comes from --password-file, from stdin, or from a prompt if stdin is a terminal.
    Create(PasswordArguments),
    /// Change a user's password, by default for every mechanism that the user has.
    ///
    /// The password comes from --password-file, from stdin, or from a prompt if stdin is a terminal.
    Alter(PasswordArguments),
    /// Delete a user's credentials. The brokers close the connections that used them.
    Delete(UserArguments),
    /// List the users and their mechanisms.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: ClusterArguments,
    },
}

#[derive(Args, Debug)]
pub(super) struct UserArguments {
    /// The user's name, without User:
    name: String,
    /// Only this mechanism: SCRAM-SHA-256 or SCRAM-SHA-512.
    #[arg(long, value_parser = parse_mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct PasswordArguments {
    /// A file that holds the user's new password on one line.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The cost of hashing the password, from 4096 to 16384.
    #[arg(long, value_name = "COUNT", default_value = "4096", value_parser = parse_iterations)]
    iterations: NonZeroU16,
    #[command(flatten)]
    user: UserArguments,
}

/// A credential, as `corelog user list --json` prints it.
#[derive(Serialize)]
struct Listed {
    user: String,
    mechanism: &'static str,
    iterations: i32,
}

pub(super) fn run(command: UserCommand) -> Result<Outcome, CliError> {
    match command {
        UserCommand::Create(arguments) => {
            let (user, mut cluster) = (&arguments.user, arguments.user.cluster.connect()?);
            if !cluster.scram_credentials(Some(&user.name))?.is_empty() {
                let alter = user.cluster.flags().command_on("user alter", &user.name);
                return Err(user.error(&format!("already exists: use `{alter}`")));
            }
            set_password(
                &mut cluster,
                &arguments,
                user.chosen(ScramMechanism::ALL.into()),
            )
        }
        UserCommand::Alter(arguments) => {
            let mut cluster = arguments.user.cluster.connect()?;
            let mechanisms = arguments.user.existing(&mut cluster)?;
            set_password(&mut cluster, &arguments, mechanisms)
        }
        UserCommand::Delete(user) => {
            let (mut cluster, mut changes) = (user.cluster.connect()?, Changes::default());
            for mechanism in user.existing(&mut cluster)? {
                match cluster.delete_scram_credential(&user.name, mechanism) {
                    Ok(()) => changes.done(&user.name, format!("{} deleted", mechanism.name())),
                    Err(error) => changes.refused(error),
                }
            }
            changes.finish(user.json)
        }
        UserCommand::List { json, cluster } => list(&mut cluster.connect()?, json),
    }
}

impl UserArguments {
    fn chosen(&self, default: Vec<ScramMechanism>) -> Vec<ScramMechanism> {
        self.mechanism.map_or(default, |only| vec![only])
    }

    /// The mechanisms to change for a user who must exist.
    fn existing(&self, cluster: &mut Cluster) -> Result<Vec<ScramMechanism>, CliError> {
        let credentials = cluster.scram_credentials(Some(&self.name))?;
        if credentials.is_empty() {
            return Err(self.error("does not exist"));
        }
        Ok(self.chosen(credentials.iter().map(|own| own.mechanism).collect()))
    }

    fn error(&self, reason: &str) -> CliError {
        CliError::Input(format!("the user '{}' {reason}", printable(&self.name)))
    }
}

fn set_password(
    cluster: &mut Cluster,
    arguments: &PasswordArguments,
    mechanisms: Vec<ScramMechanism>,
) -> Result<Outcome, CliError> {
    let password = read_password(arguments.password_file.as_deref())
        .map_err(|error| CliError::Input(format!("cannot read the password: {error}")))?;
    let (user, mut changes) = (&arguments.user, Changes::default());
    // Time at the prompt does not count against --timeout.
    cluster
        .wait()
        .restart(user.cluster.timeout(), Duration::ZERO);
    for mechanism in mechanisms {
        match cluster.set_scram_credential(&user.name, mechanism, &password, arguments.iterations) {
            Ok(()) => changes.done(&user.name, format!("{} password set", mechanism.name())),
            Err(error) => changes.refused(error),
        }
    }
    changes.finish(user.json)
}

fn read_password(file: Option<&Path>) -> io::Result<String> {
    let text = match file {
        Some(path) => io::read_to_string(File::open(path)?.take(PASSWORD_BYTES_MAX + 1))?,
        None if io::stdin().is_terminal() => {
            let first = terminal::read_hidden_line("New password: ")?;
            if terminal::read_hidden_line("Repeat it: ")? != first {
                return Err(io::Error::other("the two entries differ"));
            }
            first
        }
        None => io::read_to_string(io::stdin().take(PASSWORD_BYTES_MAX + 1))?,
    };
    let password = text.trim_end_matches(['\n', '\r']);
    if password.is_empty()
        || password.contains(['\n', '\0'])
        || text.len() as u64 > PASSWORD_BYTES_MAX
    {
        let reason = format!("expected one line of 1 to {PASSWORD_BYTES_MAX} bytes");
        return Err(io::Error::other(reason));
    }
    Ok(password.to_owned())
}

fn list(cluster: &mut Cluster, as_json: bool) -> Result<Outcome, CliError> {
    let listed = cluster
        .scram_credentials(None)?
        .into_iter()
        .map(|credential| Listed {
            user: credential.user,
            mechanism: credential.mechanism.name(),
            iterations: credential.iterations,
        });
    if as_json {
        print(&to_json(&listed.collect::<Vec<_>>()))?;
        return Ok(Outcome::Done);
    }
    let mut table = Table::new(&[
        ("USER", Align::Left),
        ("MECHANISM", Align::Left),
        ("ITERATIONS", Align::Right),
    ]);
    for row in listed {
        table.push([row.user, row.mechanism.into(), row.iterations.to_string()]);
    }
    print(&table.to_string())?;
    Ok(Outcome::Done)
}

fn parse_mechanism(name: &str) -> Result<ScramMechanism, &'static str> {
    let mechanism = Mechanism::parse(name).and_then(Mechanism::scram);
    mechanism.ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}

fn parse_iterations(text: &str) -> Result<NonZeroU16, String> {
    let is_allowed =
        |count: &NonZeroU16| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&count.get().into());
    let count = text.parse().ok().filter(is_allowed);
    count.ok_or_else(|| format!("expected a number from {ITERATIONS_MIN} to {ITERATIONS_MAX}"))
}
