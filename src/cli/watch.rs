//! Repeats a query and prints each result, for `--watch`.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::thread::sleep;
use std::time::Duration;

use jiff::Timestamp;
use serde::Serialize;

use super::cluster_arguments::ClusterArguments;
use super::escape::{printable_json, printable_lines};
use super::exit::{CliError, Outcome};
use super::print_notice;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Runs `query` every `interval` and prints each result, as one line if `as_json` is set. Stops when a signal arrives, stdout is closed, or the
/// cluster rejects the query. Once the first query has succeeded, an outage is reported and does not end the loop.
pub(super) fn watch<T: Serialize + Display>(
    target: &ClusterArguments,
    interval: Duration,
    as_json: bool,
    query: impl Fn(&mut Cluster) -> Result<Vec<T>, ClientError>,
) -> Result<Outcome, CliError> {
    let mut cluster = target.connect()?;
    let mut result = Ok(query(&mut cluster)?);
    loop {
        match result {
            Ok(items) => match writeln!(io::stdout(), "{}", frame(&items, as_json)) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                    return Ok(Outcome::Done);
                }
                Err(error) => return Err(CliError::Output(error)),
            },
            Err(error) if ClientError::is_final(&error) => return Err(error.into()),
            Err(error) => {
                print_notice(&format!("{error}; trying again"));
                cluster.wait().restart(target.timeout(), Duration::ZERO);
                // Ignore the error: if no broker answers, the next query reports that.
                let _ = cluster.reconnect();
            }
        }
        sleep(interval);
        cluster.wait().restart(target.timeout(), Duration::ZERO);
        result = query(&mut cluster);
    }
}

fn frame<T: Serialize + Display>(items: &[T], as_json: bool) -> String {
    if as_json {
        let json = serde_json::to_string(items).expect("command output has only string keys");
        return printable_json(&json);
    }
    let clear = if io::stdout().is_terminal() {
        CLEAR_SCREEN
    } else {
        ""
    };
    let texts: Vec<_> = items.iter().map(T::to_string).collect();
    format!(
        "{clear}{:.0}\n{}\n",
        Timestamp::now(),
        printable_lines(&texts.join("\n\n"))
    )
}
