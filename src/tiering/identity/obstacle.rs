//! Why an identity check does not pass.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use corelog_metadata::MetadataImage;
use corelog_metadata::health::{StoreFault, StoreFaultKind};

use crate::StoreError;

/// Why the broker may not use its store. The strings are URLs in the store.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    /// The metadata has changed during the check, no controller has answered, or a claim is too new.
    #[error("the controller has not recorded its claim to the store")]
    Undecided,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0} is not the store that holds this cluster's objects")]
    OtherStore(String),
    #[error(
        "only {vote_count} of the {broker_count} registered brokers see {store}, and the cluster's store needs a majority"
    )]
    NoMajority {
        store: String,
        vote_count: usize,
        broker_count: usize,
    },
    #[error(
        "the metadata cannot account for {0}, so another copy of this cluster has used the store"
    )]
    Unaccounted(String),
    #[error(
        "it has other addresses and another data directory than before, so it may belong to a copy of the cluster"
    )]
    UnknownSite,
}

impl Obstacle {
    /// Whether the obstacle may be transient, and so can occur in a healthy cluster.
    pub fn may_pass(&self) -> bool {
        !matches!(self, Self::OtherStore(_) | Self::Unaccounted(_))
    }

    /// The value of `remote.storage.takeover` that overrides this obstacle. It hashes the obstacle and the latest claim, which a takeover replaces.
    /// So a token works only once, and only for the obstacle that the operator has seen.
    pub fn takeover_token(&self, image: &MetadataImage) -> Option<String> {
        if matches!(self, Self::Undecided | Self::Store(_)) {
            return None;
        }
        let claim = image.store_identity().map(|identity| identity.latest.nonce);
        let hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((claim, self.to_string()));
        Some(format!("{hash:016x}"))
    }

    pub fn to_fault(&self, image: &MetadataImage) -> StoreFault {
        StoreFault {
            kind: match self {
                Self::Unaccounted(_) | Self::UnknownSite => StoreFaultKind::Conflict,
                _ => StoreFaultKind::Unusable,
            },
            reason: self.to_string(),
            takeover_token: self.takeover_token(image),
        }
    }
}
