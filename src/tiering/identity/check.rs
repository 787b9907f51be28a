//! One broker's periodic check that the remote store is this cluster's, and that no copy of the cluster uses it. The result is the store's
//! [`Standing`](crate::Standing). `README.md` in this folder explains claims, votes and takeovers.

use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;
use corelog_metadata::store_identity::Marker;

use super::Broker;
use super::audit::{self, Holding};
use super::claimant::Claimant;
use super::markers::{self, Markers};
use super::obstacle::Obstacle;
use super::sites::OwnSite;
use crate::{Access, Key, Store};

/// A failure that may be transient is reported as a fault only after it has lasted for this many check intervals.
const REPORT_DELAY_INTERVALS: u32 = 2;

/// How many partitions a broker audits (compares with the metadata) before it uses the store. Their leaders' periodic sweeps audit the others.
const AUDITED_PARTITIONS_MAX: usize = 16;

/// A broker that may not write to the store reports a fault if the check has stayed undecided for this many intervals.
const UNDECIDED_INTERVALS_MAX: u32 = 24;

pub struct IdentityCheck {
    store: Store,
    site: OwnSite,
    interval: Duration,
    due_at: Monotonic,
    claimant: Claimant,
    /// The store has this cluster's claim and has passed the audit. This is remembered because a broker that audited before each attempt to claim
    /// would lose every race with other brokers.
    is_audited: bool,
    /// The URL of an object that the last audit found in the store, but that this cluster's metadata does not explain.
    unaccounted: Option<String>,
    decided_at: Option<Monotonic>,
    /// Another copy of the cluster has claimed the store, and this process has not yet answered with a claim of its own.
    owes_answer: bool,
    /// The `remote.storage.takeover` token of an unfinished takeover. It is kept because the takeover's own deletions change the expected token.
    takeover: Option<String>,
    failing_since: Option<Monotonic>,
}

impl IdentityCheck {
    /// `directory_stamp` identifies the broker's data directory by inode and creation time, so it differs in a copy of that directory.
    pub fn new(store: Store, node: NodeId, directory_stamp: u64, interval: Duration) -> Self {
        let site = OwnSite {
            node,
            directory_stamp,
        };
        Self {
            claimant: Claimant::new(store.clone(), site, interval),
            store,
            site,
            interval,
            due_at: Monotonic::default(),
            is_audited: false,
            unaccounted: None,
            decided_at: None,
            owes_answer: false,
            takeover: None,
            failing_since: None,
        }
    }

    /// Runs the check once per interval, and at each call while its result is undecided.
    /// A cluster without tiered topics sends no request to the store.
    pub async fn run_if_due(&mut self, broker: &impl Broker) {
        let (image, started) = (broker.image(), broker.now());
        if !image.needs_store() {
            (self.failing_since, self.decided_at, self.due_at) = (None, None, started);
            self.store.standing().set_access(Access::Read);
            return self.store.standing().set_fault(None);
        }
        let is_awaited = self.failing_since.is_none() && self.claimant.is_claim_awaited(&image);
        if started < self.due_at && !is_awaited || !image.nodes().serves(self.site.node) {
            return;
        }
        if image.has_remote_pointers() {
            self.store.expect_objects();
        }
        let mut verified = None;
        let mut result = self.check(broker, &mut verified).await;
        let token = result
            .as_ref()
            .err()
            .and_then(|obstacle| obstacle.takeover_token(&broker.image()));
        let asked = broker.takeover_token().filter(|_| verified.is_none());
        let is_accepted = asked == token || asked == self.takeover;
        self.takeover = asked.filter(|_| is_accepted);
        if self.takeover.is_some() {
            self.store.standing().set_access(Access::Read);
            result = self.take_over(broker).await.and(Err(Obstacle::Undecided));
        }
        self.publish(broker, started, verified, result);
    }

    fn publish(
        &mut self,
        broker: &impl Broker,
        started: Monotonic,
        verified: Option<Access>,
        result: Result<(), Obstacle>,
    ) {
        let standing = self.store.standing();
        if !matches!(result, Err(Obstacle::Undecided)) {
            self.decided_at = None;
        }
        let open_for = broker.now().since(*self.decided_at.get_or_insert(started));
        match result {
            Ok(()) => {
                self.failing_since = None;
                standing.set_fault(None);
                self.due_at = started + self.interval;
            }
            Err(Obstacle::Undecided)
                if standing.may_write() || open_for < self.interval * UNDECIDED_INTERVALS_MAX => {}
            Err(obstacle) => {
                self.is_audited &= obstacle.may_pass();
                let since = *self.failing_since.get_or_insert(started);
                let is_lasting = !obstacle.may_pass()
                    || broker.now() >= since + self.interval * REPORT_DELAY_INTERVALS;
                if is_lasting {
                    standing.set_fault(Some(obstacle.to_fault(&broker.image())));
                    self.due_at = started + self.interval;
                }
                // One failed request does not revoke write access, which would abort the uploads in flight. Each commit checks the identity again.
                if verified.is_none() && (is_lasting || !matches!(obstacle, Obstacle::Store(_))) {
                    standing.set_access(Access::Read);
                }
            }
        }
        if let Some(access) = verified {
            standing.set_access(access);
        }
    }

