//! Adds a broker whose authorizer configs differ from the cluster's to a health report. That is a
//! warning: the broker enforces ACLs anyway, and a rolling restart that changes these configs must
//! be able to wait for a healthy cluster.

use super::problem::{Problem, ProblemKind, RESTART_COMMAND, Remedy};
use super::verdict::HealthReport;
use crate::{AclPolicy, Acls};
use corelog_base::config::AuthorizerConfig;
use corelog_base::model::NodeId;

/// The config in which a broker is more permissive than the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizerMismatch {
    NoAuthorizer,
    AllowsEveryone,
    SuperUsers,
}

impl AuthorizerMismatch {
    pub fn find(own: &AuthorizerConfig, acls: &Acls) -> Option<Self> {
        if !own.is_enabled {
            return acls.bind_all_nodes().then_some(Self::NoAuthorizer);
        }
        let AclPolicy::Enforced(cluster) = acls.policy() else {
            return None;
        };
        if own.allows_without_acl && !cluster.allows_without_acl {
            return Some(Self::AllowsEveryone);
        }
        let is_common = |user| cluster.super_users.contains(user);
        (!own.super_users.iter().all(is_common)).then_some(Self::SuperUsers)
    }

    /// The config's name, which is also the form for a DescribeLogDirs response.
    pub fn config(self) -> &'static str {
        match self {
            Self::NoAuthorizer => "authorizer.class.name",
            Self::AllowsEveryone => "allow.everyone.if.no.acl.found",
            Self::SuperUsers => "super.users",
        }
    }

    pub fn decode(text: &str) -> Option<Self> {
        let all = [Self::NoAuthorizer, Self::AllowsEveryone, Self::SuperUsers];
        all.into_iter().find(|mismatch| mismatch.config() == text)
    }
}

impl HealthReport {
    pub fn add_authorizer_mismatch(&mut self, node: NodeId, mismatch: AuthorizerMismatch) {
        let config = mismatch.config();
        let same = format!("give all brokers the same {config}, and restart those that change");
        let (summary, fix) = match mismatch {
            AuthorizerMismatch::NoAuthorizer => (
                format!(
                    "broker {node} has no {config}, but enforces ACLs because the cluster does"
                ),
                format!(
                    "set {config}={} there and restart it; to turn ACLs off, \
                     restart every broker with the empty value {config}=",
                    AuthorizerConfig::CLASS
                ),
            ),
            AuthorizerMismatch::AllowsEveryone => (
                format!("broker {node} ignores its {config}=true, because another broker lacks it"),
                same,
            ),
            AuthorizerMismatch::SuperUsers => (
                format!("broker {node} has {config} that another broker lacks"),
                same,
            ),
        };
        let problem = Problem::of_nodes(ProblemKind::AuthorizerMismatch, summary, &[], &[]);
        self.problems.push(Problem {
            nodes: vec![node.0],
            ..problem.with([Remedy::new(fix, RESTART_COMMAND)])
        });
    }
}
