//! The definitions of the broker configs for the authorizer.

use super::setting::Setting;

pub(super) const ACL_SETTINGS: &[Setting] = &[];
