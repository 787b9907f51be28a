//! The records that change ACLs, SCRAM credentials and client quotas, and the part of the image that holds the three tables.

use std::sync::Arc;

use super::acl::Acl;
use super::acls::Acls;
use super::client_quotas::{ClientQuotas, QuotaEntity, QuotaValue};
use super::record::MetadataRecord;
use super::scram_credentials::ScramCredentials;
use corelog_base::model::{ScramCredential, ScramMechanism};

/// A change to the ACLs, SCRAM credentials or quotas. It never fails to apply: adding an existing entry or removing a missing one changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum SecurityRecord {
    AclAdded(Acl),
    AclRemoved(Acl),
    ScramCredentialSet {
        user: String,
        mechanism: ScramMechanism,
        credential: ScramCredential,
    },
    ScramCredentialRemoved {
        user: String,
        mechanism: ScramMechanism,
    },
    /// Records that the cluster has had a SCRAM credential. A metadata snapshot carries it, so that the fact outlives the removal of all credentials.
    ScramCredentialsUsed,
    /// A `value` of `None` removes the quota.
    ClientQuotaSet {
        entity: QuotaEntity,
        key: String,
        value: Option<QuotaValue>,
    },
}

impl From<SecurityRecord> for MetadataRecord {
    fn from(record: SecurityRecord) -> Self {
        Self::Security(Box::new(record))
    }
}

/// The ACLs, SCRAM credentials and client quotas of an image. Each table stays in the same `Arc` until a record changes it, so a reader
/// that holds the `Arc` detects a change by comparing pointers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SecurityTables {
    pub acls: Arc<Acls>,
    pub scram_credentials: Arc<ScramCredentials>,
    pub has_had_scram_credential: bool,
    pub client_quotas: Arc<ClientQuotas>,
}

impl SecurityTables {
    pub fn apply(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::AclAdded(acl) => Arc::make_mut(&mut self.acls).insert(acl),
            SecurityRecord::AclRemoved(acl) => Arc::make_mut(&mut self.acls).remove(acl),
            SecurityRecord::ScramCredentialSet {
                user,
                mechanism,
                credential,
            } => {
                Arc::make_mut(&mut self.scram_credentials).set(user, *mechanism, Some(credential));
                self.has_had_scram_credential = true;
            }
            SecurityRecord::ScramCredentialsUsed => self.has_had_scram_credential = true,
            SecurityRecord::ScramCredentialRemoved { user, mechanism } => {
                Arc::make_mut(&mut self.scram_credentials).set(user, *mechanism, None);
            }
            SecurityRecord::ClientQuotaSet { entity, key, value } => {
                Arc::make_mut(&mut self.client_quotas).set(entity, key, *value);
            }
        }
    }

    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let acls = self.acls.iter();
        let acls = acls.map(|acl| SecurityRecord::AclAdded(Acl::clone(acl)));
        let credentials = self.scram_credentials.users().flat_map(|user| {
            let credentials = self.scram_credentials.of_user(user);
            credentials.map(
                move |(mechanism, credential)| SecurityRecord::ScramCredentialSet {
                    user: user.into(),
                    mechanism,
                    credential: credential.clone(),
                },
            )
        });
        let quotas = self.client_quotas.entities().flat_map(|entity| {
            let values = self.client_quotas.values(entity);
            values.map(move |(key, value)| SecurityRecord::ClientQuotaSet {
                entity: entity.clone(),
                key: key.into(),
                value: Some(QuotaValue::new(value)),
            })
        });
        let used = self
            .has_had_scram_credential
            .then_some(SecurityRecord::ScramCredentialsUsed);
        acls.chain(credentials)
            .chain(used)
            .chain(quotas)
            .map(Into::into)
    }
}
