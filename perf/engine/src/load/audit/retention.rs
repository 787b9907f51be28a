//! What a topic's configs allow the broker to delete.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::kafka::client::cluster::Settings;

/// How far the broker's clock may be ahead of the generator's.
const CLOCK_SKEW_MAX_MS: i64 = 30_000;

/// A topic's retention and compaction configs. The `Default` value allows no deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retention {
    /// `retention.bytes`. None: no limit.
    pub bytes: Option<u64>,
    /// `retention.ms`. None: no limit.
    pub ms: Option<u64>,
    pub is_compacted: bool,
}

impl Retention {
    /// Reads the retention from a topic's configs, which include the broker's defaults.
    pub fn of(settings: &Settings) -> Self {
        let value = |name: &str| settings.get(name)?.as_deref();
        let policies = value("cleanup.policy").unwrap_or("delete");
        let has = |policy| policies.split(',').any(|name| name.trim() == policy);
        let limit = |name| value(name)?.trim().parse().ok().filter(|_| has("delete"));
        Self {
            bytes: limit("retention.bytes"),
            ms: limit("retention.ms"),
            is_compacted: has("compact"),
        }
    }

    /// Combines two sets of retention configs into one that allows every deletion that either allows.
    pub fn or(self, other: Self) -> Self {
        let lower = |a: Option<u64>, b: Option<u64>| a.into_iter().chain(b).min();
        Self {
            bytes: lower(self.bytes, other.bytes),
            ms: lower(self.ms, other.ms),
            is_compacted: self.is_compacted || other.is_compacted,
        }
    }

    /// Whether the broker may delete records that are written to a partition during a load that adds `bytes` to it and lasts for `time`.
    pub fn may_delete(&self, bytes: u64, time: Duration) -> bool {
        self.is_compacted
            || self.bytes.is_some_and(|limit| limit <= bytes)
            || self.ms.is_some_and(|ms| Duration::from_millis(ms) <= time)
    }

    /// Whether `retention.bytes` can explain that only `retained_bytes` are left. Retention by size leaves at least `retention.bytes`, but
    /// half of that is accepted, because a broker may count bytes that it does not return in fetches.
    pub(super) fn explains_size(&self, retained_bytes: u64) -> bool {
        self.bytes.is_some_and(|limit| retained_bytes >= limit / 2)
    }

    pub(super) fn explains_age(&self, age_ms: i64) -> bool {
        let age_ms = (age_ms + CLOCK_SKEW_MAX_MS).max(0) as u64;
        self.ms.is_some_and(|limit| age_ms >= limit)
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [bytes, ms] = [self.bytes, self.ms].map(|limit| limit.map_or(-1, i128::from));
        write!(f, "retention.bytes={bytes} and retention.ms={ms}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retention(policy: &str, bytes: &str, ms: &str) -> Retention {
        let names = ["cleanup.policy", "retention.bytes", "retention.ms"];
        let values = [policy, bytes, ms].map(|value| Some(value.to_owned()));
        Retention::of(&names.map(str::to_owned).into_iter().zip(values).collect())
    }

    #[test]
    fn limits_apply_only_if_they_are_not_negative_and_the_policy_deletes() {
        let fields = |of: Retention| (of.bytes, of.ms, of.is_compacted);
        assert_eq!(
            fields(retention("delete", "-1", "5")),
            (None, Some(5), false)
        );
        assert_eq!(fields(retention("compact", "4", "5")), (None, None, true));
        let both = retention("compact, delete", "0", "-1");
        assert_eq!(fields(both), (Some(0), None, true));
    }

    #[test]
    fn limits_beyond_the_run_delete_nothing() {
        let limits = retention("delete", "1000", "60000");
        let (short, long) = (Duration::from_secs(59), Duration::from_secs(60));
        assert!(!limits.may_delete(999, short));
        assert!(limits.may_delete(1000, short) && limits.may_delete(999, long));
    }
}
