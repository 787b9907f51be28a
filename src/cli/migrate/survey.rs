//! Reads a running cluster for the checks, and records what could not be read.

use std::collections::BTreeSet;

use super::findings::{Area, Findings, Verdict};
use super::{broker_configs, groups, security, topics};
use corelog_base::model::limits::MEMBERS_MAX;
use corelog_client::acls::{Acl, AclFilter};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::configs::Resource;
use corelog_client::error::{ClientError, ErrorCode};
use corelog_client::metadata::ClusterMetadata;
use corelog_client::share::is_share_type;

const TOPIC_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(29);
const GROUP_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(30);
const CLUSTER_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(31);
const SECURITY_DISABLED: ErrorCode = ErrorCode(54);
const GRANT: &str =
    "grant this principal Describe and DescribeConfigs on the cluster and on all topics";
const RETRY: &str =
    "run the check again when all brokers answer, or review this part with Kafka's tools";

pub(super) fn check_cluster(
    cluster: &mut Cluster,
    findings: &mut Findings,
) -> Result<(), ClientError> {
    let metadata = cluster.metadata(Topics::All)?;
    check_brokers(cluster, &metadata, findings);
    check_topics(cluster, &metadata, findings);
    find_hidden(cluster, &metadata, findings);
    if let Some(acls) = read(acls(cluster), Area::Acls, "cluster", findings) {
        security::check_acls(&acls, findings);
    }
    if let Some(users) = read(
        cluster.scram_credentials(None),
        Area::Users,
        "cluster",
        findings,
    ) {
        security::check_users(&users, findings);
    }
    if let Some(quotas) = read(cluster.quotas(), Area::Quotas, "cluster", findings) {
        security::check_quotas(&quotas, findings);
    }
    if let Some(features) = read(
        cluster.finalized_features(),
        Area::Features,
        "cluster",
        findings,
    ) {
        groups::check_features(&features, findings);
    }
    Ok(())
}

/// Lists all ACLs. The list is empty if the cluster has no authorizer.
pub(in crate::cli) fn acls(cluster: &mut Cluster) -> Result<Vec<Acl>, ClientError> {
    match cluster.acls(&AclFilter::default()) {
        Err(error) if error.code() == Some(SECURITY_DISABLED) => Ok(Vec::new()),
        result => result,
    }
}

fn check_brokers(cluster: &mut Cluster, metadata: &ClusterMetadata, findings: &mut Findings) {
    let count = metadata.brokers.len();
    findings.limit(Area::Brokers, "cluster", "nodes", count, MEMBERS_MAX);
    for broker in &metadata.brokers {
        let subject = format!("broker {}", broker.node);
        let configs = cluster.describe_configs(&Resource::Broker(broker.node));
        if let Some(entries) = read(configs, Area::Brokers, &subject, findings) {
            broker_configs::check_described(&subject, &entries, count, findings);
        }
        if let Some(listed) = read(cluster.groups_of(broker), Area::Groups, &subject, findings) {
            groups::check_groups(&listed, findings);
            for listed in listed
                .iter()
                .filter(|listed| is_share_type(&listed.group_type))
            {
                let configs = cluster.describe_group_configs(&listed.group);
                if let Some(entries) = read(configs, Area::Groups, &listed.group, findings) {
                    groups::check_configs(&listed.group, &entries, findings);
                }
            }
        }
    }
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let nodes: BTreeSet<_> = partitions
        .flat_map(|partition| &partition.replicas)
        .collect();
    for node in nodes
        .into_iter()
        .filter(|node| metadata.address_of(**node).is_none())
    {
        findings.add(
            Verdict::Unread,
            Area::Brokers,
            &format!("broker {node}"),
            "the broker is down",
            RETRY,
        );
    }
}

fn check_topics(cluster: &mut Cluster, metadata: &ClusterMetadata, findings: &mut Findings) {
    topics::check_names_and_sizes(&metadata.topics, findings);
    let own = metadata
        .topics
        .iter()
        .filter(|topic| !topics::is_internal(topic));
    let names: Vec<String> = own.map(|topic| topic.name.clone()).collect();
    let described = read(
        cluster.describe_topic_configs(&names),
        Area::Topics,
        "cluster",
        findings,
    );
    for (topic, configs) in described.unwrap_or_default() {
        match configs {
            Ok(entries) => topics::check_configs(&topic, &entries, findings),
            Err(code) => {
                let problem = format!("cannot read the configs: {code}");
                findings.add(
                    Verdict::Unread,
                    Area::Topics,
                    &topic,
                    &problem,
                    remedy(Some(code)),
                );
            }
        }
    }
}

