//! `corelog topic restore`: creates a topic from the objects that a cluster has left in a remote store.

mod acls;
mod copy;
mod retention;
mod schemas;
mod source;
mod workers;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use clap::Args;
use futures_lite::future::block_on;
use indicatif::DecimalBytes;
use serde::Serialize;

use corelog_registry::Renaming;
use corelog_tiering::restore::{
    Marker, Missing, PartitionRestore, Remark, RestoreRequest, StoredTopic, Stores, TopicFolder,
};
use corelog_tiering::{Key, Store, StoreResources, TopicDescription};

use crate::cli::assignment::parse_assignment;
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::{print, print_notice, to_json};
use corelog_base::config::StoreAddress;
use corelog_base::model::{TopicId, TopicName};
use corelog_client::cluster::Cluster;
use corelog_client::configs::{ConfigSource, Resource};
use corelog_client::error::ErrorCode;
use corelog_client::topics::NewTopic;
use corelog_io::random;
use corelog_metadata::ClusterId;
use workers::map_all;

/// The timeout of the final CreateTopics request, unless `--timeout` is given. It is long because the broker first reads each partition's
/// manifest from the remote store.
const CREATE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(120);

/// The topic configs that are not restored, because they name the old cluster's brokers or source.
const DROPPED_CONFIGS: [&str; 3] = [
    corelog_base::model::mirror::MIRROR_CONFIG,
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
];

