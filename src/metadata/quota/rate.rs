//! Finds the quota that applies to a user and a client id.

use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

use crate::{ClientQuotas, QuotaEntity, QuotaName};
use corelog_base::model::Principal;

/// The nanoseconds of work per second that 1 % of a thread provides.
const NS_PER_PERCENT: f64 = 1e7;

/// Higher quotas count as this rate, which keeps a budget's arithmetic finite.
const RATE_MAX: f64 = 1e19;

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

/// What a quota for users and client ids limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    Bytes(Direction),
    /// The time that the shards work for the client (KIP-124).
    RequestTime,
    /// The partitions that the client creates or deletes (KIP-599).
    Mutations,
}

/// Identifies the clients that share one quota's token bucket. `user` or `client_id` is `None` if the quota's entity does not have that component.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sharers {
    pub(super) kind: QuotaKind,
    pub(super) user: Option<Principal>,
    /// A hash of the client id, because the id may be 32 KiB long.
    pub(super) client_id: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Rate {
    /// For a quota that does not count bytes: nanoseconds of work, or partitions, per second.
    pub bytes_per_second: f64,
    pub(super) sharers: Sharers,
}

impl Rate {
    /// Finds the byte rate that applies, by Kafka's precedence.
    pub fn find(
        quotas: &ClientQuotas,
        direction: Direction,
        user: &Principal,
        client_id: &str,
    ) -> Option<Self> {
        QuotaKind::Bytes(direction).find(quotas, user, client_id)
    }
}

impl QuotaKind {
    pub const ALL: [Self; 4] = [
        Self::Bytes(Direction::Produce),
        Self::Bytes(Direction::Fetch),
        Self::RequestTime,
        Self::Mutations,
    ];

    pub const fn key(self) -> &'static str {
        match self {
            Self::Bytes(direction) => direction.quota_key(),
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
        }
    }

    pub fn of_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.key() == key)
    }

    /// Finds the quota that applies, by Kafka's precedence: quotas for this user, then for the default user, then without a user. Within each
    /// group: this client id, then the default client id, then no client id.
    pub fn find(self, quotas: &ClientQuotas, user: &Principal, client_id: &str) -> Option<Rate> {
        let choices = |name: &str| {
            let named = QuotaName::Named(name.to_owned());
            [Some(named), Some(QuotaName::Default), None]
        };
        for user_name in choices(user.name()) {
            for client_name in choices(client_id) {
                let sharers = Sharers {
                    kind: self,
                    user: user_name.as_ref().map(|_| user.clone()),
                    client_id: client_name.as_ref().map(|_| hash(client_id)),
                };
                let entity = QuotaEntity::Client {
                    user: user_name.clone(),
                    client_id: client_name,
                };
                if let Some(value) = quotas.get(&entity, self.key()) {
                    return Some(Rate {
                        bytes_per_second: self.units_per_second(value),
                        sharers,
                    });
                }
            }
        }
        None
    }

    fn units_per_second(self, value: f64) -> f64 {
        let rate = match self {
            Self::Bytes(_) | Self::Mutations => value,
            Self::RequestTime => value * NS_PER_PERCENT,
        };
        rate.min(RATE_MAX)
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
    fn a_percentage_is_a_share_of_one_thread_and_no_rate_is_infinite() {
        assert_eq!(QuotaKind::RequestTime.units_per_second(250.0), 2.5e9);
        assert_eq!(QuotaKind::RequestTime.units_per_second(f64::MAX), RATE_MAX);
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
