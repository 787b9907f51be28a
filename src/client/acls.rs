//! Creates, lists and deletes ACLs.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{ApiKey, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

use super::acls_v0;
use super::cluster::Cluster;
use super::connection::Connection;
use super::error::ClientError;
pub use corelog_metadata::{
    Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType,
};

impl Cluster {
    /// Returns one result for each ACL. Creating an ACL that exists succeeds.
    pub fn create_acls(
        &mut self,
        acls: &[Acl],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let creations = acls.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.resource_type.code())
                .with_resource_name(acl.name.clone().into())
                .with_resource_pattern_type(acl.pattern_type.code())
                .with_principal(acl.principal.clone().into())
                .with_host(acl.host.clone().into())
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        self.ask(&self.contact(), |broker| {
            let results = broker.call(&request)?.results;
            expect_count(broker, results.len(), acls.len())?;
            let results = acls.iter().zip(results).map(|(acl, result)| {
                let about = format!("{} {}", acl.resource_type, acl.name);
                broker.refuse_error(
                    ApiKey::CreateAcls,
                    &about,
                    result.error_code,
                    result.error_message.as_deref(),
                )
            });
            Ok(results.collect())
        })
    }

    /// The ACLs that `filter` selects, sorted.
    pub fn acls(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        self.ask(&self.contact(), |broker| describe(broker, filter))
    }

    /// Deletes the ACLs that `filter` selects, and returns them sorted.
    pub fn delete_acls(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let request = DeleteAclsRequest::default().with_filters(vec![wire_filter(filter)]);
        self.ask(&self.contact(), |broker| {
            let results = broker.call(&request)?.filter_results;
            expect_count(broker, results.len(), 1)?;
            let result = &results[0];
            broker.refuse_error(
                ApiKey::DeleteAcls,
                "the ACLs",
                result.error_code,
                result.error_message.as_deref(),
            )?;
            let mut acls = Vec::new();
            for acl in &result.matching_acls {
                broker.refuse_error(
                    ApiKey::DeleteAcls,
                    &acl.resource_name,
                    acl.error_code,
                    acl.error_message.as_deref(),
                )?;
                let codes = [
                    acl.resource_type,
                    acl.pattern_type,
                    acl.operation,
                    acl.permission_type,
                ];
                acls.push(decode(
                    broker,
                    codes,
                    [&acl.resource_name, &acl.principal, &acl.host],
                )?);
            }
            acls.sort();
            Ok(acls)
        })
    }
}

/// The ACLs that `filter` selects on one broker, sorted.
pub fn describe(broker: &mut Connection, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
    let filter = wire_filter(filter);
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(filter.resource_type_filter)
        .with_resource_name_filter(filter.resource_name_filter)
        .with_pattern_type_filter(filter.pattern_type_filter)
        .with_principal_filter(filter.principal_filter)
        .with_host_filter(filter.host_filter)
        .with_operation(filter.operation)
        .with_permission_type(filter.permission_type);
    let response = if acls_v0::is_needed(broker) {
        acls_v0::describe(broker, &request)?
    } else {
        broker.call(&request)?
    };
    broker.refuse_error(
        ApiKey::DescribeAcls,
        "the ACLs",
        response.error_code,
        response.error_message.as_deref(),
    )?;
    let mut acls = Vec::new();
    for pattern in &response.resources {
        for entry in &pattern.acls {
            let codes = [
                pattern.resource_type,
                pattern.pattern_type,
                entry.operation,
                entry.permission_type,
            ];
            acls.push(decode(
                broker,
                codes,
                [&pattern.resource_name, &entry.principal, &entry.host],
            )?);
        }
    }
    acls.sort();
    Ok(acls)
}

fn wire_filter(filter: &AclFilter) -> DeleteAclsFilter {
    let any = AclFilter::ANY_CODE;
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type.map_or(any, ResourceType::code))
        .with_resource_name_filter(filter.name.clone().map(Into::into))
        .with_pattern_type_filter(filter.pattern.code())
        .with_principal_filter(filter.principal.clone().map(Into::into))
        .with_host_filter(filter.host.clone().map(Into::into))
        .with_operation(filter.operation.map_or(any, Operation::code))
        .with_permission_type(filter.permission.map_or(any, Permission::code))
}

fn decode(
    broker: &Connection,
    [resource_type, pattern_type, operation, permission]: [i8; 4],
    [name, principal, host]: [&StrBytes; 3],
) -> Result<Acl, ClientError> {
    let unknown = |field| {
        broker.protocol(format!(
            "an ACL of '{}' has an unknown {field}",
            name.as_str()
        ))
    };
    Ok(Acl {
        resource_type: ResourceType::from_code(resource_type)
            .ok_or_else(|| unknown("resource type"))?,
        pattern_type: PatternType::from_code(pattern_type)
            .ok_or_else(|| unknown("pattern type"))?,
        name: name.to_string(),
        principal: principal.to_string(),
        host: host.to_string(),
        operation: Operation::from_code(operation).ok_or_else(|| unknown("operation"))?,
        permission: Permission::from_code(permission).ok_or_else(|| unknown("permission type"))?,
    })
}

fn expect_count(broker: &Connection, count: usize, expected: usize) -> Result<(), ClientError> {
    if count != expected {
        return Err(broker.protocol(format!("{count} results for {expected} items")));
    }
    Ok(())
}
