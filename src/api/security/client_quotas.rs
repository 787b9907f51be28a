//! DescribeClientQuotas (key 48) and AlterClientQuotas (key 49), versions 0 and 1. KIP-546, KIP-612 (connection rates by address).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, alter_client_quotas_request as alter_request,
    alter_client_quotas_response as altered, describe_client_quotas_request::ComponentData,
    describe_client_quotas_response as described,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::error_code;
use crate::text::{message, text};
use corelog_controller::{ControllerCommand, NotStored, QuotaChange};
use corelog_metadata::quota::QuotaKind;
use corelog_metadata::{QuotaEntity, QuotaName};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

const CONNECTION_RATE: &str = "connection_creation_rate";

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

#[derive(Debug, PartialEq, thiserror::Error)]
enum Invalid {
    #[error("unknown entity type {0:?}; expected user, client-id or ip")]
    EntityType(String),
    #[error("the entity type {0} appears twice")]
    RepeatedEntityType(String),
    #[error("an entity needs a user, a client-id or an ip")]
    EmptyEntity,
    #[error("an ip cannot be combined with a user or a client-id")]
    MixedEntity,
    #[error("{0:?} is not an IP address")]
    Address(String),
    #[error("the entity appears twice in the request")]
    RepeatedEntity,
    #[error("match type {0} is unknown, or does not fit the name that was given")]
    MatchType(i8),
    #[error("{0} appears twice")]
    RepeatedKey(String),
    #[error(
        "the quota {key} is not supported for this entity; the supported quotas are {supported}"
    )]
    Key { key: String, supported: String },
    #[error("{key} must be a whole number from 1 to {max}")]
    Value { key: String, max: i64 },
    #[error("{0} must be a finite number above 0")]
    NotPositive(String),
}

pub async fn describe(
    context: ApiContext,
    request: DescribeClientQuotasRequest,
    _version: i16,
) -> DescribeClientQuotasResponse {
    let response = DescribeClientQuotasResponse::default();
    let filter = match filter_of(&request.components) {
        Ok(filter) => filter,
        Err(invalid) => {
            let error = match invalid {
                Invalid::EntityType(_) => ResponseError::UnsupportedVersion,
                _ => ResponseError::InvalidRequest,
            };
            let response = response.with_error_code(error.code()).with_entries(None);
            return response.with_error_message(message(invalid));
        }
    };
    // Echo an IP address as the request spelled it, not in its normalized form, because clients look up the result by their own spelling.
    let asked_address = request
        .components
        .iter()
        .find(|component| component.entity_type.as_str() == IP)
        .and_then(|component| component._match.as_ref());
    let image = context.image();
    let quotas = image.client_quotas();
    let entries = quotas.entities().filter_map(|entity| {
        let parts = parts_of(entity);
        let matches = filter.iter().all(|(kind, wanted)| {
            let mut named = parts.iter().filter(|(part_kind, _)| part_kind == kind);
            named.any(|(_, name)| wanted.as_ref().is_none_or(|wanted| wanted == *name))
        });
        if !matches || (request.strict && parts.len() != filter.len()) {
            return None;
        }
        let parts = parts.into_iter().map(|(kind, name)| {
            described::EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(match name {
                    QuotaName::Default => None,
                    QuotaName::Named(name) => {
                        Some(asked_address.map_or_else(|| text(name), StrBytes::clone))
                    }
                })
        });
        let values = quotas.values(entity).map(|(key, value)| {
            let data = described::ValueData::default();
            data.with_key(text(key)).with_value(value)
        });
        let entry = described::EntryData::default().with_entity(parts.collect());
        Some(entry.with_values(values.collect()))
    });
    response
        .with_error_message(None)
        .with_entries(Some(entries.collect()))
}

pub async fn alter(
    context: ApiContext,
    request: AlterClientQuotasRequest,
    _version: i16,
) -> AlterClientQuotasResponse {
    let (mut seen, mut changes) = (BTreeSet::new(), Vec::new());
    let checked = request.entries.iter().map(|entry| {
        let change = change_of(entry)?;
        if !seen.insert(change.entity.clone()) {
            return Err(Invalid::RepeatedEntity);
        }
        changes.push(change);
        Ok(())
    });
    let checked: Vec<_> = checked.collect();
    let (count, validate_only) = (changes.len(), request.validate_only);
    let command = |reply| ControllerCommand::AlterClientQuotas {
        changes,
        validate_only,
        reply,
    };
    let results = context.controller().ask(command).await;
    let results = results.unwrap_or_else(|_| vec![Err(NotStored::Unconfirmed.into()); count]);
    let mut results = results.into_iter();
    let outcomes = checked.into_iter().map(|checked| match checked {
        Err(invalid) => (ResponseError::InvalidRequest.code(), message(invalid)),
        Ok(()) => match results.next().expect("each change has a result") {
            Ok(()) => (0, None),
            Err(error) => (
                error_code::of_security_change(&error).code(),
                message(error),
            ),
        },
    });
    alter_response(request, outcomes)
}

