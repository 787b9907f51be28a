//! What each broker declares about its security configs, so that other nodes can follow it.
//!
//! A broker declares in the log entry that registers it. A broker without `authorizer.class.name`
//! declares no authorizer configs, and its earlier ones stay.
//!
//! A declaration is stored as the dynamic config of a negative node id. Every release keeps such a
//! config and none uses it, so declarations need no cluster level and hold during an upgrade.

use super::image::{MetadataImage, pairs};
use super::record::MetadataRecord;
use corelog_base::config::{AuthorizerConfig, Overrides};
use corelog_base::model::NodeId;

/// Present while a client listener of the broker asks for a login.
const ASKS_FOR_LOGIN: &str = "asks.for.login";

/// Maps a broker's id to the negative id that holds its declaration, and back.
fn key_of(node: NodeId) -> NodeId {
    NodeId(!node.0)
}

fn storing(node: NodeId, declaration: &Overrides) -> MetadataRecord {
    MetadataRecord::BrokerSettingsReplaced {
        node_id: Some(key_of(node).0),
        settings: pairs(declaration),
    }
}

impl MetadataImage {
    /// The declarations of registered and of removed brokers.
    pub(super) fn declarations(&self) -> impl Iterator<Item = (NodeId, &Overrides)> {
        let stored = self.all_broker_settings();
        stored.filter_map(|(key, configs)| Some((key_of(key.filter(|key| key.0 < 0)?), configs)))
    }

    /// Whether a client listener of any registered broker asks for a login.
    pub fn asks_for_login(&self) -> bool {
        self.declarations().any(|(node, configs)| {
            configs.get(ASKS_FOR_LOGIN).is_some() && self.nodes().broker(node).is_some()
        })
    }

    /// The record that stores the declaration of the broker `node`, unless it is stored already.
    pub fn declare(
        &self,
        node: NodeId,
        authorizer: Option<&Overrides>,
        asks_for_login: bool,
    ) -> Option<MetadataRecord> {
        let stored = self.broker_settings(Some(key_of(node)));
        let mut declaration = authorizer.unwrap_or(&stored).clone();
        if asks_for_login {
            declaration.set(ASKS_FOR_LOGIN, "true");
        } else {
            declaration.remove(ASKS_FOR_LOGIN);
        }
        (declaration != stored).then(|| storing(node, &declaration))
    }

    /// The records that accompany the removal of `node`. Its authorizer configs replace those of
    /// the brokers that were removed earlier, so that an outdated policy never returns.
    pub fn retire_declarations(&self, node: NodeId) -> Vec<MetadataRecord> {
        let own = self.broker_settings(Some(key_of(node)));
        if self.nodes().broker(node).is_none() || AuthorizerConfig::from_declaration(&own).is_none()
        {
            return Vec::new();
        }
        self.declarations()
            .filter(|(other, _)| self.nodes().broker(*other).is_none())
            .map(|(other, _)| storing(other, &Overrides::default()))
            .collect()
    }
}
