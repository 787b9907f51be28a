//! The sender of an HTTP request, and what the ACLs let that sender see.

use std::net::IpAddr;
use std::sync::Arc;

use corelog_base::config::AuthorizerConfig;
use corelog_base::model::Principal;
use corelog_metadata::authorizer::{Authorizer, Operation, Resource};
use corelog_metadata::health::detailed::ClusterState;
use corelog_metadata::{Acls, MetadataImage};

/// No topic can have this name.
const HIDDEN_TOPIC: &str = "(hidden)";

#[derive(Clone)]
pub(super) struct Viewer {
    /// `None`: the listener requires a login, and the request has none.
    pub(super) principal: Option<Principal>,
    pub(super) host: IpAddr,
    pub(super) config: Arc<AuthorizerConfig>,
    /// `None` until the node has caught up with the metadata log. Until then an authorizer admits only super users.
    pub(super) image: Option<Arc<MetadataImage>>,
}

impl Viewer {
    pub(super) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(principal) = &self.principal else {
            return false;
        };
        let allows = |acls: &Acls, config: &AuthorizerConfig| {
            let host = self.host;
            let authorizer = Authorizer {
                acls,
                config,
                principal,
                host,
            };
            authorizer.rights_on(resource).includes(operation)
        };
        match &self.image {
            Some(image) => allows(image.acls(), &self.config),
            None => {
                let mut config = AuthorizerConfig::clone(&self.config);
                config.allows_without_acl = false;
                allows(&Acls::default(), &config)
            }
        }
    }

    pub(super) fn sees_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, Resource::Topic(name))
    }

    pub(super) fn sees_group(&self, id: &str) -> bool {
        self.may(Operation::Describe, Resource::Group(id))
    }

    /// For verdicts, which must count the partitions of all topics.
    pub(super) fn hide_names(&self, mut cluster: ClusterState) -> ClusterState {
        for topic in &mut cluster.topics {
            if !self.sees_topic(&topic.name) {
                HIDDEN_TOPIC.clone_into(&mut topic.name);
            }
        }
        cluster
    }
}

#[cfg(test)]
impl Viewer {
    pub(super) fn anonymous(config: AuthorizerConfig) -> Self {
        Self {
            principal: Some(Principal::anonymous()),
            host: std::net::Ipv4Addr::LOCALHOST.into(),
            config: Arc::new(config),
            image: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_super_users_see_anything_before_the_acls_are_loaded() {
        let mut config = AuthorizerConfig::default();
        assert!(Viewer::anonymous(config.clone()).sees_topic("t"));
        (config.is_enabled, config.allows_without_acl) = (true, true);
        assert!(!Viewer::anonymous(config.clone()).sees_topic("t"));
        config.super_users.push("User:ANONYMOUS".into());
        assert!(Viewer::anonymous(config).sees_topic("t"));
    }
}
