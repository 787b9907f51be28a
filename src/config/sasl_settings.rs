//! The definitions of the broker configs for SASL.

use super::setting::Setting;

pub(super) const SASL_SETTINGS: &[Setting] = &[];
