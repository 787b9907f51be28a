//! Restores the schemas of the topic's old cluster, and tells the operator what that means for the topic's records.

use corelog_registry::{BackupError, Renaming, RestoreTarget, StoredSchemas};
use corelog_tiering::restore::Stores;

use super::RestoreArguments;
use crate::cli::exit::CliError;
use crate::cli::print_notice;
use corelog_client::cluster::Cluster;
use corelog_client::configs::Resource;
use corelog_client::error::ErrorCode;
use corelog_metadata::ClusterId;

const TOPIC_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(29);
const WARNINGS_MAX: usize = 10;

/// The replication factor of `_schemas` if the brokers report no `offsets.topic.replication.factor`. It is capped at the number of brokers.
const REPLICATION_FACTOR_MAX: usize = 3;

const RISK: &str = "if the records have schema ids, import their schemas with the same ids before any client uses the registry, \
                    or the records may decode with the wrong schema";

/// Restores the schemas from the remote store. Returns the number of schema versions added, or `None` if the topic is restored without schemas.
pub(super) fn restore(
    arguments: &RestoreArguments,
    stores: &Stores,
    (source, target): (ClusterId, ClusterId),
    renaming: Renaming<'_>,
) -> Result<Option<usize>, CliError> {
    if arguments.skip_schemas {
        print_notice(&format!("warning: no schemas are restored; {RISK}"));
        return Ok(None);
    }
    let Some(stored) = StoredSchemas::load(&stores.source, source)? else {
        if source != target {
            print_notice(&format!(
                "warning: the store has no schemas of cluster {source}, which had no schema registry, could not read _schemas, or ran Corelog 0.2.0; {RISK}"
            ));
        }
        return Ok(None);
    };
    warn(stored.losses());
    if !stored.losses().is_empty() && !arguments.allow_missing {
        return Err(CliError::Input(
            "some of the stored schemas cannot be used, so nothing has been restored; --allow-missing restores what is left".into(),
        ));
    }
    let mut client = arguments.cluster.connect()?;
    let brokers = RegistryConfigs::describe(&mut client)?;
    let target = RestoreTarget {
        client: &mut client,
        cluster: target,
        store: stores.target(),
        replication_factor: brokers.replication_factor,
        memory_bytes_max: brokers.memory_bytes_max,
    };
    let restored = stored.restore(renaming, target).map_err(with_remedy)?;
    warn(&restored.warnings);
    if !brokers.has_registry {
        print_notice(
            "the schemas are in the topic _schemas, but no broker serves them; set schema.registry.listener on a node",
        );
    }
    Ok(Some(restored.added_version_count))
}

fn warn(warnings: &[String]) {
    for warning in warnings.iter().take(WARNINGS_MAX) {
        print_notice(&format!("warning: {warning}"));
    }
    if warnings.len() > WARNINGS_MAX {
        print_notice(&format!(
            "and {} more warnings",
            warnings.len() - WARNINGS_MAX
        ));
    }
}

fn with_remedy(error: BackupError) -> CliError {
    let remedy = match &error {
        BackupError::Conflicts(_) => {
            "Restore it to a cluster with an empty registry, or pass --skip-schemas if its records have no schema ids"
        }
        BackupError::Client(error) if error.code() == Some(TOPIC_AUTHORIZATION_FAILED) => {
            "You need Create, Read, Write and DescribeConfigs on the topic _schemas, or --skip-schemas if the records have no schema ids"
        }
        _ => "The same command continues the restore",
    };
    CliError::Input(format!("{error}. The topic has not been created. {remedy}"))
}

struct RegistryConfigs {
    has_registry: bool,
    replication_factor: i16,
    memory_bytes_max: Option<usize>,
}

impl RegistryConfigs {
    fn describe(client: &mut Cluster) -> Result<Self, CliError> {
        let brokers = client.brokers()?;
        let mut entries = Vec::new();
        for broker in &brokers {
            entries.extend(client.describe_configs(&Resource::Broker(broker.node))?);
        }
        let values = |name: &'static str| {
            let named = entries.iter().filter(move |entry| entry.name == name);
            named.filter_map(|entry| entry.value.as_deref())
        };
        let lowest = |name| {
            let numbers = values(name).filter_map(|value| value.parse::<usize>().ok());
            numbers.filter(|number| *number > 0).min()
        };
        let factor = lowest("offsets.topic.replication.factor").unwrap_or(REPLICATION_FACTOR_MAX);
        Ok(Self {
            has_registry: values("schema.registry.listener").any(|value| !value.is_empty()),
            replication_factor: i16::try_from(factor.min(brokers.len())).unwrap_or(i16::MAX),
            memory_bytes_max: lowest("schema.registry.memory.bytes"),
        })
    }
}
