//! DescribeAcls (key 29), CreateAcls (key 30) and DeleteAcls (key 31), versions 1 to 3. KIP-140, KIP-290 (prefixed patterns).
//!
//! Without an authorizer they answer SECURITY_DISABLED, as Kafka does. MirrorMaker 2 relies on that code.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::{message, text};
use corelog_controller::{ControllerCommand, Reply, SecurityChangeError};
use corelog_metadata::authorizer::{HostPattern, InvalidHost};
use corelog_metadata::{
    Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
};

const NO_AUTHORIZER: &str = "No Authorizer is configured on the broker";

/// An error code and its message.
type Refusal = (ResponseError, Option<StrBytes>);

pub async fn describe(
    context: impl AdminContext,
    request: DescribeAclsRequest,
    _version: i16,
) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let response = DescribeAclsResponse::default();
    let acls = match require_authorizer(&context).and_then(|()| filter_of(&filter)) {
        Ok(filter) => context.image().acls().matching(&filter),
        Err((error, reason)) => {
            return response
                .with_error_code(error.code())
                .with_error_message(reason);
        }
    };
    let patterns = acls.chunk_by(|one, other| {
        (one.resource_type, one.pattern_type, &one.name)
            == (other.resource_type, other.pattern_type, &other.name)
    });
    response
        .with_error_message(None)
        .with_resources(patterns.map(described_pattern).collect())
}

pub async fn create(
    context: impl AdminContext,
    request: CreateAclsRequest,
    _version: i16,
) -> CreateAclsResponse {
    let command = |acls, reply| ControllerCommand::CreateAcls { acls, reply };
    let results = change(&context, &request.creations, acl_of, command).await;
    let results = results.into_iter().map(|result| {
        let (code, reason) = result
            .err()
            .map_or((0, None), |(error, reason)| (error.code(), reason));
        AclCreationResult::default()
            .with_error_code(code)
            .with_error_message(reason)
    });
    CreateAclsResponse::default().with_results(results.collect())
}

pub async fn delete(
    context: impl AdminContext,
    request: DeleteAclsRequest,
    _version: i16,
) -> DeleteAclsResponse {
    let command = |filters, reply| ControllerCommand::DeleteAcls { filters, reply };
    let results = change(&context, &request.filters, filter_of, command).await;
    let results = results.into_iter().map(|result| match result {
        Ok(deleted) => DeleteAclsFilterResult::default()
            .with_error_message(None)
            .with_matching_acls(deleted.iter().map(|acl| deleted_acl(acl)).collect()),
        Err((error, reason)) => DeleteAclsFilterResult::default()
            .with_error_code(error.code())
            .with_error_message(reason),
    });
    DeleteAclsResponse::default().with_filter_results(results.collect())
}

/// Sends the valid items to the controller, and returns one result per item of the request.
async fn change<Wire, Item: Clone, Done: Send + 'static>(
    context: &impl AdminContext,
    items: &[Wire],
    parse: fn(&Wire) -> Result<Item, Refusal>,
    command: impl FnOnce(Vec<Item>, Reply<Vec<Result<Done, SecurityChangeError>>>) -> ControllerCommand,
) -> Vec<Result<Done, Refusal>> {
    if let Err(refusal) = require_authorizer(context) {
        return items.iter().map(|_| Err(refusal.clone())).collect();
    }
    let items: Vec<_> = items.iter().map(parse).collect();
    let valid = items.iter().flatten().cloned().collect();
    let results = context
        .controller()
        .ask(|reply| command(valid, reply))
        .await;
    let mut results = results.map(Vec::into_iter);
    let result_of = |item: Result<Item, Refusal>| {
        item?;
        let results = results
            .as_mut()
            .map_err(|gone| (error_code::CONTROLLER_GONE, message(gone)))?;
        let result = results.next().expect("the controller answers each item");
        result.map_err(|error| (error_code::of_security_change(&error), message(error)))
    };
    items.into_iter().map(result_of).collect()
}

fn require_authorizer(context: &impl AdminContext) -> Result<(), Refusal> {
    if (context.image().acls()).are_enforced(&context.config().authorizer) {
        return Ok(());
    }
    Err((
        ResponseError::SecurityDisabled,
        Some(StrBytes::from_static_str(NO_AUTHORIZER)),
    ))
}

fn acl_of(creation: &AclCreation) -> Result<Acl, Refusal> {
    let acl = Acl {
        resource_type: known(
            "resource type",
            creation.resource_type,
            ResourceType::from_code,
        )?,
        pattern_type: known(
            "pattern type",
            creation.resource_pattern_type,
            PatternType::from_code,
        )?,
        name: creation.resource_name.to_string(),
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: known("operation", creation.operation, Operation::from_code)?,
        permission: known(
            "permission type",
            creation.permission_type,
            Permission::from_code,
        )?,
    };
    if acl.name.is_empty() || acl.host.is_empty() {
        return Err(invalid("the resource name and the host must not be empty"));
    }
    if acl.resource_type == ResourceType::Cluster && acl.name != Acl::CLUSTER_NAME {
        return Err(invalid(format!(
            "the name of the cluster resource is {}",
            Acl::CLUSTER_NAME
        )));
    }
    if !acl.principal.contains(':') {
        return Err(invalid("the principal must have the form User:NAME"));
    }
    // Like Kafka, accept an ACL whose host is not an IP address. Such an ACL matches no client.
    match acl.host.parse::<HostPattern>() {
        Ok(_) | Err(InvalidHost::Address) => Ok(acl),
        Err(error @ InvalidHost::Range) => Err(invalid(error)),
    }
}

fn filter_of(filter: &DeleteAclsFilter) -> Result<AclFilter, Refusal> {
    let owned = |field: &Option<StrBytes>| field.as_ref().map(ToString::to_string);
    Ok(AclFilter {
        resource_type: known_or_any(
            "resource type",
            filter.resource_type_filter,
            ResourceType::from_code,
        )?,
        pattern: known(
            "pattern type",
            filter.pattern_type_filter,
            PatternFilter::from_code,
        )?,
        name: owned(&filter.resource_name_filter),
        principal: owned(&filter.principal_filter),
        host: owned(&filter.host_filter),
        operation: known_or_any("operation", filter.operation, Operation::from_code)?,
        permission: known_or_any(
            "permission type",
            filter.permission_type,
            Permission::from_code,
        )?,
    })
}

fn known<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, Refusal> {
    from_code(code).ok_or_else(|| invalid(format!("{code} is not a valid {field} here")))
}

fn known_or_any<T>(
    field: &str,
    code: i8,
    from_code: fn(i8) -> Option<T>,
) -> Result<Option<T>, Refusal> {
    (code != AclFilter::ANY_CODE)
        .then(|| known(field, code, from_code))
        .transpose()
}

fn invalid(reason: impl std::fmt::Display) -> Refusal {
    (ResponseError::InvalidRequest, message(reason))
}

/// Builds one resource entry of a DescribeAcls response. `acls` must not be empty, and all must have the same resource pattern.
fn described_pattern(acls: &[Arc<Acl>]) -> DescribeAclsResource {
    let entries = acls.iter().map(|acl| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    });
    DescribeAclsResource::default()
        .with_resource_type(acls[0].resource_type.code())
        .with_resource_name(text(&acls[0].name))
        .with_pattern_type(acls[0].pattern_type.code())
        .with_acls(entries.collect())
}

fn deleted_acl(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type.code())
        .with_resource_name(text(&acl.name))
        .with_pattern_type(acl.pattern_type.code())
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
