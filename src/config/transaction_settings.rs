//! The definitions of the broker configs for transactions.

use super::setting::Setting;

pub(super) const TRANSACTION_SETTINGS: &[Setting] = &[];
