//! Lists, creates and deletes ACLs, and finds what a cluster does where none applies.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeConfigsRequest};

use corelog_client::acls::{Acl, AclFilter, describe};
use corelog_client::error::ErrorCode;

use super::{Failure, Link, text};

const SECURITY_DISABLED: ErrorCode = ErrorCode(54);
const ACLS_PER_REQUEST_MAX: usize = 1_000;

/// Kafka's number for the resource type BROKER.
const BROKER_RESOURCE: i8 = 4;
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const AUTHORIZER_CLASS: &str = "authorizer.class.name";

/// Who may use a resource to which no ACL applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fallback {
    Everyone,
    SuperUsers,
    /// Kafka shows that the config is set, but hides its value. Or the user may not read it.
    Unknown,
}

/// `None` if the cluster has no authorizer.
pub(crate) fn list(link: &mut Link) -> Result<Option<Vec<Acl>>, Failure> {
    // A refusal is no reason to close the connection.
    let listed = link.ask_any(|broker| match describe(broker, &AclFilter::default()) {
        Err(error) if error.breaks_connection() => Err(error),
        listed => Ok(listed),
    })?;
    match listed {
        Err(error) if error.code() == Some(SECURITY_DISABLED) => Ok(None),
        listed => Ok(Some(listed?)),
    }
}

/// Corelog allows everyone only if all brokers with an authorizer do, and ignores the others' config.
pub(crate) fn fallback(link: &mut Link) -> Result<Fallback, Failure> {
    let layout = link.layout_of(&[])?;
    let mut found = Err(Failure::retriable("the cluster lists no brokers"));
    for (id, address) in layout.node_ids.iter().zip(&layout.brokers) {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_resource_name(text(&id.to_string()))
            .with_configuration_keys(Some(vec![text(ALLOW_EVERYONE), text(AUTHORIZER_CLASS)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let results = match link.call(address, &request) {
            Ok(response) => response.results,
            Err(failure) => {
                found = found.or(Err(failure));
                continue;
            }
        };
        let Some(result) = results.first().filter(|result| result.error_code == 0) else {
            return Ok(Fallback::Unknown);
        };
        let value = |name: &str| {
            let mut configs = result.configs.iter();
            let config = configs.find(|config| config.name.as_str() == name);
            config.map(|config| config.value.as_deref().map(str::trim))
        };
        found = match (value(AUTHORIZER_CLASS), value(ALLOW_EVERYONE)) {
            (Some(Some("")), _) => found.or(Ok(Fallback::Unknown)),
            (_, Some(None)) => return Ok(Fallback::Unknown),
            (_, Some(Some(value))) if value.eq_ignore_ascii_case("true") => Ok(Fallback::Everyone),
            _ => return Ok(Fallback::SuperUsers),
        };
    }
    found
}

/// Returns the ACLs that were refused.
pub(crate) fn create<'a>(
    link: &mut Link,
    acls: &[&'a Acl],
) -> Result<Vec<(&'a Acl, Failure)>, Failure> {
    let mut refused = Vec::new();
    for chunk in acls.chunks(ACLS_PER_REQUEST_MAX) {
        let creations = chunk.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.resource_type.code())
                .with_resource_name(text(&acl.name))
                .with_resource_pattern_type(acl.pattern_type.code())
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        let results = link.call_any(&request)?.results;
        if results.len() != chunk.len() {
            return Err(Failure::retriable("the response lacks some results"));
        }
        for (acl, result) in chunk.iter().zip(results) {
            let checked = Failure::check(result.error_code, result.error_message.as_deref());
            refused.extend(checked.err().map(|failure| (*acl, failure)));
        }
    }
    Ok(refused)
}

pub(crate) fn delete(link: &mut Link, acls: &[&Acl]) -> Result<(), Failure> {
    for chunk in acls.chunks(ACLS_PER_REQUEST_MAX) {
        let filters = chunk.iter().map(|acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(acl.resource_type.code())
                .with_resource_name_filter(Some(text(&acl.name)))
                .with_pattern_type_filter(acl.pattern_type.code())
                .with_principal_filter(Some(text(&acl.principal)))
                .with_host_filter(Some(text(&acl.host)))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });
        let request = DeleteAclsRequest::default().with_filters(filters.collect());
        for result in link.call_any(&request)?.filter_results {
            Failure::check(result.error_code, result.error_message.as_deref())?;
        }
    }
    Ok(())
}
