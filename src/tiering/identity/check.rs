//! One broker's periodic check of the store's identity. It sets the store's [`Standing`](crate::Standing).

use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_metadata::store_identity::{Claim, Marker, StoreIdentity};
use corelog_metadata::{ClusterLevel, MetadataImage};

use super::Broker;
use super::audit::{self, Holding};
use super::markers::{self, Markers};
use super::obstacle::Obstacle;
use super::sites::OwnSite;
use crate::key::nonce;
use crate::{Access, Key, Store};

/// A broker deletes nothing for this many intervals after its first claim. A running original answers the claim of its copy within one.
const DELETION_HOLD_INTERVALS: u32 = 3;

/// An obstacle that may pass by itself is reported after this many intervals.
const REPORT_DELAY_INTERVALS: u32 = 2;

/// The partitions that a broker audits before it uses the store. Their leaders' sweeps audit the others.
const AUDITED_PARTITIONS_MAX: usize = 16;

/// With this many claims in the store, because their deletion fails, commits cause no further claim.
const STORED_CLAIMS_MAX: usize = 64;

pub struct IdentityCheck {
    store: Store,
    site: OwnSite,
    interval: Duration,
    due_at: Monotonic,
    first_claim: FirstClaim,
    /// The last claim that this process has recorded. No other broker writes it, because that broker might see another store.
    own_claim: Option<Claim>,
    /// The latest claim at the previous check.
    seen_claim: Option<Claim>,
    /// Another copy has claimed the store, and this process has not answered yet.
    owes_answer: bool,
    /// A takeover has begun and not ended. Its own deletions change the obstacle, and with it the token.
    is_taking_over: bool,
    failing_since: Option<Monotonic>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FirstClaim {
    Due,
    /// The hold on deletions also ends if the write keeps failing, so that a full store can be emptied.
    Recorded(Monotonic),
    Stored(Monotonic),
}

impl IdentityCheck {
    /// `directory_stamp` differs in a copy of the broker's data directory.
    pub fn new(store: Store, node: NodeId, directory_stamp: u64, interval: Duration) -> Self {
        Self {
            store,
            site: OwnSite {
                node,
                directory_stamp,
            },
            interval,
            due_at: Monotonic::default(),
            first_claim: FirstClaim::Due,
            own_claim: None,
            seen_claim: None,
            owes_answer: false,
            is_taking_over: false,
            failing_since: None,
        }
    }

    /// Checks once in each interval, and at each call while the result is open. A cluster without tiered topics makes no request.
    pub async fn run_if_due(&mut self, broker: &impl Broker) {
        let (image, started) = (broker.image(), broker.now());
        if !image.needs_store() {
            (self.failing_since, self.due_at) = (None, started);
            self.store.standing().set_access(Access::Read);
            return self.store.standing().set_fault(None);
        }
        if started < self.due_at || !image.nodes().serves(self.site.node) {
            return;
        }
        if image.has_remote_pointers() {
            self.store.expect_objects();
        }
        let mut confirmed = None;
        let mut result = self.check(broker, &mut confirmed).await;
        let token = result
            .as_ref()
            .err()
            .and_then(|obstacle| obstacle.takeover_token(&broker.image()));
        self.is_taking_over = confirmed.is_none()
            && (self.is_taking_over || token.is_some() && token == broker.takeover_token());
        if self.is_taking_over {
            self.store.standing().set_access(Access::Read);
            result = self.take_over(broker).await.and(Err(Obstacle::Undecided));
        }
        self.publish(broker, started, confirmed, result);
    }

    fn publish(
        &mut self,
        broker: &impl Broker,
        started: Monotonic,
        confirmed: Option<Access>,
        result: Result<(), Obstacle>,
    ) {
        let standing = self.store.standing();
        match result {
            Ok(()) => {
                self.failing_since = None;
                standing.set_fault(None);
                self.due_at = started + self.interval;
            }
            Err(Obstacle::Undecided) => {}
            Err(obstacle) => {
                let since = *self.failing_since.get_or_insert(started);
                let is_lasting = !obstacle.may_pass()
                    || broker.now() >= since + self.interval * REPORT_DELAY_INTERVALS;
                if is_lasting {
                    standing.set_fault(Some(obstacle.to_fault(&broker.image())));
                    self.due_at = started + self.interval;
                }
                // One failed request does not abort the uploads in flight. Each commit checks the identity again.
                if confirmed.is_none() && (is_lasting || !matches!(obstacle, Obstacle::Store(_))) {
                    standing.set_access(Access::Read);
                }
            }
        }
        if let Some(access) = confirmed {
            standing.set_access(access);
        }
    }

