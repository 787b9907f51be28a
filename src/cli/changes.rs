//! Collects and prints the results of a command that changes several items.

use std::fmt;

use serde::Serialize;

use corelog_client::error::ClientError;

use super::escape::printable;
use super::exit::{CliError, Outcome};
use super::remote_deletion::RemoteDeletion;

/// The result for each item that a command tried to change. A rejected item does not stop the command from trying the others.
#[derive(Debug, Default)]
pub(super) struct Changes {
    done: Vec<Change>,
    refused: Vec<ClientError>,
}

#[derive(Debug, Serialize)]
struct Change {
    name: String,
    result: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remote_deletions: Vec<RemoteDeletion>,
}

impl Changes {
    pub(super) fn done(&mut self, name: &str, result: impl Into<String>) {
        self.done_deleting(name, result, Vec::new());
    }

    pub(super) fn done_deleting(
        &mut self,
        name: &str,
        result: impl Into<String>,
        remote_deletions: Vec<RemoteDeletion>,
    ) {
        self.done.push(Change {
            name: name.to_owned(),
            result: result.into(),
            remote_deletions,
        });
    }

    pub(super) fn refused(&mut self, error: ClientError) {
        self.refused.push(error);
    }

    /// Prints the successful changes, and returns the rejected ones as the error.
    pub(super) fn finish(self, json: bool) -> Result<Outcome, CliError> {
        if json {
            super::print(&super::to_json(&self.done))?;
        } else if !self.done.is_empty() {
            super::print(&self.to_string())?;
        }
        match self.refused.is_empty() {
            true => Ok(Outcome::Done),
            false => Err(CliError::Refused(self.refused)),
        }
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, change) in self.done.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{}: {}", printable(&change.name), change.result)?;
        }
        Ok(())
    }
}