    /// Runs one check. Sets `verified` to the access that the broker has to the store, even if writing or deleting claims then fails.
    async fn check(
        &mut self,
        broker: &impl Broker,
        verified: &mut Option<Access>,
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
        // Keep the fault while remote deletions are pending: the object's topic may be deleted or no longer tiered, and cannot be audited again.
        if let Some(object) = self.unaccounted.clone()
            && image.remote_deletions().next().is_some()
        {
            return Err(Obstacle::Unaccounted(object));
        }
        let audited = self.audit(broker, &image, proof.is_some()).await;
        match &audited {
            Err(Obstacle::Unaccounted(object)) => self.unaccounted = Some(object.clone()),
            Ok(_)
                if self.unaccounted.is_some()
                    && broker.image().remote_deletions().next().is_some() =>
            {
                return Err(Obstacle::Undecided);
            }
            Ok(_) => self.unaccounted = None,
            Err(_) => {}
        }
        let has_objects = audited?;
        self.is_audited = proof.is_some();
        let Some((identity, proof)) = identity.zip(proof) else {
            let vote = self.vote(&image, &markers).await;
            // If the vote cannot be written, allow deletions: a store that is full at the upgrade accepts no vote until something is deleted.
            let is_trusted =
                identity.is_none() && (has_objects || self.store.standing().may_delete());
            *verified =
                (is_trusted && matches!(vote, Err(Obstacle::Store(_)))).then_some(Access::Delete);
            self.claimant.claim(broker, &image, vote?, &markers).await?;
            return Err(Obstacle::Undecided);
        };
        let written = self
            .claimant
            .maintain(broker, &image, proof, &markers)
            .await;
        let access = *verified.insert(self.claimant.access(started));
        if access == Access::Read {
            return written.and(Err(Obstacle::Undecided));
        }
        if access == Access::Delete {
            for key in markers.outdated(cluster, identity) {
                self.store.delete(&key).await?;
            }
        }
        written
    }

    /// Answers the claim of another copy of the cluster with a new claim, which that copy's metadata lacks. Then neither copy deletes anything.
    async fn answer(
        &mut self,
        broker: &impl Broker,
        image: &MetadataImage,
        proof: Option<Marker>,
        markers: &Markers,
    ) {
        // The original cluster must also answer if it has started just after its copy, and so has no write access yet.
        let has_restarted_in_place = !self.claimant.has_claimed() && self.site.is_unchanged(image);
        self.owes_answer |= self.store.standing().may_write() || has_restarted_in_place;
        self.store.standing().set_access(Access::Read);
        // Do not answer if this cluster's own claim (`proof`) is gone: the other copy has then taken the store over.
        if let Some(base) = proof.filter(|_| self.owes_answer) {
            self.owes_answer = self
                .claimant
                .claim(broker, image, base, markers)
                .await
                .is_err();
        }
    }

    /// Compares the objects of some partitions with the metadata. Returns whether it has found objects of this cluster.
    async fn audit(
        &self,
        broker: &impl Broker,
        image: &MetadataImage,
        has_claim: bool,
    ) -> Result<bool, Obstacle> {
        let (store, standing) = (&self.store, self.store.standing());
        if let Some(suspect) = standing.suspect() {
            audit::audit(store, broker, suspect, has_claim).await?;
            standing.clear_suspicion();
        }
        let is_claim_lost = !has_claim && image.store_identity().is_some();
        if has_claim && self.is_audited {
            return Ok(true);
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
        Ok(has_objects)
    }

    /// Writes this broker's vote to the store. Returns that vote once the store has the votes of a majority of the registered brokers.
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

    /// Claims the store for this cluster, and deletes the claims of other copies of the cluster and the objects that they have uploaded.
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
        let vote = self.own_vote(&image)?;
        markers::write(&store, cluster, vote).await?;
        self.claimant.start_over();
        self.claimant
            .claim(broker, &broker.image(), vote, &markers)
            .await?;
        for claim in markers.claims() {
            store
                .delete(&markers::key_of(cluster, Marker::Claim(claim)))
                .await?;
        }
        (self.takeover, self.unaccounted, self.owes_answer) = (None, None, false);
        Ok(())
    }
}
