//! The SCRAM credentials of the cluster's users (KIP-554).

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_base::model::{ScramCredential, ScramMechanism};

/// All SCRAM credentials, by user and mechanism. Every user in the map has at least one credential.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScramCredentials(BTreeMap<Arc<str>, Arc<BTreeMap<ScramMechanism, Stored>>>);

#[derive(Clone, Debug, Eq)]
struct Stored {
    credential: ScramCredential,
    /// Keeps its address through changes of the password, but not through a deletion. It exists
    /// only in memory, so a snapshot renews it.
    lineage: Arc<()>,
}

impl PartialEq for Stored {
    fn eq(&self, other: &Self) -> bool {
        self.credential == other.credential
    }
}

impl ScramCredentials {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn user_count(&self) -> usize {
        self.0.len()
    }

    /// The user names, sorted.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(Arc::as_ref)
    }

    pub fn get(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        Some(&self.stored(user, mechanism)?.credential)
    }

    /// Whether the user's credential in the `earlier` table was not deleted since, although it may
    /// have a new password. Across a snapshot, a new password looks like a deletion.
    pub fn has_kept(&self, earlier: &Self, user: &str, mechanism: ScramMechanism) -> bool {
        match (
            earlier.stored(user, mechanism),
            self.stored(user, mechanism),
        ) {
            (Some(old), Some(new)) => Arc::ptr_eq(&old.lineage, &new.lineage) || old == new,
            // The login used `sasl.scram.initial.users.file`, before the cluster stored that user.
            (None, Some(_)) => true,
            (_, None) => false,
        }
    }

    fn stored(&self, user: &str, mechanism: ScramMechanism) -> Option<&Stored> {
        self.0.get(user)?.get(&mechanism)
    }

    pub fn of_user<'a>(
        &'a self,
        user: &str,
    ) -> impl Iterator<Item = (ScramMechanism, &'a ScramCredential)> + use<'a> {
        let credentials = self.0.get(user).into_iter().flat_map(|all| all.iter());
        credentials.map(|(mechanism, stored)| (*mechanism, &stored.credential))
    }

    /// Sets the user's credential for `mechanism`. A `credential` of `None` removes it.
    pub(super) fn set(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
        credential: Option<&ScramCredential>,
    ) {
        let credentials = Arc::make_mut(self.0.entry(user.into()).or_default());
        let replaced = credentials.remove(&mechanism);
        if let Some(credential) = credential.cloned() {
            let lineage = replaced.map(|stored| stored.lineage).unwrap_or_default();
            credentials.insert(
                mechanism,
                Stored {
                    credential,
                    lineage,
                },
            );
        }
        if credentials.is_empty() {
            self.0.remove(user);
        }
    }
}
