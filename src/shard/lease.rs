//! One shard's view of the broker's lease. Without the lease, another broker may already lead a partition that this shard believes it
//! leads.

use std::cell::Cell;

use corelog_controller::{ClusterWatch, Grant};
use corelog_io::clock::Monotonic;
use corelog_metadata::ImageVersion;

#[derive(Default)]
pub struct ShardLease {
    cluster: ClusterWatch,
    until: Cell<Monotonic>,
    /// The oldest grant whose image the shard did not have yet.
    awaited: Cell<Option<Grant>>,
    is_deserted: Cell<bool>,
    /// The cluster was deserted before the lease ran out, and has been since.
    is_unrivalled: Cell<bool>,
}

impl ShardLease {
    pub fn new(cluster: ClusterWatch) -> Self {
        Self {
            cluster,
            ..Self::default()
        }
    }

    pub fn cluster(&self) -> &ClusterWatch {
        &self.cluster
    }

    pub fn holds(&self, now: Monotonic) -> bool {
        now.max(self.cluster.disk_health().lease_revoked_until()) < self.until.get()
    }

    #[cfg(test)]
    pub fn grant_until(&self, until: Monotonic) {
        self.until.set(until);
    }

    /// See `ClusterView::is_deserted`.
    pub fn is_deserted(&self) -> bool {
        self.is_deserted.get()
    }

    /// Whether no controller can have replaced this broker: there has been none since its lease held.
    pub fn is_unrivalled(&self) -> bool {
        self.is_unrivalled.get()
    }

    /// Takes what the controller has got, for a shard whose roles are those of `version`.
    pub fn renew(&self, version: ImageVersion, now: Monotonic) {
        let Some(view) = self.cluster.view() else {
            return;
        };
        self.is_deserted.set(view.is_deserted);
        for grant in self.awaited.take().into_iter().chain([view.lease]) {
            if grant.version <= version {
                self.until.update(|it| it.max(grant.until));
            } else {
                self.awaited.update(|it| it.or(Some(grant)));
            }
        }
        self.is_unrivalled
            .update(|it| view.is_deserted && (it || self.holds(now)));
    }
}