/// Builds the AlterClientQuotas response. `outcomes` has an error code and a message for each entry of the request.
pub(crate) fn alter_response(
    request: AlterClientQuotasRequest,
    outcomes: impl Iterator<Item = (i16, Option<StrBytes>)>,
) -> AlterClientQuotasResponse {
    let entries = request.entries.into_iter().zip(outcomes);
    let entries = entries.map(|(entry, (code, reason))| {
        let entity = entry.entity.into_iter().map(|part| {
            altered::EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        let entry = altered::EntryData::default().with_entity(entity.collect());
        entry.with_error_code(code).with_error_message(reason)
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// Maps each entity type in the filter to the name to match. `None` matches every name, including the default entity.
fn filter_of(components: &[ComponentData]) -> Result<BTreeMap<&str, Option<QuotaName>>, Invalid> {
    let mut parts = Vec::new();
    for component in components {
        let kind = component.entity_type.as_str();
        let wanted = match (component.match_type, component._match.as_deref()) {
            // An invalid address matches nothing.
            (MATCH_EXACT, Some(name)) => {
                Some(name_of(kind, Some(name)).unwrap_or_else(|_| QuotaName::Named(name.into())))
            }
            (MATCH_DEFAULT, None) => Some(QuotaName::Default),
            (MATCH_ANY, None) => None,
            (other, _) => return Err(Invalid::MatchType(other)),
        };
        parts.push((kind, wanted));
    }
    by_entity_type(parts)
}

fn by_entity_type<T>(parts: Vec<(&str, T)>) -> Result<BTreeMap<&str, T>, Invalid> {
    let mut by_type = BTreeMap::new();
    for (kind, part) in parts {
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err(Invalid::EntityType(kind.into()));
        }
        if by_type.insert(kind, part).is_some() {
            return Err(Invalid::RepeatedEntityType(kind.into()));
        }
    }
    if by_type.contains_key(IP) && by_type.len() > 1 {
        return Err(Invalid::MixedEntity);
    }
    Ok(by_type)
}

/// Normalizes an IP address, so that it is stored in the form that connections look up.
fn name_of(kind: &str, name: Option<&str>) -> Result<QuotaName, Invalid> {
    Ok(match name {
        None => QuotaName::Default,
        Some(name) if kind == IP => {
            let address: IpAddr = name.parse().map_err(|_| Invalid::Address(name.into()))?;
            QuotaName::Named(address.to_canonical().to_string())
        }
        Some(name) => QuotaName::Named(name.into()),
    })
}

fn parts_of(entity: &QuotaEntity) -> Vec<(&'static str, &QuotaName)> {
    match entity {
        QuotaEntity::Client { user, client_id } => {
            let user = user.iter().map(|name| (USER, name));
            let client_id = client_id.iter().map(|name| (CLIENT_ID, name));
            user.chain(client_id).collect()
        }
        QuotaEntity::Ip(name) => vec![(IP, name)],
    }
}

/// Checks that AlterClientQuotas would accept `key=value` for `entity`, which maps each entity type to a name, or to `None` for the default.
pub fn check_quota(
    entity: &BTreeMap<String, Option<String>>,
    key: &str,
    value: f64,
) -> Result<(), String> {
    let parts = entity.iter().map(|(kind, name)| {
        alter_request::EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.as_deref().map(text))
    });
    let operation = alter_request::OpData::default()
        .with_key(text(key))
        .with_value(value);
    let entry = alter_request::EntryData::default()
        .with_entity(parts.collect())
        .with_ops(vec![operation]);
    change_of(&entry)
        .map(drop)
        .map_err(|invalid| invalid.to_string())
}

fn change_of(entry: &alter_request::EntryData) -> Result<QuotaChange, Invalid> {
    let parts = entry.entity.iter().map(|part| {
        let kind = part.entity_type.as_str();
        Ok((kind, name_of(kind, part.entity_name.as_deref())?))
    });
    let mut parts = by_entity_type(parts.collect::<Result<_, _>>()?)?;
    let client_keys = QuotaKind::ALL.map(QuotaKind::key);
    let (entity, keys, max) = match (
        parts.remove(IP),
        parts.remove(USER),
        parts.remove(CLIENT_ID),
    ) {
        (None, None, None) => return Err(Invalid::EmptyEntity),
        (Some(name), ..) => (
            QuotaEntity::Ip(name),
            &[CONNECTION_RATE][..],
            i32::MAX.into(),
        ),
        (None, user, client_id) => (
            QuotaEntity::Client { user, client_id },
            &client_keys[..],
            i64::MAX,
        ),
    };
    let mut values: Vec<(String, Option<f64>)> = Vec::new();
    for operation in &entry.ops {
        let (key, value) = (operation.key.to_string(), operation.value);
        if !keys.contains(&key.as_str()) {
            // Removing an unsupported quota key succeeds: it can never have been set, and removing a quota that is not set is no error.
            if operation.remove {
                continue;
            }
            let supported = keys.join(", ");
            return Err(Invalid::Key { key, supported });
        }
        if values.iter().any(|(earlier, _)| *earlier == key) {
            return Err(Invalid::RepeatedKey(key));
        }
        if !operation.remove {
            check_value(&key, value, max)?;
        }
        values.push((key, (!operation.remove).then_some(value)));
    }
    Ok(QuotaChange { entity, values })
}

fn check_value(key: &str, value: f64, max: i64) -> Result<(), Invalid> {
    match QuotaKind::of_key(key) {
        Some(QuotaKind::RequestTime | QuotaKind::Mutations) => {
            let is_valid = value > 0.0 && value.is_finite();
            is_valid
                .then_some(())
                .ok_or(Invalid::NotPositive(key.into()))
        }
        Some(QuotaKind::Bytes(_)) | None => {
            let is_valid = (1.0..=max as f64).contains(&value) && value.fract() == 0.0;
            let key = key.into();
            is_valid.then_some(()).ok_or(Invalid::Value { key, max })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(
        parts: &[(&str, Option<&str>)],
        key: &str,
        value: f64,
    ) -> Result<QuotaEntity, Invalid> {
        let entity = parts.iter().map(|(kind, name)| {
            alter_request::EntityData::default()
                .with_entity_type(text(kind))
                .with_entity_name(name.map(text))
        });
        let operation = alter_request::OpData::default().with_key(text(key));
        let entry = alter_request::EntryData::default()
            .with_entity(entity.collect())
            .with_ops(vec![operation.with_value(value)]);
        change_of(&entry).map(|change| change.entity)
    }

    #[test]
    fn a_rate_is_a_positive_whole_number() {
        let set = |value| change(&[(USER, None)], "producer_byte_rate", value);
        assert!(set(1.0).is_ok() && set(i64::MAX as f64).is_ok());
        for value in [0.0, -1.0, 1.5, 1e30, f64::NAN, f64::INFINITY] {
            assert!(matches!(set(value), Err(Invalid::Value { .. })), "{value}");
        }
    }

    #[test]
    fn request_time_and_mutations_may_be_any_positive_number() {
        for key in ["request_percentage", "controller_mutation_rate"] {
            let set = |value| change(&[(CLIENT_ID, None)], key, value);
            assert!([0.01, 250.0, f64::MAX].map(set).iter().all(Result::is_ok));
            for value in [0.0, -1.0, f64::NAN, f64::INFINITY] {
                assert_eq!(set(value), Err(Invalid::NotPositive(key.into())));
            }
        }
    }

    #[test]
    fn a_quota_that_would_not_be_enforced_is_refused() {
        for (kind, key) in [
            (IP, "request_percentage"),
            (IP, "controller_mutation_rate"),
            (USER, CONNECTION_RATE),
            (IP, "producer_byte_rate"),
        ] {
            let refused = change(&[(kind, None)], key, 1.0);
            assert!(matches!(refused, Err(Invalid::Key { .. })), "{key}");
        }
    }

    #[test]
    fn removing_an_unsupported_quota_does_not_fail_the_entry() {
        let operation = |key: &str| alter_request::OpData::default().with_key(text(key));
        let entity = alter_request::EntityData::default().with_entity_type(text(USER));
        let entry = alter_request::EntryData::default()
            .with_entity(vec![entity])
            .with_ops(vec![
                operation("no_such_quota").with_remove(true),
                operation("producer_byte_rate").with_value(5.0),
                operation(CONNECTION_RATE).with_remove(true),
            ]);
        assert_eq!(
            change_of(&entry).unwrap().values,
            [("producer_byte_rate".to_owned(), Some(5.0))]
        );
    }

    #[test]
    fn an_entity_is_a_client_or_one_address() {
        let set = |parts: &[_]| change(parts, CONNECTION_RATE, 1.0);
        assert_eq!(set(&[]), Err(Invalid::EmptyEntity));
        assert_eq!(set(&[(IP, None), (USER, None)]), Err(Invalid::MixedEntity));
        assert_eq!(
            set(&[(IP, Some("host"))]),
            Err(Invalid::Address("host".into()))
        );
        let loopback = QuotaEntity::Ip(QuotaName::Named("::1".into()));
        assert_eq!(set(&[(IP, Some("0:0:0:0:0:0:0:1"))]), Ok(loopback));
    }
}
