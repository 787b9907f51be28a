//! Limits how fast connections are created, across all shards: per broker and listener (`max.connection.creation.rate`, KIP-612) and
//! per address (the quota `connection_creation_rate`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::rate::Rate;
use corelog_base::config::BrokerConfig;
use corelog_io::clock::Monotonic;
use corelog_metadata::{ClientQuotas, QuotaEntity, QuotaName};

const IP_QUOTA_KEY: &str = "connection_creation_rate";

/// The most addresses whose rate is tracked. At the limit, a further address is subject only to the other limits.
const ADDRESSES_MAX: usize = 65_536;

const FORGET_INTERVAL: Duration = Duration::from_secs(1);

/// The connection creation rates of all shards. Clones share them. The lock is taken only for a new connection to which a limit applies.
#[derive(Clone, Default)]
pub struct ConnectionRates(Arc<Mutex<Rates>>);

#[derive(Default)]
struct Rates {
    broker: Rate,
    listeners: BTreeMap<usize, Rate>,
    addresses: BTreeMap<IpAddr, Rate>,
    forgot_at: Option<Monotonic>,
}

impl ConnectionRates {
    /// Counts a new connection on `config.listeners[listener]`, and returns how long the listener must pause before it serves it.
    pub fn reserve(&self, config: &BrokerConfig, listener: usize, now: Monotonic) -> Duration {
        // As in Kafka, a separate inter-broker listener is exempt from the broker-wide rate, so that clients cannot block its connections.
        let is_exempt = config.listeners.len() > 1
            && config.listeners[listener].name == config.inter_broker_listener;
        let of_broker = config.connection_rate_max.filter(|_| !is_exempt);
        let of_broker = of_broker.map(|limit| self.lock().broker.reserve(limit, now));
        let of_listener = config.listener_limits[listener].rate_max.map(|limit| {
            let mut rates = self.lock();
            rates
                .listeners
                .entry(listener)
                .or_default()
                .reserve(limit, now)
        });
        of_broker.max(of_listener).unwrap_or_default()
    }

    /// Counts a new connection from `address`. If the address is over its quota, returns how long it should have waited.
    pub fn admit(
        &self,
        quotas: &ClientQuotas,
        address: IpAddr,
        now: Monotonic,
    ) -> Result<(), Duration> {
        if quotas.is_empty() {
            return Ok(());
        }
        let address = address.to_canonical();
        let quota = |name| quotas.get(&QuotaEntity::Ip(name), IP_QUOTA_KEY);
        let own = quota(QuotaName::Named(address.to_string()));
        let Some(limit) = own.or_else(|| quota(QuotaName::Default)) else {
            return Ok(());
        };
        let mut rates = self.lock();
        if rates.forgot_at.is_none_or(|at| now >= at + FORGET_INTERVAL) {
            rates.addresses.retain(|_, rate| !rate.is_idle(now));
            rates.forgot_at = Some(now);
        }
        if rates.addresses.len() >= ADDRESSES_MAX && !rates.addresses.contains_key(&address) {
            return Ok(());
        }
        rates
            .addresses
            .entry(address)
            .or_default()
            .admit(limit as u32, now)
    }

    fn lock(&self) -> MutexGuard<'_, Rates> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{ClusterId, MetadataImage, MetadataRecord, QuotaValue, SecurityRecord};

    #[test]
    fn each_address_has_its_own_rate_from_its_quota_or_the_default() {
        let quota = |name, rate| {
            MetadataRecord::from(SecurityRecord::ClientQuotaSet {
                entity: QuotaEntity::Ip(name),
                key: IP_QUOTA_KEY.into(),
                value: Some(QuotaValue::new(rate)),
            })
        };
        let records = [
            quota(QuotaName::Default, 2.0),
            quota(QuotaName::Named("10.0.0.3".into()), 5.0),
        ];
        let image = MetadataImage::new(ClusterId::from_bits(1))
            .apply(&records)
            .unwrap();
        let rates = ConnectionRates::default();
        let admitted = |address: &str, now| {
            let admit = || rates.admit(image.client_quotas(), address.parse().unwrap(), now);
            (0..10).filter(|_| admit().is_ok()).count()
        };
        let addresses = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "10.0.0.3"];
        assert_eq!(
            addresses.map(|address| admitted(address, Monotonic::ZERO)),
            [2, 0, 2, 5]
        );
        assert_eq!(admitted("10.0.0.1", Monotonic::ZERO + FORGET_INTERVAL), 2);
        assert_eq!(
            rates.lock().addresses.len(),
            1,
            "idle addresses are forgotten"
        );
    }
}
