//! Decides whether a broker's store is the cluster's, and whether another copy of the cluster uses it. `README.md` in this folder has the
//! protocol.

mod audit;
mod check;
mod claimant;
mod markers;
mod obstacle;
mod sites;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;
use corelog_metadata::store_identity::StoreIdentity;

pub use check::IdentityCheck;
pub use markers::is_own_store;

/// What the identity check needs from its broker.
pub trait Broker {
    fn now(&self) -> Monotonic;

    fn image(&self) -> Arc<MetadataImage>;

    /// Returns the metadata after catching up with the controller, or `None` if no controller has answered. Also asks the controller to record
    /// `identity`, which it does only if `identity` is a valid successor of the current one.
    fn update(
        &self,
        identity: Option<StoreIdentity>,
    ) -> impl Future<Output = Option<Arc<MetadataImage>>>;

    /// The value of `remote.storage.takeover`.
    fn takeover_token(&self) -> Option<String>;
}
