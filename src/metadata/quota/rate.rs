//! Finds the quota that applies to a user and a client id.

use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

use crate::{ClientQuotas, QuotaEntity, QuotaName};
use corelog_base::model::Principal;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    Produce,
    Fetch,
}

impl Direction {
    pub const ALL: [Self; 2] = [Self::Produce, Self::Fetch];

    pub const fn quota_key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
        }
    }
}

/// Identifies the clients that share one quota's token bucket. `user` or `client_id` is `None` if the quota's entity does not have that component.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sharers {
    pub(super) direction: Direction,
    pub(super) user: Option<Principal>,
    /// A hash of the client id, because the id may be 32 KiB long.
    pub(super) client_id: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Rate {
    pub bytes_per_second: f64,
    pub(super) sharers: Sharers,
}

impl Rate {
    /// Finds the quota that applies, by Kafka's precedence: quotas for this user, then for the default user, then without a user. Within each
    /// group: this client id, then the default client id, then no client id.
    pub fn find(
        quotas: &ClientQuotas,
        direction: Direction,
        user: &Principal,
        client_id: &str,
    ) -> Option<Self> {
        let choices = |name: &str| {
            let named = QuotaName::Named(name.to_owned());
            [Some(named), Some(QuotaName::Default), None]
        };
        for user_name in choices(user.name()) {
            for client_name in choices(client_id) {
                let sharers = Sharers {
                    direction,
                    user: user_name.as_ref().map(|_| user.clone()),
                    client_id: client_name.as_ref().map(|_| hash(client_id)),
                };
                let entity = QuotaEntity::Client {
                    user: user_name.clone(),
                    client_id: client_name,
                };
                if let Some(bytes_per_second) = quotas.get(&entity, direction.quota_key()) {
                    return Some(Self {
                        bytes_per_second,
                        sharers,
                    });
                }
            }
        }
        None
    }
}

fn hash(client_id: &str) -> u64 {
    let mut hasher = SipHasher13::new();
    client_id.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, MetadataImage, NodeRecord, QuotaValue, SecurityRecord};

    /// Finds the rate among test quotas. Each entry is a user and a client id: a name, `*` for the default, or empty for none. The first entry
    /// has the rate 1, the second 2, and so on.
    fn find(entries: &[(&str, &str)], user: &str, client_id: &str) -> Option<Rate> {
        let name = |name: &str| match name {
            "" => None,
            "*" => Some(QuotaName::Default),
            name => Some(QuotaName::Named(name.into())),
        };
        let mut records = vec![NodeRecord::FeatureLevelFinalized(3).into()];
        for (rate, (user, client_id)) in (1..).zip(entries) {
            let record = SecurityRecord::ClientQuotaSet {
                entity: QuotaEntity::Client {
                    user: name(user),
                    client_id: name(client_id),
                },
                key: Direction::Produce.quota_key().into(),
                value: Some(QuotaValue::new(f64::from(rate))),
            };
            records.push(record.into());
        }
        let image = MetadataImage::new(ClusterId::from_bits(1));
        let (image, user) = (image.apply(&records).unwrap(), Principal::user(user));
        let find = |direction| Rate::find(image.client_quotas(), direction, &user, client_id);
        assert_eq!(find(Direction::Fetch), None);
        find(Direction::Produce)
    }

    #[test]
    fn the_most_specific_entity_wins() {
        let order = [
            ("alice", "app"),
            ("alice", "*"),
            ("alice", ""),
            ("*", "app"),
            ("*", "*"),
            ("*", ""),
            ("", "app"),
            ("", "*"),
        ];
        for first in 0..order.len() {
            let rate = find(&order[first..], "alice", "app").unwrap();
            assert_eq!(rate.bytes_per_second, 1.0, "{:?}", order[first]);
        }
        assert_eq!(find(&[("bob", ""), ("", "other")], "alice", "app"), None);
    }

    #[test]
    fn clients_share_a_budget_by_the_parts_that_the_entity_has() {
        let share = |entity, (user, client_id)| {
            find(&[entity], "alice", "app") == find(&[entity], user, client_id)
        };
        assert!(share(("*", ""), ("alice", "other")));
        assert!(!share(("*", ""), ("bob", "app")));
        assert!(share(("", "*"), ("bob", "app")));
        assert!(!share(("", "*"), ("alice", "other")));
        assert!(!share(("*", "*"), ("alice", "other")));
    }
}
