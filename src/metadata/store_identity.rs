//! Ties a cluster to its remote store with a chain of claims. Each claim is recorded here before it is written to the store.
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

/// Rule: the cluster's store always has `base`.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StoreIdentity {
    /// The broker that recorded it may not have written it to the store.
    pub latest: Claim,
    /// The newest marker that a broker has seen in the store.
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

    /// From now on, a copy of the store from before `latest` is another store.
    pub fn is_settled(&self) -> bool {
        self.base == Marker::Claim(self.latest)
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

    /// `None` unless this identity settles or directly follows the one in `image`.
    pub fn grant(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let is_next = image
            .store_identity()
            .map_or(self.earlier.is_empty(), |current| {
                if self.latest == current.latest {
                    return self.is_settled() && !current.is_settled();
                }
                let is_base_kept = matches!(self.base, Marker::Vote { .. })
                    || [current.base, Marker::Claim(current.latest)].contains(&self.base);
                is_base_kept && self.earlier.last() == Some(&current.latest)
            });
        (is_next && image.level().allows(ClusterLevel::StoreIdentity))
            .then(|| MetadataRecord::StoreIdentitySet(Box::new(self.clone())))
    }
}
