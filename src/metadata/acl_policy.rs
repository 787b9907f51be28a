//! Whether and how ACLs apply in the whole cluster, derived from what the brokers declare.
//!
//! A broker declares its authorizer configs in the log entry that registers it. A broker without
//! `authorizer.class.name` declares nothing, and its earlier declaration stays.
//!
//! A declaration is stored as the dynamic config of a negative node id. Every release keeps such a
//! config and none uses it, so the rule needs no cluster level and holds during an upgrade.

use std::collections::BTreeMap;

use super::image::{MetadataImage, pairs};
use super::nodes::Nodes;
use super::record::MetadataRecord;
use corelog_base::config::{AuthorizerConfig, Overrides};
use corelog_base::model::NodeId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AclPolicy {
    /// No broker has declared anything. Brokers up to release 0.5.0 never do, so stored ACLs are
    /// the only sign of their authorizers. Such ACLs apply, without super users.
    #[default]
    Undeclared,
    /// No registered broker has an authorizer, and one has turned it off by name.
    Off,
    /// What all registered brokers with an authorizer allow.
    Enforced(AuthorizerConfig),
}

impl AclPolicy {
    pub(super) fn derive(configs: &BTreeMap<Option<NodeId>, Overrides>, nodes: &Nodes) -> Self {
        let mut policy = Self::Undeclared;
        for (key, configs) in configs.range(Some(NodeId(i32::MIN))..Some(NodeId(0))) {
            let (Some(key), Some(declared)) = (key, AuthorizerConfig::from_declaration(configs))
            else {
                continue;
            };
            let is_registered = nodes.broker(declaration_key(*key)).is_some();
            match (&mut policy, declared.is_enabled) {
                (Self::Undeclared, false) => policy = Self::Off,
                (Self::Enforced(common), true) if is_registered => {
                    common.allows_without_acl &= declared.allows_without_acl;
                    (common.super_users).retain(|user| declared.super_users.contains(user));
                }
                (_, true) if is_registered => policy = Self::Enforced(declared),
                _ => {}
            }
        }
        policy
    }
}

/// Maps a broker's id to the negative id that holds its declaration, and back.
fn declaration_key(node: NodeId) -> NodeId {
    NodeId(!node.0)
}

impl MetadataImage {
    /// The record that stores `declaration` for the broker `node`, unless it is stored already.
    pub fn declare_authorizer(
        &self,
        node: NodeId,
        declaration: &Overrides,
    ) -> Option<MetadataRecord> {
        let key = declaration_key(node);
        (self.broker_settings(Some(key)) != *declaration).then(|| {
            MetadataRecord::BrokerSettingsReplaced {
                node_id: Some(key.0),
                settings: pairs(declaration),
            }
        })
    }
}
