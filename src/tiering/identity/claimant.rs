//! Makes one broker's claims, and says what they allow it to do.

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

/// For this many intervals after its first claim, a broker deletes nothing, and writes only if another broker shares its store. The original
/// of a copied cluster answers that claim within one interval, and brokers with another store replace it within two.
const HOLD_INTERVALS: u32 = 3;

/// With this many claims in the store, because their deletion fails, commits cause no further claim.
const STORED_CLAIMS_MAX: usize = 64;

pub(super) struct Claimant {
    store: Store,
    site: OwnSite,
    hold: Duration,
    first: Option<FirstClaim>,
    /// The last claim that this process has recorded. No other broker writes it, because that broker might see another store.
    own: Option<Claim>,
    /// The latest claim at the previous check.
    seen: Option<Claim>,
}

#[derive(Clone, Copy)]
struct FirstClaim {
    generation: u64,
    /// The hold also ends if the write keeps failing, so that a full store can be emptied.
    hold_ends_at: Monotonic,
    is_stored: bool,
    /// The store is not a copy of the one that the other brokers use.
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

    /// For a store that a listing has shown to be the cluster's. The listing began at `listed_at`.
    pub fn access(&self, listed_at: Monotonic) -> Access {
        match self.first {
            Some(first) if listed_at >= first.hold_ends_at => Access::Delete,
            Some(first) if first.is_shared => Access::Write,
            _ => Access::Read,
        }
    }

    /// Whether a new claim waits for a broker to find it in the store.
    pub fn is_claim_awaited(&self, image: &MetadataImage) -> bool {
        (image.store_identity())
            .is_some_and(|identity| !identity.is_settled() && self.seen != Some(identity.latest))
    }

    /// Makes, writes or settles a claim if that is due. `proof` is from `markers`, which were listed after `image`.
    pub async fn maintain(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        proof: Marker,
        markers: &Markers,
    ) -> Result<(), Obstacle> {
        let identity = image.store_identity().expect("a proof needs an identity");
        // So a cluster of any size makes about one claim in each interval.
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

    /// A new claim makes all earlier snapshots of the cluster outdated.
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
