//! `corelog topic alter`.

use corelog_base::config::ResourceKind;
use corelog_client::configs::Resource;

use super::super::changes::Changes;
use super::super::config::changes_of;
use super::super::exit::{CliError, Outcome};
use super::super::reassign::partitions::change_replication_factor;
use super::super::remote_deletion::announce_config_change;
use super::AlterArguments;

pub(super) fn run(arguments: &AlterArguments) -> Result<Outcome, CliError> {
    let (topic, options) = (&arguments.topic, &arguments.options);
    if let Some(factor) = arguments.replication_factor {
        return change_replication_factor(topic, factor.into(), options);
    }
    if options.asks_for_moves() {
        return Err(CliError::Usage(
            "--yes and --throttle need --replication-factor".to_owned(),
        ));
    }
    let settings = changes_of(ResourceKind::Topic, &arguments.set, &arguments.unset)?;
    if settings.is_empty() && arguments.partitions.is_none() {
        return Err(CliError::Usage(
            "nothing to change: specify --partitions, --replication-factor, --set or --unset"
                .to_owned(),
        ));
    }
    let mut cluster = options.cluster.connect()?;
    let mut changes = Changes::default();
    // Change the configs first: the broker may reject them, and added partitions cannot be removed again.
    if !settings.is_empty() {
        let resource = Resource::Topic(topic.clone());
        let deletions = announce_config_change(&mut cluster, &resource, &settings);
        match cluster.alter_configs(&resource, &settings) {
            Ok(()) => changes.done_deleting(topic, "settings changed", deletions),
            Err(error) => {
                changes.refused(error);
                return changes.finish(options.json);
            }
        }
    }
    if let Some(partitions) = arguments.partitions {
        match cluster.grow_topic(topic, partitions) {
            Ok(()) => changes.done(topic, format!("has {partitions} partitions")),
            Err(error) => changes.refused(error),
        }
    }
    changes.finish(options.json)
}