    /// Sets `confirmed` if the broker may use the store, even if the upkeep of the claims then fails.
    async fn check(
        &mut self,
        broker: &impl Broker,
        confirmed: &mut Option<Access>,
    ) -> Result<(), Obstacle> {
        let (image, started) = (broker.image(), broker.now());
        let (cluster, identity) = (image.cluster_id(), image.store_identity());
        let markers = Markers::list(&self.store, cluster).await?;
        let (proof, foreign) = (markers.proof(identity), markers.foreign(identity).pop());
        if foreign.is_some() || identity.is_some() && proof.is_none() {
            let current = broker.update(None).await.ok_or(Obstacle::Undecided)?;
            if current.store_identity() != identity {
                return Err(Obstacle::Undecided);
            }
        }
        if let Some(foreign) = foreign {
            self.answer(broker, &image, proof, &markers).await;
            let key = markers::key_of(cluster, Marker::Claim(foreign));
            return Err(Obstacle::Unaccounted(self.store.url_of(&key)));
        }
        if !self.site.is_known(&image) {
            return Err(Obstacle::UnknownSite);
        }
        self.audit(broker, &image, proof.is_some()).await?;
        if image.level() < ClusterLevel::StoreIdentity {
            *confirmed = Some(Access::Delete);
            return Ok(());
        }
        let base = match proof {
            Some(proof) => proof,
            None => self.vote(&image, &markers).await?,
        };
        let written = self.renew_if_due(broker, &image, base, &markers).await;
        let (FirstClaim::Recorded(at) | FirstClaim::Stored(at)) = self.first_claim else {
            return written;
        };
        if proof.is_none() && written.is_err() {
            return written;
        }
        let may_delete = started >= at + self.interval * DELETION_HOLD_INTERVALS;
        *confirmed = Some(if may_delete {
            Access::Delete
        } else {
            Access::Write
        });
        if let Some(identity) = identity.filter(|_| may_delete && proof.is_some()) {
            for key in markers.outdated(cluster, identity) {
                self.store.delete(&key).await?;
            }
        }
        written
    }

    /// Answers the claim of another copy with a new claim, which that copy cannot account for. Then neither copy deletes anything.
    async fn answer(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        proof: Option<Marker>,
        markers: &Markers,
    ) {
        // The original may also have started just after its copy.
        let has_restarted_in_place =
            self.first_claim == FirstClaim::Due && self.site.is_unchanged(image);
        self.owes_answer |= self.store.standing().may_write() || has_restarted_in_place;
        self.store.standing().set_access(Access::Read);
        // Without a proof, the other copy has taken the store over.
        if let Some(base) = proof.filter(|_| self.owes_answer) {
            self.owes_answer = self.claim(broker, image, base, markers).await.is_err();
        }
    }

    async fn audit(
        &self,
        broker: &impl Broker,
        image: &MetadataImage,
        has_claim: bool,
    ) -> Result<(), Obstacle> {
        let (store, standing) = (&self.store, self.store.standing());
        if let Some(suspect) = standing.suspect() {
            audit::audit(store, broker, suspect, has_claim).await?;
            standing.clear_suspicion();
        }
        let is_claim_lost = !has_claim && image.store_identity().is_some();
        if has_claim && standing.may_write() {
            return Ok(());
        }
        let other_store = || Err(Obstacle::OtherStore(store.url_of(&Key::default())));
        let count_max = if is_claim_lost {
            usize::MAX
        } else {
            AUDITED_PARTITIONS_MAX
        };
        let mut has_objects = false;
        let mut expects_objects = is_claim_lost && image.remote_deletions().next().is_some();
        for partition in audit::candidates(image).into_iter().take(count_max) {
            match audit::audit(store, broker, partition, has_claim).await? {
                Holding::NothingExpected => {}
                Holding::Nothing | Holding::Part if is_claim_lost => return other_store(),
                Holding::Nothing => expects_objects = true,
                Holding::Part | Holding::Manifest => has_objects = true,
            }
            if standing.may_write() && !is_claim_lost && (has_objects || !expects_objects) {
                break;
            }
        }
        if expects_objects && !has_objects && !has_claim {
            return other_store();
        }
        Ok(())
    }

