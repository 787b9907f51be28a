//! The SCRAM credentials of the cluster's users (KIP-554).

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_base::model::{ScramCredential, ScramMechanism};

/// All SCRAM credentials, by user and mechanism. Every user in the map has at least one credential.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScramCredentials(BTreeMap<Arc<str>, Arc<BTreeMap<ScramMechanism, ScramCredential>>>);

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
        self.0.get(user)?.get(&mechanism)
    }

    pub fn of_user<'a>(
        &'a self,
        user: &str,
    ) -> impl Iterator<Item = (ScramMechanism, &'a ScramCredential)> + use<'a> {
        let credentials = self.0.get(user).into_iter().flat_map(|all| all.iter());
        credentials.map(|(mechanism, credential)| (*mechanism, credential))
    }

    /// Sets the user's credential for `mechanism`. A `credential` of `None` removes it.
    pub(super) fn set(
        &mut self,
        user: &str,
        mechanism: ScramMechanism,
        credential: Option<&ScramCredential>,
    ) {
        let credentials = Arc::make_mut(self.0.entry(user.into()).or_default());
        match credential {
            Some(credential) => credentials.insert(mechanism, credential.clone()),
            None => credentials.remove(&mechanism),
        };
        if credentials.is_empty() {
            self.0.remove(user);
        }
    }
}
