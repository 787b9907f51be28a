//! Notices that the SCRAM credential with which a connection logged in has been deleted.

use std::sync::Arc;

use corelog_base::model::{Principal, ScramMechanism};
use corelog_metadata::ScramCredentials;
use corelog_shard::runtime::Shard;

#[derive(Clone)]
pub struct ScramLogin {
    pub(super) principal: Principal,
    pub(super) mechanism: ScramMechanism,
    /// The newest table in which the credential is known to be valid.
    pub(super) checked: Arc<ScramCredentials>,
}

impl ScramLogin {
    /// Follows the changes of the users, and returns whether the credential was deleted. Compares
    /// only two pointers unless a user has changed.
    pub fn check_deleted(&mut self, shard: &Shard) -> bool {
        // A broker with a hung disk applies no metadata, and checks logins against this image.
        let relayed = shard.cluster().disk_health().relayed_image();
        shard.read_newest_image(|newest| {
            let image = relayed.as_deref().unwrap_or(newest);
            let users = image.scram_credentials();
            if Arc::ptr_eq(users, &self.checked) || !image.has_had_scram_credential() {
                return false;
            }
            let is_kept = users.has_kept(&self.checked, self.principal.name(), self.mechanism);
            if is_kept {
                self.checked = users.clone();
            }
            !is_kept
        })
    }
}