    /// Returns this broker's vote once the store has those of a majority.
    async fn vote(&self, image: &MetadataImage, markers: &Markers) -> Result<Marker, Obstacle> {
        let own = self.own_vote(image)?;
        if !markers.has(own) {
            markers::write(&self.store, image.cluster_id(), own).await?;
        }
        let votes = image.nodes().brokers().map(markers::vote_of);
        let vote_count = votes
            .filter(|vote| *vote == own || markers.has(*vote))
            .count();
        let broker_count = image.nodes().brokers().count();
        if 2 * vote_count <= broker_count {
            let store = self.store.url_of(&Key::default());
            return Err(Obstacle::NoMajority {
                store,
                vote_count,
                broker_count,
            });
        }
        Ok(own)
    }

    fn own_vote(&self, image: &MetadataImage) -> Result<Marker, Obstacle> {
        let registration = image.nodes().broker(self.site.node);
        registration
            .map(markers::vote_of)
            .ok_or(Obstacle::Undecided)
    }

    /// A new claim makes all earlier snapshots of the cluster outdated.
    async fn renew_if_due(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        base: Marker,
        markers: &Markers,
    ) -> Result<(), Obstacle> {
        let Some(identity) = image
            .store_identity()
            .filter(|own| markers.proof(Some(own)).is_some())
        else {
            return self.claim(broker, image, base, markers).await;
        };
        // So a cluster of any size makes about one claim in each interval.
        let is_unchanged = self.seen_claim.replace(identity.latest) == Some(identity.latest);
        let is_stored = base == Marker::Claim(identity.latest);
        if !is_stored && self.own_claim == Some(identity.latest) {
            return self.write(broker, identity.latest).await;
        }
        let has_new_commits = identity.remote_digest != image.remote_digest()
            && markers.claims().count() < STORED_CLAIMS_MAX;
        if !matches!(self.first_claim, FirstClaim::Stored(_))
            || identity.sites != self.site.all_sites(image)
            || is_unchanged && (has_new_commits || !is_stored)
        {
            return self.claim(broker, image, base, markers).await;
        }
        Ok(())
    }

    async fn claim(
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
        let claim = Claim {
            generation: claims.map(|claim| claim.generation).max().unwrap_or(0) + 1,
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
        (self.own_claim, self.seen_claim) = (Some(claim), Some(claim));
        if self.first_claim == FirstClaim::Due {
            self.first_claim = FirstClaim::Recorded(broker.now());
        }
        self.write(broker, claim).await
    }

    async fn write(&mut self, broker: &impl Broker, claim: Claim) -> Result<(), Obstacle> {
        markers::write(
            &self.store,
            broker.image().cluster_id(),
            Marker::Claim(claim),
        )
        .await?;
        if let FirstClaim::Recorded(_) = self.first_claim {
            self.first_claim = FirstClaim::Stored(broker.now());
        }
        Ok(())
    }

    /// Makes the store this cluster's, whatever it holds.
    async fn take_over(&mut self, broker: &impl Broker) -> Result<(), Obstacle> {
        let store = self.store.clone();
        tracing::warn!(
            "taking over {}, as remote.storage.takeover asks",
            store.url_of(&Key::default())
        );
        let cluster = broker.image().cluster_id();
        let markers = Markers::list(&store, cluster).await?;
        let image = broker.update(None).await.ok_or(Obstacle::Undecided)?;
        for partition in audit::candidates(&image) {
            audit::delete_unaccounted(&store, broker, partition).await?;
        }
        if image.level() >= ClusterLevel::StoreIdentity {
            let vote = self.own_vote(&image)?;
            markers::write(&store, cluster, vote).await?;
            self.first_claim = FirstClaim::Due;
            self.claim(broker, &broker.image(), vote, &markers).await?;
        }
        for claim in markers.claims() {
            store
                .delete(&markers::key_of(cluster, Marker::Claim(claim)))
                .await?;
        }
        (self.is_taking_over, self.owes_answer) = (false, false);
        Ok(())
    }
}