#[derive(Args, Debug)]
pub(in crate::cli) struct RestoreArguments {
    /// The topic's name in the store.
    #[arg(value_name = "TOPIC", required_unless_present = "list")]
    topic: Option<String>,
    /// List the topics in the store instead. With --from, no cluster is needed.
    #[arg(long, conflicts_with_all = ["topic_id", "new_name", "replication_factor", "set", "allow_missing", "skip_schemas"])]
    list: bool,
    /// The store to read, such as s3://bucket/prefix [default: the brokers' remote.storage.url]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// The S3-compatible server of --from [default: the brokers' remote.storage.endpoint]
    #[arg(long, value_name = "URL", requires = "from")]
    endpoint: Option<String>,
    /// Choose among several topics with the same name.
    #[arg(long, value_name = "ID")]
    topic_id: Option<String>,
    /// Give the restored topic another name, which gets the ACLs of the old one.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Number of replicas of each partition [default: as before; with too few brokers, it grows to 3 later]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic config, overriding the stored one; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, String)>,
    /// Restore even if segments or schemas are lost (their reads fail) or a log start offset is lost (deleted records may return).
    #[arg(long)]
    allow_missing: bool,
    /// Do not restore the old cluster's schemas. Records with schema ids may then decode with the wrong schema.
    #[arg(long)]
    skip_schemas: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(arguments: &RestoreArguments) -> Result<Outcome, CliError> {
    let name = arguments.topic.as_deref();
    if let Some(url) = arguments.from.as_deref().filter(|_| arguments.list) {
        let address = parse_address(url, arguments.endpoint.as_deref().unwrap_or_default())?;
        return source::list(&open(&address)?, name, arguments.json);
    }
    let mut cluster = arguments.cluster.connect()?;
    let target = Target::describe(&mut cluster)?;
    let stores = target.stores(arguments)?;
    let Some(name) = name.filter(|_| !arguments.list) else {
        return source::list(&stores.source, name, arguments.json);
    };
    let new_name = TopicName::new(arguments.new_name.as_deref().unwrap_or(name));
    let new_name = new_name.map_err(|error| CliError::Usage(error.to_string()))?;
    let source = source::find(&stores.source, name, arguments.topic_id.as_deref())?;
    let plans = plan(&stores.source, source, arguments.allow_missing)?;
    let stored = StoredTopic::merge(plans.iter().map(|plan| StoredTopic::of(&plan.manifest)));
    let stored = stored.ok_or_else(|| {
        CliError::Input(format!("topic '{name}' has been deleted from the store"))
    })?;
    source::check_description(&stored, arguments.allow_missing)?;
    let (topic, new) = target.adapt(stored.description, new_name, arguments);

    // Send a validate-only CreateTopics first, so that a topic that the cluster would reject fails before anything is copied.
    let trial = RestoreRequest {
        topic: TopicId(random::uuid()),
        manifests: Vec::new(),
    };
    cluster = arguments.cluster.connect()?;
    cluster.restore_topic(&new, trial.encode().into(), true)?;
    acls::follow_renaming(&mut cluster, name, topic.name.as_str())?;
    // Restore the schemas before the slow copy of the segments, so that no client registers another schema under one of their ids in the meantime.
    let renaming = Renaming {
        from: name,
        to: topic.name.as_str(),
    };
    let schemas = schemas::restore(arguments, &stores, (source.cluster, target.id), renaming)?;
    let marker = block_on(Marker::find_or_create(
        stores.target(),
        target.id,
        &topic.name,
        source.topic,
    ))?;
    let folder = TopicFolder {
        cluster: target.id,
        topic: marker.topic(),
        is_unfinished_restore: true,
    };
    let request = copy::copy_topic(&stores, &plans, folder, &topic).inspect_err(|_| {
        print_notice("the topic has not been created; the same command continues the restore");
    })?;
    cluster = arguments
        .cluster
        .with_default_timeout(CREATE_TIMEOUT_DEFAULT)
        .connect()?;
    create(&mut cluster, &new, &request, &marker, stores.target())?;
    // A broker may learn of the topic after the controller. The topic exists even if this fails.
    drop(cluster.created_topic(topic.name.as_str()));
    let outcome = judge(arguments, &topic, &plans);

    let restored = Restored::of(&topic, source, folder, &plans, schemas);
    print(&if arguments.json {
        to_json(&restored)
    } else {
        restored.to_string()
    })?;
    Ok(outcome)
}

/// The cluster that gets the topic.
struct Target {
    id: ClusterId,
    broker_count: usize,
    /// What a topic gets now if `default.replication.factor` is unset. Such a topic grows later.
    growing_factor: Option<i16>,
    url: String,
    endpoint: String,
}

impl Target {
    fn describe(cluster: &mut Cluster) -> Result<Self, CliError> {
        let brokers = cluster.brokers()?;
        let broker = brokers
            .first()
            .ok_or_else(|| CliError::Input("the cluster has no broker".into()))?;
        let configs = cluster.describe_configs(&Resource::Broker(broker.node))?;
        let value_of = |name: &str| {
            let entry = configs.iter().find(|entry| entry.name == name);
            entry
                .and_then(|entry| entry.value.clone())
                .unwrap_or_default()
        };
        let url = value_of("remote.storage.url");
        if value_of("remote.log.storage.system.enable") != "true" || url.is_empty() {
            return Err(CliError::Input(
                "the cluster has no remote store: set remote.log.storage.system.enable=true and remote.storage.url on all brokers".into(),
            ));
        }
        let unset_factor = configs.iter().find(|entry| {
            entry.name == "default.replication.factor" && entry.source == ConfigSource::Default
        });
        let id = Key::new(cluster.cluster_id()?).cluster_id();
        Ok(Self {
            id: id.ok_or_else(|| CliError::Input("the cluster's id is not a UUID".into()))?,
            broker_count: brokers.len(),
            growing_factor: unset_factor.and_then(|entry| entry.value.as_ref()?.parse().ok()),
            url,
            endpoint: value_of("remote.storage.endpoint"),
        })
    }

    fn stores(&self, arguments: &RestoreArguments) -> Result<Stores, CliError> {
        let own = parse_address(&self.url, &self.endpoint)?;
        let source = match (&arguments.from, &arguments.endpoint) {
            (None, _) => own.clone(),
            (Some(url), Some(endpoint)) => parse_address(url, endpoint)?,
            // Without --endpoint, use the brokers' `remote.storage.endpoint` if the URL accepts one. Only an s3:// URL does.
            (Some(url), None) => {
                parse_address(url, &self.endpoint).or_else(|_| parse_address(url, ""))?
            }
        };
        Ok(Stores {
            other_target: (source != own).then(|| open(&own)).transpose()?,
            source: open(&source)?,
        })
    }

