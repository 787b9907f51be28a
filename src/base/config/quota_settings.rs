//! The definitions of the broker configs for client quotas.

use std::time::Duration;

use super::check::Check;
use super::setting::Setting;

pub(super) const QUOTA_SETTINGS: &[Setting] = &[
    Setting::int("quota.window.num", "11")
        .low()
        .check(Check::Between(1, 10_000))
        .doc("A connected client may save up its unused quota for this many windows, less one, and spend it in a burst."),
    Setting::int("quota.window.size.seconds", "1")
        .low()
        .check(Check::Between(1, 3600))
        .doc("Length of a quota window. A new client may use one window's quota at once, and a fetch response carries at most that much."),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaConfig {
    pub window: Duration,
    pub window_count: u32,
}
