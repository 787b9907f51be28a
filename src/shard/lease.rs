//! One shard's view of the broker's lease: the period in which the broker knows that the controller will not fence it. Without the lease,
//! another broker may already lead a partition that this shard believes it leads.

use std::cell::Cell;

use corelog_controller::{ClusterWatch, Grant};
use corelog_io::clock::Monotonic;
use corelog_metadata::ImageVersion;

#[derive(Default)]
pub struct ShardLease {
    cluster: ClusterWatch,
    until: Cell<Monotonic>,
    /// The oldest lease renewal that does not apply yet, because it requires a newer metadata image than the shard has.
    awaited: Cell<Option<Grant>>,
    is_deserted: Cell<bool>,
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

    /// Whether at least half of the controller quorum's voters have exited, so that there can be no active controller.
    pub fn is_deserted(&self) -> bool {
        self.is_deserted.get()
    }

    /// Extends the lease to the latest renewal that the node has received. `version` is the metadata image whose leader and follower roles the
    /// shard has applied. A renewal that needs a newer image takes effect only in a later call.
    pub fn renew(&self, version: ImageVersion) {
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
    }
}