    fn adapt(
        &self,
        mut topic: TopicDescription,
        name: TopicName,
        arguments: &RestoreArguments,
    ) -> (TopicDescription, NewTopic) {
        let stored_factor = topic.replication_factor;
        let possible_factor =
            stored_factor.min(i16::try_from(self.broker_count).unwrap_or(i16::MAX));
        let is_cut = arguments.replication_factor.is_none() && possible_factor < stored_factor;
        let growing_factor = self
            .growing_factor
            .filter(|factor| is_cut && *factor >= possible_factor);
        let possible_factor = growing_factor.unwrap_or(possible_factor);
        if is_cut && possible_factor < stored_factor {
            print_notice(&format!(
                "the replication factor is {possible_factor} instead of {stored_factor}, because the cluster has no more brokers"
            ));
        }
        topic.name = name;
        topic.replication_factor = arguments.replication_factor.unwrap_or(possible_factor);
        DROPPED_CONFIGS
            .iter()
            .for_each(|name| topic.configs.remove(name));
        topic.configs.set("remote.storage.enable", "true");
        for (name, value) in &arguments.set {
            topic.configs.set(name, value);
        }
        retention::keep_if_unknown(&mut topic);
        let mut new = new_topic(&topic);
        if growing_factor.is_some() {
            new.replication = None;
        }
        (topic, new)
    }
}

fn parse_address(url: &str, endpoint: &str) -> Result<StoreAddress, CliError> {
    StoreAddress::parse(url, endpoint).map_err(|error| CliError::Usage(error.to_string()))
}

fn open(address: &StoreAddress) -> Result<Store, CliError> {
    Store::open(address, StoreResources::OF_TOOL)
        .map_err(|error| CliError::Input(format!("{address}: {error}")))
}

/// Plans the restore of each partition that has a manifest in the remote store, in ascending order, and prints each plan's warnings.
fn plan(
    store: &Store,
    source: TopicFolder,
    allows_missing: bool,
) -> Result<Vec<PartitionRestore>, CliError> {
    let missing = if allows_missing {
        Missing::Allow
    } else {
        Missing::Fail
    };
    let partitions = block_on(source.partitions(store))?;
    let plans = map_all(&partitions, async |index| {
        PartitionRestore::plan(store, source.location(*index), missing).await
    });
    let plans = plans.inspect_err(|error| {
        if !allows_missing && (error.is_not_found() || error.is_damage()) {
            print_notice("nothing has been restored; --allow-missing restores what is left");
        }
    })?;
    let plans: Vec<_> = plans.into_iter().flatten().collect();
    for plan in &plans {
        for remark in &plan.remarks {
            let index = plan.source.partition.partition;
            print_notice(&format!("partition {index}: {remark}"));
        }
        if let Some(warning) = &plan.warning {
            let (index, end) = (plan.source.partition.partition, plan.manifest.end());
            print_notice(&format!(
                "partition {index} may be incomplete, and ends at offset {end}: {warning}"
            ));
        }
    }
    Ok(plans)
}

fn new_topic(topic: &TopicDescription) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partitions: Some(topic.partition_count),
        replication: Some(topic.replication_factor),
        settings: topic
            .configs
            .iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
    }
}

