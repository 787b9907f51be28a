//! `corelog topic delete`.

use corelog_client::error::ErrorCode;

use super::super::changes::Changes;
use super::super::exit::{CliError, Outcome};
use super::super::remote_deletion::announce_topic_deletion;
use super::DeleteArguments;

pub(super) fn run(arguments: &DeleteArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let mut changes = Changes::default();
    let deletions = announce_topic_deletion(&mut cluster, &arguments.topics);
    for name in &arguments.topics {
        let result = if arguments.dry_run {
            cluster.topic(name).map(|_| "dry run, not deleted")
        } else {
            cluster.delete_topic(name).map(|()| "deleted")
        };
        match result {
            Ok(result) => {
                let own = deletions.iter().filter(|deletion| deletion.topic == *name);
                changes.done_deleting(name, result, own.cloned().collect());
            }
            Err(error)
                if arguments.if_exists
                    && error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) =>
            {
                changes.done(name, "does not exist");
            }
            Err(error) => changes.refused(error),
        }
    }
    changes.finish(arguments.json)
}
