//! The definitions of the broker configs for TLS.

use super::setting::Setting;

pub(super) const TLS_SETTINGS: &[Setting] = &[];
