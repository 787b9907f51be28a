//! Recognizes a copy of a cluster by its brokers' sites (their addresses and data directories). That works even while the original is stopped.

use corelog_base::model::NodeId;
use corelog_metadata::store_identity::BrokerSite;
use corelog_metadata::{MetadataImage, Registration};

#[derive(Clone, Copy)]
pub(super) struct OwnSite {
    pub node: NodeId,
    pub directory_stamp: u64,
}

impl OwnSite {
    /// Whether the latest claim has this broker's addresses or its data directory.
    /// If both have changed, a known broker must first record the new site.
    pub fn is_known(self, image: &MetadataImage) -> bool {
        image.store_identity().is_none_or(|identity| {
            let recorded = identity
                .site(self.node)
                .zip(image.nodes().broker(self.node));
            recorded.is_some_and(|(site, broker)| {
                site.directory_stamp == Some(self.directory_stamp)
                    || site.addresses == addresses_of(broker)
            })
        })
    }

    pub fn is_unchanged(self, image: &MetadataImage) -> bool {
        let recorded = image
            .store_identity()
            .and_then(|identity| identity.site(self.node));
        recorded.is_some_and(|site| self.all_sites(image).contains(site))
    }

    /// The sites of all registered brokers, for the next claim.
    pub fn all_sites(self, image: &MetadataImage) -> Vec<BrokerSite> {
        let stamp_of = |node| {
            if node == self.node {
                return Some(self.directory_stamp);
            }
            image.store_identity()?.site(node)?.directory_stamp
        };
        let sites = image.nodes().brokers().map(|broker| BrokerSite {
            node: broker.node,
            addresses: addresses_of(broker),
            directory_stamp: stamp_of(broker.node),
        });
        sites.collect()
    }
}

fn addresses_of(broker: &Registration) -> String {
    let addresses = broker
        .listeners
        .iter()
        .map(|(_, address)| address.to_string());
    addresses.collect::<Vec<_>>().join(",")
}
