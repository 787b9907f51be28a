//! The configured client quotas (KIP-546).

use std::collections::BTreeMap;
use std::sync::Arc;

/// The user, client id or IP address in a quota entity: a specific name, or the default.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub enum QuotaName {
    /// Applies to each name that has no quota of its own.
    Default,
    Named(String),
}

/// The clients to which a quota applies.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub enum QuotaEntity {
    /// A user, a client id, or both. At least one of the two is `Some`.
    Client {
        user: Option<QuotaName>,
        client_id: Option<QuotaName>,
    },
    Ip(QuotaName),
}

impl QuotaEntity {
    /// The total length of the entity's names.
    pub fn text_bytes(&self) -> usize {
        let bytes = |name: &QuotaName| match name {
            QuotaName::Default => 0,
            QuotaName::Named(name) => name.len(),
        };
        match self {
            Self::Client { user, client_id } => user.iter().chain(client_id).map(bytes).sum(),
            Self::Ip(name) => bytes(name),
        }
    }
}

/// A quota's value, stored as the bits of an `f64`, so that metadata records and images can be compared for equality.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct QuotaValue(u64);

impl QuotaValue {
    pub fn new(value: f64) -> Self {
        Self(value.to_bits())
    }

    pub fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// All configured quotas, by entity and config key. Every entity in the map has at least one value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientQuotas(BTreeMap<Arc<QuotaEntity>, Arc<BTreeMap<String, QuotaValue>>>);

impl ClientQuotas {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn entity_count(&self) -> usize {
        self.0.len()
    }

    /// The entities, sorted.
    pub fn entities(&self) -> impl Iterator<Item = &QuotaEntity> {
        self.0.keys().map(Arc::as_ref)
    }

    /// The value that is set on exactly this entity, without falling back to a default.
    pub fn get(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        Some(self.0.get(entity)?.get(key)?.get())
    }

    /// The keys and values that are set on exactly this entity, sorted by key.
    pub fn values<'a>(
        &'a self,
        entity: &QuotaEntity,
    ) -> impl Iterator<Item = (&'a str, f64)> + use<'a> {
        let values = self.0.get(entity).into_iter().flat_map(|all| all.iter());
        values.map(|(key, value)| (key.as_str(), value.get()))
    }

    /// Sets the quota `key` of `entity`. A `value` of `None` removes the quota.
    pub(super) fn set(&mut self, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
        let values = Arc::make_mut(self.0.entry(Arc::new(entity.clone())).or_default());
        match value {
            Some(value) => values.insert(key.into(), value),
            None => values.remove(key),
        };
        if values.is_empty() {
            self.0.remove(entity);
        }
    }
}
