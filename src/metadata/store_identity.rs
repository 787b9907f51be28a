//! What ties a cluster to its remote store: a chain of claims, each recorded here before it is written to the store.
//!
//! A store without the latest claims is another store. A claim in the store that the metadata lacks comes from another copy of the cluster.
//! `src/tiering/identity/README.md` has the protocol. The archived layouts are part of the file format.

use super::image::MetadataImage;
use super::level::ClusterLevel;
use super::record::MetadataRecord;
use corelog_base::model::NodeId;

/// Older claims are forgotten, and their objects count as garbage.
const CLAIMS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Claim {
    pub generation: u64,
    /// Random, so that two copies of a cluster never make the same claim.
    pub nonce: u64,
}

/// An object in the store's identity folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Marker {
    Claim(Claim),
    /// One incarnation of a broker sees this store, which has no claim yet.
    Vote {
        node: NodeId,
        incarnation: u128,
    },
}

/// Where a broker ran at the latest claim.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct BrokerSite {
    pub node: NodeId,
    /// The advertised addresses.
    pub addresses: String,
    /// Differs in a file-level copy of the data directory. `None` until the broker itself has made a claim.
    pub directory_stamp: Option<u64>,
}

/// Rule: the cluster's store always has `base` or `latest`.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StoreIdentity {
    /// The broker that recorded it may not have written it to the store.
    pub latest: Claim,
    /// The marker that this broker saw in the store.
    pub base: Marker,
    /// The claims before `latest`, oldest first.
    pub earlier: Vec<Claim>,
    /// [`MetadataImage::remote_digest`] at the latest claim.
    pub remote_digest: u64,
    pub sites: Vec<BrokerSite>,
}

impl StoreIdentity {
    /// The `earlier` of the next identity.
    pub fn history(&self) -> Vec<Claim> {
        let forgotten_count = (self.earlier.len() + 1).saturating_sub(CLAIMS_MAX);
        [&self.earlier[forgotten_count..], &[self.latest]].concat()
    }

    pub fn knows(&self, claim: Claim) -> bool {
        claim == self.latest || self.base == Marker::Claim(claim) || self.earlier.contains(&claim)
    }

    pub fn is_forgotten(&self, claim: Claim) -> bool {
        self.earlier.len() == CLAIMS_MAX && claim.generation < self.earlier[0].generation
    }

    pub fn site(&self, node: NodeId) -> Option<&BrokerSite> {
        self.sites.iter().find(|site| site.node == node)
    }

    /// `None` unless this identity directly follows the one in `image`.
    pub fn grant(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let current = image.store_identity().map(|current| &current.latest);
        (image.level().allows(ClusterLevel::StoreIdentity) && current == self.earlier.last())
            .then(|| MetadataRecord::StoreIdentitySet(Box::new(self.clone())))
    }
}
