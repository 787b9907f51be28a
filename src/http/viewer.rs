//! The sender of an HTTP request, and what the ACLs let that sender see.

use std::net::IpAddr;
use std::sync::Arc;

use corelog_base::config::AuthorizerConfig;
use corelog_base::model::Principal;
use corelog_metadata::authorizer::{Authorizer, Operation, Resource, Rights};
use corelog_metadata::health::ClusterState;
use corelog_metadata::{Acls, MetadataImage, ResourceType};

/// The placeholder for a topic that the viewer may not see. It is not a legal topic name.
const HIDDEN_TOPIC: &str = "(hidden)";

#[derive(Clone)]
pub struct Viewer {
    /// `None` if the listener requires a login and the request has none. Such a viewer has no rights.
    pub principal: Option<Principal>,
    pub host: IpAddr,
    pub config: Arc<AuthorizerConfig>,
    /// `None` until the node has caught up with the metadata log. Until then an authorizer admits only super users.
    pub image: Option<Arc<MetadataImage>>,
}

impl Viewer {
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let (resource_type, name) = resource.type_and_name();
        self.rights_on(resource_type, &[name]).includes(operation)
    }

    /// The operations that the ACLs allow this viewer on one resource, which is known under all of `names`.
    pub fn rights_on(&self, resource_type: ResourceType, names: &[&str]) -> Rights {
        let Some(principal) = &self.principal else {
            return Rights::NONE;
        };
        let rights = |acls: &Acls, config: &AuthorizerConfig| {
            let host = self.host;
            let authorizer = Authorizer {
                acls,
                config,
                principal,
                host,
            };
            authorizer.rights_on_names(resource_type, names)
        };
        match &self.image {
            Some(image) => rights(image.acls(), &self.config),
            None => {
                let mut config = AuthorizerConfig::clone(&self.config);
                config.allows_without_acl = false;
                rights(&Acls::default(), &config)
            }
        }
    }

    pub fn sees_cluster(&self) -> bool {
        self.may(Operation::Describe, Resource::Cluster)
    }

    /// The principal that the viewer has proved. `None` also for `User:ANONYMOUS`.
    pub fn user(&self) -> Option<&Principal> {
        self.principal
            .as_ref()
            .filter(|principal| **principal != Principal::anonymous())
    }

    pub fn sees_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, Resource::Topic(name))
    }

    pub fn sees_group(&self, id: &str) -> bool {
        self.may(Operation::Describe, Resource::Group(id))
    }

    /// Replaces the names of topics that the viewer may not see. The topics stay in the list, because cluster health must count all partitions.
    pub fn hide_names(&self, mut cluster: ClusterState) -> ClusterState {
        for topic in &mut cluster.topics {
            if !self.sees_topic(&topic.name) {
                HIDDEN_TOPIC.clone_into(&mut topic.name);
            }
        }
        cluster
    }
}

impl Viewer {
    /// Creates a viewer for an unauthenticated client on localhost, at a time when the ACLs are not loaded yet.
    pub fn anonymous(config: AuthorizerConfig) -> Self {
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
