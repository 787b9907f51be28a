//! Ties a cluster to its remote store with a chain of *claims*. A claim is a generation and a random number, which a broker records in the
//! metadata and then writes to the store as an object.
//!
//! A store without the latest claims is not this cluster's store. A claim in the store that the metadata lacks comes from a clone of the cluster.
//! `src/tiering/identity/README.md` has the protocol. The archived layouts are part of the file format.

use super::image::MetadataImage;
use super::record::MetadataRecord;
use corelog_base::model::NodeId;

/// The limit on the length of `StoreIdentity::earlier`. Older claims are forgotten, and their objects in the remote store count as garbage.
const CLAIMS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Claim {
    pub generation: u64,
    /// Random, so that a cluster and a clone of it never make the same claim.
    pub nonce: u64,
}

/// An object that marks a remote store as this cluster's. It is in the store's folder `<cluster id>/identity/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Marker {
    Claim(Claim),
    /// Written by one broker process to a store that no claim marks as the cluster's yet. If the brokers see different stores, the store with
    /// the votes of a majority of them gets the first claim.
    Vote {
        node: NodeId,
        incarnation: u128,
    },
}

/// A broker's addresses and data directory when the cluster last claimed its remote store. They tell the original broker from a clone.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct BrokerSite {
    pub node: NodeId,
    /// The advertised addresses.
    pub addresses: String,
    /// Identifies the data directory, and differs in a file-level copy of it. `None` until the broker itself has made a claim.
    pub directory_stamp: Option<u64>,
}

/// The cluster's claims on its remote store: random ids that are both in the metadata and in the store, and so mark the store as this
/// cluster's. Invariant: the cluster's store always contains the object `base`.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct StoreIdentity {
    /// The newest claim. The broker that recorded it in the metadata may not have written it to the remote store.
    pub latest: Claim,
    /// The newest identity object (claim or vote) that a broker has seen in the remote store.
    pub base: Marker,
    /// The claims before `latest`, oldest first.
    pub earlier: Vec<Claim>,
    /// The checksum over all partitions' manifests ([`MetadataImage::remote_digest`]) when the claim `latest` was made.
    pub remote_digest: u64,
    pub sites: Vec<BrokerSite>,
}

impl StoreIdentity {
    /// The claims to keep as `earlier` when a new claim replaces `latest`.
    pub fn history(&self) -> Vec<Claim> {
        let forgotten_count = (self.earlier.len() + 1).saturating_sub(CLAIMS_MAX);
        [&self.earlier[forgotten_count..], &[self.latest]].concat()
    }

    /// Whether a broker has seen the claim `latest` in the remote store. From then on, a copy of the store without it counts as another store.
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

    /// The metadata record that stores this identity. `None` unless it is the next step after the identity in `image`: it either records that
    /// the latest claim was seen in the store, or adds the next claim.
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
        is_next.then(|| MetadataRecord::StoreIdentitySet(Box::new(self.clone())))
    }
}
