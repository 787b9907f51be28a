//! The definitions of the broker configs for client quotas.

use super::setting::Setting;

pub(super) const QUOTA_SETTINGS: &[Setting] = &[];
