//! Describes and alters client quotas.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, ApiKey, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;

use super::cluster::Cluster;
use super::error::ClientError;

/// A quota entity: maps each entity type (`user`, `client-id` or `ip`) to a name. `None` stands for the default entity of that type.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// An entity's quotas, by quota key, such as `producer_byte_rate`.
pub type QuotaValues = BTreeMap<String, f64>;

impl Cluster {
    pub fn quotas(&mut self) -> Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError> {
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&DescribeClientQuotasRequest::default())?;
            let (key, message) = (
                ApiKey::DescribeClientQuotas,
                response.error_message.as_deref(),
            );
            broker.refuse_error(key, "the quotas", response.error_code, message)?;
            let entries = response.entries.iter().flatten().map(|entry| {
                let entity = entry.entity.iter().map(|part| {
                    let name = part.entity_name.as_ref().map(StrBytes::to_string);
                    (part.entity_type.to_string(), name)
                });
                let values = entry.values.iter();
                let values = values.map(|value| (value.key.to_string(), value.value));
                (entity.collect(), values.collect())
            });
            Ok(entries.collect())
        })
    }

    /// Applies all of `changes` or none. A value of `None` removes the quota.
    pub fn alter_quotas(
        &mut self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), ClientError> {
        let parts = entity.iter().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(StrBytes::from_string(kind.clone()))
                .with_entity_name(name.clone().map(StrBytes::from_string))
        });
        let operations = changes.iter().map(|&(key, value)| {
            OpData::default()
                .with_key(StrBytes::from_string(key.to_owned()))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        });
        let entry = EntryData::default().with_entity(parts.collect());
        let request = AlterClientQuotasRequest::default()
            .with_entries(vec![entry.with_ops(operations.collect())]);
        self.ask(&self.contact(), |broker| {
            broker.call(&request)?.entries.iter().try_for_each(|entry| {
                let (key, message) = (ApiKey::AlterClientQuotas, entry.error_message.as_deref());
                broker.refuse_error(key, "the quota", entry.error_code, message)
            })
        })
    }
}
