//! `corelog acl`: adds, lists and removes ACLs.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde::Serialize;

use corelog_client::acls::{
    Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
};
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_metadata::authorizer::{HostPattern, InvalidHost};

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::table::{Align, Table};
use super::{print, print_notice, to_json};

#[derive(Debug, Subcommand)]
pub(super) enum AclCommand {
    /// Allow or deny operations, for example: corelog acl add --principal User:alice --topic orders --producer
    Add {
        #[command(flatten)]
        selection: Selection,
        /// Allow what a producer needs: Write, Describe and Create on the topics, and Write and Describe on the transactional ids.
        #[arg(long, requires = "topic", conflicts_with_all = ["operation", "deny", "on_cluster"])]
        producer: bool,
        /// Allow what a consumer needs: Read and Describe on the topics, and Read on the groups.
        #[arg(long, requires_all = ["topic", "group"], conflicts_with_all = ["operation", "deny", "on_cluster"])]
        consumer: bool,
    },
    /// List the ACLs that match all given flags. For a named resource, prefixes and wildcards that apply to it are listed too.
    List(Selection),
    /// Remove the ACLs that match all given flags. This is a dry run unless --yes is given.
    Remove {
        #[command(flatten)]
        selection: Selection,
        /// Remove the ACLs instead of only showing them.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args, Debug)]
pub(super) struct Selection {
    /// User:NAME, or User:* for every user; may be repeated.
    #[arg(long, value_name = "User:NAME", value_parser = parse_principal)]
    principal: Vec<String>,
    /// A topic, or * for all topics; may be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A consumer group, or *; may be repeated.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or *; may be repeated.
    #[arg(long, value_name = "NAME")]
    transactional_id: Vec<String>,
    /// The cluster.
    #[arg(long = "cluster")]
    on_cluster: bool,
    /// The names are prefixes.
    #[arg(long, conflicts_with = "on_cluster")]
    prefixed: bool,
    /// Comma-separated: All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite or ClusterAction.
    #[arg(long, value_name = "OPERATION", value_delimiter = ',', value_parser = parse_operation)]
    operation: Vec<Operation>,
    /// A client IP address, a CIDR range or *; may be repeated. Without it, add uses *.
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
    /// ACLs that allow. This is the default of add.
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// ACLs that deny.
    #[arg(long)]
    deny: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ClusterArguments,
}

/// An ACL, as `--json` prints it.
#[derive(Debug, Serialize)]
struct Listed {
    resource_type: String,
    pattern_type: String,
    name: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

pub(super) fn run(command: AclCommand) -> Result<Outcome, CliError> {
    match command {
        AclCommand::Add {
            selection,
            producer,
            consumer,
        } => add(&selection, producer, consumer),
        AclCommand::List(selection) => {
            let mut cluster = selection.connection.connect()?;
            show(
                &selection.find(&mut cluster, PatternFilter::Match)?,
                selection.json,
            )
        }
        AclCommand::Remove { selection, yes } => remove(&selection, yes),
    }
}

fn add(selection: &Selection, is_producer: bool, is_consumer: bool) -> Result<Outcome, CliError> {
    let resources = selection.resources();
    if selection.principal.is_empty() || resources.is_empty() {
        return Err(CliError::Usage(
            "give --principal, and --topic, --group, --transactional-id or --cluster".into(),
        ));
    }
    for host in &selection.host {
        let invalid = |error: InvalidHost| CliError::Usage(format!("--host {host}: {error}"));
        host.parse::<HostPattern>().map_err(invalid)?;
    }
    let any_host = [Acl::WILDCARD.to_owned()];
    let hosts = if selection.host.is_empty() {
        &any_host
    } else {
        selection.host.as_slice()
    };
    let mut acls = BTreeSet::new();
    for (resource_type, name) in resources {
        let mut operations = selection.operation.clone();
        operations.extend(role_operations(resource_type, is_producer, is_consumer));
        if operations.is_empty() {
            return Err(CliError::Usage(format!(
                "no operation for {resource_type} {name}: give --operation, --producer or --consumer"
            )));
        }
        for (principal, operation) in selection.principal.iter().flat_map(|principal| {
            operations
                .iter()
                .map(move |operation| (principal, *operation))
        }) {
            acls.extend(hosts.iter().map(|host| Acl {
                resource_type,
                pattern_type: selection.pattern_type(),
                name: name.to_owned(),
                principal: principal.clone(),
                host: host.clone(),
                operation,
                permission: selection.permission().unwrap_or(Permission::Allow),
            }));
        }
    }
    let acls: Vec<_> = acls.into_iter().collect();
    let results = selection.connection.connect()?.create_acls(&acls)?;
    let (mut added, mut refused) = (Vec::new(), Vec::new());
    for (acl, result) in acls.into_iter().zip(results) {
        match result {
            Ok(()) => added.push(acl),
            Err(error) => refused.push(error),
        }
    }
    if refused.is_empty() || !added.is_empty() {
        show(&added, selection.json)?;
    }
    refused.dedup_by_key(|error| error.to_string());
    if refused.is_empty() {
        Ok(Outcome::Done)
    } else {
        Err(CliError::Refused(refused))
    }
}

/// The operations that `--producer` and `--consumer` grant on a resource of this type. They match those of `kafka-acls.sh`.
fn role_operations(
    resource_type: ResourceType,
    is_producer: bool,
    is_consumer: bool,
) -> Vec<Operation> {
    use Operation::*;
    let (producing, consuming): (&[Operation], &[Operation]) = match resource_type {
        ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
        ResourceType::Group => (&[], &[Read]),
        ResourceType::TransactionalId => (&[Write, Describe], &[]),
        _ => (&[], &[]),
    };
    let producing = producing.iter().filter(|_| is_producer);
    producing
        .chain(consuming.iter().filter(|_| is_consumer))
        .copied()
        .collect()
}

/// Runs `corelog acl remove`. A resource name selects only the pattern with exactly that name, so removing one topic's ACLs leaves the
/// prefixed and wildcard ACLs in place.
fn remove(selection: &Selection, is_confirmed: bool) -> Result<Outcome, CliError> {
    if selection.principal.is_empty() && selection.resources().is_empty() {
        return Err(CliError::Usage(
            "give --principal, --topic, --group, --transactional-id or --cluster".into(),
        ));
    }
    let mut cluster = selection.connection.connect()?;
    let literal = PatternFilter::Only(PatternType::Literal);
    if !is_confirmed {
        let acls = selection.find(&mut cluster, literal)?;
        print_notice("this is a dry run; add --yes to remove these ACLs");
        return show(&acls, selection.json);
    }
    let mut removed = Vec::new();
    for filter in selection.filters(literal) {
        match cluster.delete_acls(&filter) {
            Ok(acls) => removed.extend(acls),
            Err(error) if removed.is_empty() => return Err(error.into()),
            Err(error) => return show(&removed, selection.json).and(Err(error.into())),
        }
    }
    show(&removed, selection.json)
}

impl Selection {
    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(|(resource_type, names)| {
            names.iter().map(move |name| (resource_type, name.as_str()))
        });
        named
            .chain(
                self.on_cluster
                    .then_some((ResourceType::Cluster, Acl::CLUSTER_NAME)),
            )
            .collect()
    }

    fn pattern_type(&self) -> PatternType {
        if self.prefixed {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        }
    }

    fn permission(&self) -> Option<Permission> {
        self.allow
            .then_some(Permission::Allow)
            .or(self.deny.then_some(Permission::Deny))
    }

    /// Builds one filter for each combination of the flags' values. `for_names` says how resource names match, unless `--prefixed` is given.
    fn filters(&self, for_names: PatternFilter) -> Vec<AclFilter> {
        let resources = self.resources();
        let pattern = if self.prefixed {
            PatternFilter::Only(PatternType::Prefixed)
        } else if resources.is_empty() {
            PatternFilter::Any
        } else {
            for_names
        };
        let mut filters = vec![AclFilter {
            pattern,
            permission: self.permission(),
            ..AclFilter::default()
        }];
        combine(&mut filters, &resources, |filter, (resource_type, name)| {
            (filter.resource_type, filter.name) = (Some(resource_type), Some(name.to_owned()));
        });
        combine(&mut filters, &self.principal, |filter, principal| {
            filter.principal = Some(principal)
        });
        combine(&mut filters, &self.host, |filter, host| {
            filter.host = Some(host)
        });
        combine(&mut filters, &self.operation, |filter, operation| {
            filter.operation = Some(operation)
        });
        filters
    }

    fn find(
        &self,
        cluster: &mut Cluster,
        for_names: PatternFilter,
    ) -> Result<Vec<Acl>, ClientError> {
        let mut found = BTreeSet::new();
        for filter in self.filters(for_names) {
            found.extend(cluster.acls(&filter)?);
        }
        Ok(found.into_iter().collect())
    }
}

/// Replaces each filter with one copy for each value, unless there are no values.
fn combine<T: Clone>(filters: &mut Vec<AclFilter>, values: &[T], set: impl Fn(&mut AclFilter, T)) {
    if values.is_empty() {
        return;
    }
    for filter in std::mem::take(filters) {
        for value in values {
            let mut filter = filter.clone();
            set(&mut filter, value.clone());
            filters.push(filter);
        }
    }
}

fn show(acls: &[Acl], json: bool) -> Result<Outcome, CliError> {
    let listed = acls.iter().map(|acl| Listed {
        resource_type: acl.resource_type.to_string(),
        pattern_type: acl.pattern_type.to_string(),
        name: acl.name.clone(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.to_string(),
        permission: acl.permission.to_string(),
    });
    if json {
        print(&to_json(&listed.collect::<Vec<_>>()))?;
        return Ok(Outcome::Done);
    }
    let titles = [
        "RESOURCE",
        "PATTERN",
        "NAME",
        "PRINCIPAL",
        "HOST",
        "OPERATION",
        "PERMISSION",
    ];
    let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
    for acl in listed {
        table.push([
            acl.resource_type,
            acl.pattern_type,
            acl.name,
            acl.principal,
            acl.host,
            acl.operation,
            acl.permission,
        ]);
    }
    print(&table.to_string())?;
    Ok(Outcome::Done)
}

fn parse_principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(text.to_owned()),
        _ => Err(format!("expected User:NAME, such as User:{text}")),
    }
}

/// Parses an ACL operation, ignoring case, `_` and `-`. So DescribeConfigs, DESCRIBE_CONFIGS and describe-configs are all accepted.
fn parse_operation(text: &str) -> Result<Operation, String> {
    let wanted = text.replace(['_', '-'], "");
    let names = Operation::ALL.iter().map(Operation::to_string);
    match names
        .clone()
        .position(|name| name.eq_ignore_ascii_case(&wanted))
    {
        Some(index) => Ok(Operation::ALL[index]),
        None => Err(format!(
            "expected one of {}",
            names.collect::<Vec<_>>().join(", ")
        )),
    }
}
