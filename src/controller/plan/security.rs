//! Plans changes to ACLs, SCRAM credentials and client quotas. The APIs validate the values. This file enforces the limits
//! that keep a metadata snapshot small enough to send.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::command::{QuotaChange, ScramChange};
use crate::error::SecurityChangeError;
use corelog_metadata::{Acl, AclFilter, MetadataImage, MetadataRecord, QuotaValue, SecurityRecord};

pub const ACLS_MAX: usize = 100_000;
/// The maximum total length of the names, principals and hosts of all ACLs.
pub const ACLS_TEXT_BYTES_MAX: usize = 16 * 1024 * 1024;
pub const SCRAM_USERS_MAX: usize = 10_000;
pub const QUOTA_ENTITIES_MAX: usize = 10_000;
/// The maximum total length of the resource name, principal and host of one ACL.
pub const ACL_BYTES_MAX: usize = 4096;
/// The maximum length of a SCRAM user's name plus salt, and of the names in one quota entity.
pub const ENTRY_BYTES_MAX: usize = 512;
/// The most ACLs that the filters of one DeleteAcls request may scan, because the scan blocks the thread that runs Raft. A filter without a
/// resource name scans all ACLs.
const ACL_READS_MAX: usize = 10 * ACLS_MAX;

/// The records for the valid items of a command, and one result per item.
pub(super) struct SecurityPlan<T> {
    pub records: Vec<MetadataRecord>,
    pub results: Vec<Result<T, SecurityChangeError>>,
}

/// Creating an ACL that exists succeeds, as in Kafka.
pub(super) fn create_acls(image: &MetadataImage, acls: &[Acl]) -> SecurityPlan<()> {
    let existing = image.acls();
    let mut added = BTreeSet::new();
    let mut text_bytes = existing.text_bytes();
    plan_each(acls, |acl| {
        if existing.contains(acl) || added.contains(acl) {
            return Ok(((), Vec::new()));
        }
        check_limit("bytes in one ACL", acl.text_bytes(), ACL_BYTES_MAX)?;
        check_limit("ACLs", existing.count() + added.len() + 1, ACLS_MAX)?;
        let total_bytes = text_bytes + acl.text_bytes();
        check_limit("bytes in all ACLs", total_bytes, ACLS_TEXT_BYTES_MAX)?;
        text_bytes = total_bytes;
        added.insert(acl);
        Ok(((), vec![SecurityRecord::AclAdded(acl.clone())]))
    })
}

/// Each filter reports all ACLs that it matches, even those that an earlier filter also matches.
pub(super) fn delete_acls(
    image: &MetadataImage,
    filters: &[AclFilter],
) -> SecurityPlan<Vec<Arc<Acl>>> {
    let acls = image.acls();
    let mut removed = BTreeSet::new();
    let mut read_count = 0;
    plan_each(filters, |filter| {
        check_limit("ACLs searched by one request", read_count, ACL_READS_MAX)?;
        let matching = acls.matching(filter);
        read_count += match filter.name {
            Some(_) => matching.len(),
            None => acls.count(),
        };
        let new = matching
            .iter()
            .filter(|acl| removed.insert(Arc::clone(acl)));
        let records = new.map(|acl| SecurityRecord::AclRemoved(Acl::clone(acl)));
        let records = records.collect();
        Ok((matching, records))
    })
}

pub(super) fn alter_scram_credentials(
    image: &MetadataImage,
    changes: &[ScramChange],
) -> SecurityPlan<()> {
    let existing = image.scram_credentials();
    let mut user_count = existing.user_count();
    plan_each(changes, |change| {
        let (user, credentials) = (&change.user, &change.credentials);
        let mut records = Vec::new();
        if change.is_initial && image.has_had_scram_credential() {
            return Ok(((), records));
        }
        for (mechanism, credential) in credentials {
            let (user, mechanism) = (user.clone(), *mechanism);
            records.push(match credential.clone() {
                Some(credential) => {
                    let bytes = user.len() + credential.salt.len();
                    check_limit("bytes in a user name and salt", bytes, ENTRY_BYTES_MAX)?;
                    SecurityRecord::ScramCredentialSet {
                        user,
                        mechanism,
                        credential,
                    }
                }
                None if existing.get(&user, mechanism).is_none() => {
                    return Err(SecurityChangeError::NoCredential);
                }
                None => SecurityRecord::ScramCredentialRemoved { user, mechanism },
            });
        }
        if existing.of_user(user).next().is_none() {
            check_limit("SCRAM users", user_count + 1, SCRAM_USERS_MAX)?;
            user_count += 1;
        }
        Ok(((), records))
    })
}

/// Removing a quota that is not set succeeds, as in Kafka.
pub(super) fn alter_client_quotas(
    image: &MetadataImage,
    changes: &[QuotaChange],
) -> SecurityPlan<()> {
    let existing = image.client_quotas();
    let mut entity_count = existing.entity_count();
    plan_each(changes, |QuotaChange { entity, values }| {
        let sets_a_value = values.iter().any(|(_, value)| value.is_some());
        if sets_a_value && existing.values(entity).next().is_none() {
            check_limit(
                "bytes in a quota entity",
                entity.text_bytes(),
                ENTRY_BYTES_MAX,
            )?;
            check_limit("quota entities", entity_count + 1, QUOTA_ENTITIES_MAX)?;
            entity_count += 1;
        }
        let records = values
            .iter()
            .map(|(key, value)| SecurityRecord::ClientQuotaSet {
                entity: entity.clone(),
                key: key.clone(),
                value: value.map(QuotaValue::new),
            });
        Ok(((), records.collect()))
    })
}

fn plan_each<'a, Item, T>(
    items: &'a [Item],
    mut plan_item: impl FnMut(&'a Item) -> Result<(T, Vec<SecurityRecord>), SecurityChangeError>,
) -> SecurityPlan<T> {
    let mut records = Vec::new();
    let results = items.iter().map(|item| {
        let (result, item_records) = plan_item(item)?;
        records.extend(item_records.into_iter().map(MetadataRecord::from));
        Ok(result)
    });
    let results = results.collect();
    SecurityPlan { records, results }
}

fn check_limit(what: &'static str, amount: usize, limit: usize) -> Result<(), SecurityChangeError> {
    if amount > limit {
        return Err(SecurityChangeError::OverLimit { what, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
