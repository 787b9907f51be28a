//! Markers: the claim and vote objects that mark a store as this cluster's. Only their names matter, so one listing reads them all.
//!
//! ```text
//! <cluster id>/identity/claim-<generation, 12 digits>-<nonce, 16 hex digits>
//!                      /vote-<node id>-<incarnation, 32 hex digits>
//! ```

use corelog_base::model::NodeId;
use corelog_metadata::store_identity::{Claim, Marker, StoreIdentity};
use corelog_metadata::{ClusterId, MetadataImage, Registration};

use super::Broker;
use crate::{Key, Store, StoreError};

const CONTENT: &str = "This object ties a Corelog cluster to its store. Do not delete it.\n";

pub(super) struct Markers {
    found: Vec<Marker>,
    /// The temporary files that interrupted writes have left in a `file://` store.
    unfinished: Vec<(Marker, Key)>,
}

impl Markers {
    pub async fn list(store: &Store, cluster: ClusterId) -> Result<Self, StoreError> {
        let (mut found, mut unfinished, mut after) = (Vec::new(), Vec::new(), None);
        loop {
            let listing = store.list(&folder(cluster), after.as_ref()).await?;
            for listed in listing.objects {
                match listed.key.upload_target() {
                    Some(target) => unfinished.extend(parse(&target).zip(Some(listed.key))),
                    None => found.extend(parse(&listed.key)),
                }
            }
            after = listing.next;
            if after.is_none() {
                return Ok(Self { found, unfinished });
            }
        }
    }

    pub fn has(&self, marker: Marker) -> bool {
        self.found.contains(&marker)
    }

    pub fn claims(&self) -> impl DoubleEndedIterator<Item = Claim> {
        self.found.iter().filter_map(|marker| match marker {
            Marker::Claim(claim) => Some(*claim),
            Marker::Vote { .. } => None,
        })
    }

    /// The newest marker that proves this store to be the cluster's.
    pub fn proof(&self, identity: Option<&StoreIdentity>) -> Option<Marker> {
        let (base, latest) = (identity?.base, Marker::Claim(identity?.latest));
        self.has(base)
            .then(|| if self.has(latest) { latest } else { base })
    }

    /// The claims that another copy of the cluster has made. `identity` must be newer than the listing, or this cluster's own may be among them.
    pub fn foreign(&self, identity: Option<&StoreIdentity>) -> Vec<Claim> {
        let is_own =
            |claim: Claim| identity.is_some_and(|own| own.knows(claim) || own.is_forgotten(claim));
        self.claims().filter(|claim| !is_own(*claim)).collect()
    }

    /// The keys of the markers that can be deleted: all except `identity.base` and the latest claim.
    pub fn outdated(&self, cluster: ClusterId, identity: &StoreIdentity) -> Vec<Key> {
        let is_outdated =
            |marker: Marker| marker != identity.base && marker != Marker::Claim(identity.latest);
        let found = self
            .found
            .iter()
            .map(|marker| (*marker, key_of(cluster, *marker)));
        (found.chain(self.unfinished.iter().cloned()))
            .filter_map(|(marker, key)| is_outdated(marker).then_some(key))
            .collect()
    }
}

/// Whether the store has this cluster's claim, and no other cluster's, right now. May wrongly return false while the broker's metadata lags.
pub async fn is_own_store(store: &Store, broker: &impl Broker) -> Result<bool, StoreError> {
    let before = broker.image();
    let markers = Markers::list(store, before.cluster_id()).await?;
    Ok(is_own(&markers, &before, &broker.image()))
}

/// `before` and `after` are the metadata from before and after the listing. If the metadata has no claim yet, any store without a claim passes.
fn is_own(markers: &Markers, before: &MetadataImage, after: &MetadataImage) -> bool {
    let has_proof = before.store_identity().is_none_or(|identity| {
        let is_newer = |claim: Claim| claim.generation > identity.latest.generation;
        markers.has(identity.base)
            || markers.proof(after.store_identity()).is_some()
            || markers.claims().any(is_newer)
    });
    has_proof && markers.foreign(after.store_identity()).is_empty()
}

pub(super) async fn write(
    store: &Store,
    cluster: ClusterId,
    marker: Marker,
) -> Result<(), StoreError> {
    store.put(&key_of(cluster, marker), CONTENT).await
}

pub(super) fn vote_of(broker: &Registration) -> Marker {
    let (node, incarnation) = (broker.node, broker.incarnation);
    Marker::Vote { node, incarnation }
}

fn folder(cluster: ClusterId) -> Key {
    Key::of_cluster(cluster).join("identity")
}

pub(super) fn key_of(cluster: ClusterId, marker: Marker) -> Key {
    folder(cluster).join(match marker {
        Marker::Claim(Claim { generation, nonce }) => {
            format!("claim-{generation:012}-{nonce:016x}")
        }
        Marker::Vote { node, incarnation } => format!("vote-{node}-{incarnation:032x}"),
    })
}

fn parse(key: &Key) -> Option<Marker> {
    let (kind, rest) = key.as_str().rsplit('/').next()?.split_once('-')?;
    let (number, random) = rest.split_once('-')?;
    match kind {
        "claim" if number.len() == 12 => Some(Marker::Claim(Claim {
            generation: number.parse().ok()?,
            nonce: u64::from_str_radix(random, 16).ok()?,
        })),
        "vote" => Some(Marker::Vote {
            node: NodeId(number.parse().ok()?),
            incarnation: u128::from_str_radix(random, 16).ok()?,
        }),
        _ => None,
    }
}
