//! The definitions of the broker configs for the admin listener's TLS and login.

use super::setting::Setting;

pub(super) const ADMIN_SETTINGS: &[Setting] = &[];
