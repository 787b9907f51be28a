//! Makes one broker's claims, and derives from them whether it may write and delete. A claim is a random id that is recorded in the metadata
//! and then written to the store, to mark the store as this cluster's.

use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;
use corelog_metadata::store_identity::{Claim, Marker, StoreIdentity};

use super::Broker;
use super::markers::{self, Markers};
use super::obstacle::Obstacle;
use super::sites::OwnSite;
use crate::key::nonce;
use crate::{Access, Store};

/// For this many check intervals after its first claim, a broker deletes nothing, and writes only if it is alone or shares its store with another
/// broker. If this cluster is a clone, the original reacts to that claim within one interval. Brokers with another store replace it within two.
const HOLD_INTERVALS: u32 = 3;

/// If failed deletions leave this many claims in the store, new manifest commits no longer trigger a new claim.
const STORED_CLAIMS_MAX: usize = 64;

pub(super) struct Claimant {
    store: Store,
    site: OwnSite,
    hold: Duration,
    first: Option<FirstClaim>,
    /// The last claim that this process has recorded in the metadata. No other broker writes it to the store, as it might see a different store.
    own: Option<Claim>,
    /// The metadata's latest claim as of the previous check.
    seen: Option<Claim>,
}

#[derive(Clone, Copy)]
struct FirstClaim {
    generation: u64,
    /// When the wait of `HOLD_INTERVALS` ends. It ends even if the claim cannot be written, so that the broker can delete from a full store.
    hold_ends_at: Monotonic,
    is_stored: bool,
    /// Whether this broker is known to use the same store as the other brokers, and not a copy of it. Also true if no other broker is unfenced.
    is_shared: bool,
}

impl Claimant {
    pub fn new(store: Store, site: OwnSite, interval: Duration) -> Self {
        let hold = interval * HOLD_INTERVALS;
        Self {
            store,
            site,
            hold,
            first: None,
            own: None,
            seen: None,
        }
    }

    pub fn has_claimed(&self) -> bool {
        self.first.is_some()
    }

    pub fn start_over(&mut self) {
        self.first = None;
    }

    /// The access that the broker has, given that a listing, begun at `listed_at`, has shown the store to be the cluster's.
    pub fn access(&self, listed_at: Monotonic) -> Access {
        match self.first {
            Some(first) if listed_at >= first.hold_ends_at => Access::Delete,
            Some(first) if first.is_shared => Access::Write,
            _ => Access::Read,
        }
    }

    /// Whether the metadata has a claim that is new to this broker, and that no broker has seen in the store yet.
    pub fn is_claim_awaited(&self, image: &MetadataImage) -> bool {
        (image.store_identity())
            .is_some_and(|identity| !identity.is_settled() && self.seen != Some(identity.latest))
    }

    /// Makes a new claim, writes it to the store, or records that it was seen there, whichever is due. `markers` must have been listed after `image`
    /// was taken, and `proof` is their [`Markers::proof`].
    pub async fn maintain(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        proof: Marker,
        markers: &Markers,
    ) -> Result<(), Obstacle> {
        let identity = image.store_identity().expect("a proof needs an identity");
        // New commits trigger a claim only if no broker has made one since the last check. So a cluster of any size makes about one per interval.
        let is_unchanged = self.seen.replace(identity.latest) == Some(identity.latest);
        let (is_own, is_stored) = (
            self.own == Some(identity.latest),
            proof == Marker::Claim(identity.latest),
        );
        if let Some(first) = &mut self.first {
            let is_alone = (image.nodes().brokers())
                .all(|other| other.is_fenced || other.node == self.site.node);
            let witnessed = if is_own { identity.base } else { proof };
            first.is_shared |= is_alone
                || matches!(witnessed, Marker::Claim(claim) if claim.generation >= first.generation);
        }
        if is_own && !is_stored {
            return self.write(broker, identity.latest).await;
        }
        if !self.first.is_some_and(|first| first.is_stored) {
            let base = if is_own { identity.base } else { proof };
            return self.claim(broker, image, base, markers).await;
        }
        if self.access(broker.now()) == Access::Read {
            return Ok(());
        }
        let has_new_commits = identity.remote_digest != image.remote_digest()
            && markers.claims().count() < STORED_CLAIMS_MAX;
        if identity.sites != self.site.all_sites(image)
            || is_unchanged && (has_new_commits || !is_stored)
        {
            return self.claim(broker, image, proof, markers).await;
        }
        if is_stored && !identity.is_settled() {
            broker
                .update(Some(StoreIdentity {
                    base: proof,
                    ..identity.clone()
                }))
                .await;
        }
        Ok(())
    }

    /// Records a new claim in the metadata, then writes it to the store. Clones made from earlier disk snapshots lack it, and so detect a conflict.
    pub async fn claim(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        base: Marker,
        markers: &Markers,
    ) -> Result<(), Obstacle> {
        let previous = image.store_identity();
        let claims = markers
            .claims()
            .chain(previous.map(|previous| previous.latest));
        let generation = claims.map(|claim| claim.generation).max().unwrap_or(0) + 1;
        let claim = Claim {
            generation,
            nonce: nonce(),
        };
        let identity = StoreIdentity {
            latest: claim,
            base,
            earlier: previous.map(StoreIdentity::history).unwrap_or_default(),
            remote_digest: image.remote_digest(),
            sites: self.site.all_sites(image),
        };
        let image = broker
            .update(Some(identity))
            .await
            .ok_or(Obstacle::Undecided)?;
        if !image
            .store_identity()
            .is_some_and(|current| current.knows(claim))
        {
            return Err(Obstacle::Undecided);
        }
        self.own = Some(claim);
        self.first.get_or_insert(FirstClaim {
            generation,
            hold_ends_at: broker.now() + self.hold,
            is_stored: false,
            is_shared: false,
        });
        self.write(broker, claim).await
    }

    async fn write(&mut self, broker: &impl Broker, claim: Claim) -> Result<(), Obstacle> {
        markers::write(
            &self.store,
            broker.image().cluster_id(),
            Marker::Claim(claim),
        )
        .await?;
        if let Some(first) = self.first.as_mut().filter(|first| !first.is_stored) {
            (first.is_stored, first.hold_ends_at) = (true, broker.now() + self.hold);
        }
        Ok(())
    }
}