fn find_hidden(cluster: &mut Cluster, metadata: &ClusterMetadata, findings: &mut Findings) {
    match hidden_topics(cluster, metadata) {
        Ok(topics) => {
            for topic in topics {
                findings.add(
                    Verdict::Unread,
                    Area::Topics,
                    &topic,
                    "the principal may not describe these topics",
                    GRANT,
                );
            }
        }
        Err(error) if error.code() == Some(CLUSTER_AUTHORIZATION_FAILED) => {
            for area in [Area::Topics, Area::Groups] {
                let problem = "the list may be incomplete, because the principal may not describe the cluster";
                findings.add(Verdict::Unread, area, "cluster", problem, GRANT);
            }
        }
        Err(error) => {
            let problem = format!("cannot tell whether the list is complete: {error}");
            let remedy = missing_api(&error)
                .map_or(RETRY, |_| "compare it with a super user's list of topics");
            findings.add(Verdict::Unread, Area::Topics, "cluster", &problem, remedy);
        }
    }
}

/// Returns the topics that the principal may not describe. Metadata and ListGroups silently omit such resources, but DescribeLogDirs names all
/// topics. It needs Describe on the cluster, so its success also proves that ListGroups is complete.
pub(in crate::cli) fn hidden_topics(
    cluster: &mut Cluster,
    metadata: &ClusterMetadata,
) -> Result<Vec<String>, ClientError> {
    let mut unlisted = BTreeSet::new();
    for broker in &metadata.brokers {
        let replicas = cluster.describe_log_dirs(broker)?.replica_sizes;
        unlisted.extend(replicas.into_keys().map(|replica| replica.topic));
    }
    for topic in &metadata.topics {
        unlisted.remove(&topic.name);
    }
    if unlisted.is_empty() {
        return Ok(Vec::new());
    }
    // Ask for the missing topics by name, and keep those that are denied. A topic that was just created or deleted is also missing from `metadata`.
    let named = cluster
        .metadata(Topics::Named(&Vec::from_iter(unlisted)))?
        .topics;
    let denied = named
        .into_iter()
        .filter(|topic| topic.error == TOPIC_AUTHORIZATION_FAILED);
    Ok(denied.map(|topic| topic.name).collect())
}

fn read<T>(
    result: Result<T, ClientError>,
    area: Area,
    subject: &str,
    findings: &mut Findings,
) -> Option<T> {
    let record = |error: &ClientError| match missing_api(error) {
        Some(api) => add_missing_api(&api, area, subject, findings),
        None => {
            let remedy = remedy(error.code());
            findings.add(Verdict::Unread, area, subject, &error.to_string(), remedy);
        }
    };
    result.inspect_err(record).ok()
}

fn missing_api(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Version { api, .. } => Some(format!("{api:?}")),
        ClientError::Refused { api, code, .. } if *code == ErrorCode::UNSUPPORTED_VERSION => {
            Some(format!("{api:?}"))
        }
        _ => None,
    }
}

/// No retry helps here. Topics and groups can move without users, quotas and ACLs, so their
/// absence leaves the check complete.
fn add_missing_api(api: &str, area: Area, subject: &str, findings: &mut Findings) {
    let (verdict, remedy) = match area {
        Area::Users => (
            Verdict::Differs,
            "if clients use SCRAM, list the users with kafka-configs.sh --zookeeper HOST:PORT --describe --entity-type users, and create each with `corelog user create`",
        ),
        Area::Quotas => (
            Verdict::Differs,
            "list the quotas with kafka-configs.sh --zookeeper HOST:PORT --describe, for --entity-type users and clients, and set each with `corelog quota set`",
        ),
        Area::Acls => (
            Verdict::Differs,
            "list the permissions with the cluster's own tools, and add each with `corelog acl add`",
        ),
        Area::Brokers | Area::Topics | Area::Groups | Area::Features => (
            Verdict::Unread,
            "the check needs the APIs of Kafka 1.1 or later; check each node's file with --config instead",
        ),
    };
    let problem = format!("this Kafka lacks {api}, so these can be neither checked nor copied");
    findings.add(verdict, area, subject, &problem, remedy);
}

fn remedy(code: Option<ErrorCode>) -> &'static str {
    match code {
        Some(TOPIC_AUTHORIZATION_FAILED | CLUSTER_AUTHORIZATION_FAILED) => GRANT,
        Some(GROUP_AUTHORIZATION_FAILED) => {
            "grant this principal DescribeConfigs on the share groups"
        }
        _ => RETRY,
    }
}
