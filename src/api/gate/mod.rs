//! The gate (the authorization layer) checks every request before its handler runs. `rules` has one rule for each API. The gate itself
//! answers a request that is denied as a whole. If an API authorizes each topic or group separately, its handler asks the connection's [`Gate`].
//!
//! Owns: the rule of each API, the responses to denied requests, and each connection's cached decisions.
//! Must never know: how a decision follows from the ACLs, or how a client proved its identity.
//! Runs on: the shard that holds the client's connection.
//! After a crash: nothing here survives.

mod connection;
mod denials;
mod rules;

use kafka_protocol::ResponseError;

pub use connection::GateState;
pub use corelog_metadata::authorizer::{Operation, Resource, Rights};
pub(super) use rules::{Verdict, judge};

/// Checks one client's rights against the newest ACLs. Authorize before looking up a resource, so that a denial does not reveal whether
/// the resource exists.
pub trait Gate {
    fn rights_on(&self, resource: Resource<'_>) -> Rights;

    fn may_write_some_topic(&self) -> bool;

    /// Logs and counts a denial.
    fn note_denial(&self, operation: Operation, resource: Resource<'_>);

    /// Checks a right without logging or counting a denial. Use it to filter listings, or when another right can also allow the request.
    fn may_quietly(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.rights_on(resource).includes(operation)
    }

    /// Checks that the client may perform `operation` on `resource`. If not, logs and counts the denial and returns Kafka's authorization error.
    fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ResponseError> {
        if self.may_quietly(operation, resource) {
            return Ok(());
        }
        Err(self.deny(operation, resource))
    }

    /// Like `authorize`, but the same right on the cluster is enough too.
    fn authorize_or_cluster(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ResponseError> {
        if self.may_quietly(operation, Resource::Cluster) {
            return Ok(());
        }
        self.authorize(operation, resource)
    }

    fn deny(&self, operation: Operation, resource: Resource<'_>) -> ResponseError {
        self.note_denial(operation, resource);
        match resource {
            Resource::Topic(_) => ResponseError::TopicAuthorizationFailed,
            Resource::Group(_) => ResponseError::GroupAuthorizationFailed,
            Resource::TransactionalId(_) => ResponseError::TransactionalIdAuthorizationFailed,
            Resource::Cluster => ResponseError::ClusterAuthorizationFailed,
        }
    }
}

/// The error message that accompanies the error code of a denial.
pub const DENIED: &str = "authorization failed";