fn create(
    cluster: &mut Cluster,
    topic: &NewTopic,
    request: &RestoreRequest,
    marker: &Marker,
    store: &Store,
) -> Result<(), CliError> {
    let name = topic.name.as_str();
    match cluster.restore_topic(topic, request.encode().into(), false) {
        Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
            match cluster.topic(name) {
                // The topic has this restore's id, so an earlier request created it and only the response was lost. That is a success.
                Ok(existing) if existing.id == request.topic.0 => {}
                Err(unknown) if unknown.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    block_on(marker.delete(store))?;
                    print_notice(
                        "an earlier attempt has created the topic, which was then deleted; run the command again",
                    );
                    return Err(error.into());
                }
                _ => return Err(error.into()),
            }
        }
        created => created?,
    }
    if let Err(error) = block_on(marker.delete(store)) {
        print_notice(&format!(
            "the topic is restored, but --list shows it as unfinished: {error}"
        ));
    }
    Ok(())
}

/// Finds a fault if the topic may lack records that the store has had, unless a flag accepts that.
fn judge(
    arguments: &RestoreArguments,
    topic: &TopicDescription,
    plans: &[PartitionRestore],
) -> Outcome {
    let is_incomplete = |plan: &PartitionRestore| {
        let is_uncommitted = |remark: &Remark| matches!(remark, Remark::Uncommitted(_));
        plan.warning.is_some() || plan.remarks.iter().any(is_uncommitted)
    };
    let mut lacks_records = !arguments.allow_missing && plans.iter().any(is_incomplete);
    if let Some(retention_ms) = retention::exceeded_ms(topic, plans) {
        print_notice(&format!(
            "retention.ms={retention_ms} is deleting old records from the restored topic; to keep \
             them, delete the topic and restore it with --set retention.ms=-1"
        ));
        let mut chosen = arguments.set.iter();
        lacks_records |= !chosen.any(|(name, _)| name == retention::RETENTION_MS);
    }
    if lacks_records {
        Outcome::FoundFault
    } else {
        Outcome::Done
    }
}

/// The output of `corelog topic restore --json`.
#[derive(Debug, Serialize)]
struct Restored {
    name: String,
    topic_id: String,
    source_topic_id: String,
    source_cluster_id: String,
    replication_factor: i16,
    size_bytes: u64,
    configs: BTreeMap<String, String>,
    partitions: Vec<RestoredPartition>,
    /// Null if the topic was restored without schemas.
    added_schema_versions: Option<usize>,
}

#[derive(Debug, Serialize)]
struct RestoredPartition {
    partition: i32,
    start_offset: i64,
    end_offset: i64,
}

impl Restored {
    fn of(
        topic: &TopicDescription,
        source: TopicFolder,
        target: TopicFolder,
        plans: &[PartitionRestore],
        added_schema_versions: Option<usize>,
    ) -> Self {
        let pointers = plans
            .iter()
            .map(|plan| (plan.source.partition.partition.0, plan.manifest.pointer()));
        let pointers: BTreeMap<_, _> = pointers.collect();
        let partitions = (0..topic.partition_count).map(|partition| {
            let pointer = pointers.get(&partition);
            RestoredPartition {
                partition,
                start_offset: pointer.map_or(0, |pointer| pointer.start.0),
                end_offset: pointer.map_or(0, |pointer| pointer.end.max(pointer.start).0),
            }
        });
        Self {
            name: topic.name.to_string(),
            topic_id: target.topic.to_string(),
            source_topic_id: source.topic.to_string(),
            source_cluster_id: source.cluster.to_string(),
            replication_factor: topic.replication_factor,
            size_bytes: pointers.values().map(|pointer| pointer.size_bytes).sum(),
            configs: new_topic(topic).settings.into_iter().collect(),
            partitions: partitions.collect(),
            added_schema_versions,
        }
    }
}

impl fmt::Display for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: restored {} from cluster {}",
            self.name,
            DecimalBytes(self.size_bytes),
            self.source_cluster_id
        )?;
        if let Some(count) = self.added_schema_versions {
            write!(f, "\n  schema versions added: {count}")?;
        }
        self.partitions.iter().try_for_each(|restored| {
            write!(
                f,
                "\n  partition {}: start offset {}, end offset {}",
                restored.partition, restored.start_offset, restored.end_offset
            )
        })
    }
}
