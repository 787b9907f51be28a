//! Joins the definitions of the broker configs into one table. `docs/config-reference.md` is generated from it.

use super::acl_settings::ACL_SETTINGS;
use super::admin_settings::ADMIN_SETTINGS;
use super::broker_settings::GENERAL_SETTINGS;
use super::group_settings::CONSUMER_GROUP_SETTINGS;
use super::no_effect_settings::no_effect_setting;
use super::quota_settings::QUOTA_SETTINGS;
use super::registry_settings::REGISTRY_SETTINGS;
use super::remote_log_settings::REMOTE_LOG_SETTINGS;
use super::remote_store::REMOTE_STORE_SETTINGS;
use super::sasl_settings::SASL_SETTINGS;
use super::setting::Setting;
use super::share_settings::SHARE_GROUP_SETTINGS;
use super::tls_settings::TLS_SETTINGS;
use super::transaction_settings::TRANSACTION_SETTINGS;

const PARTS: &[&[Setting]] = &[
    GENERAL_SETTINGS,
    ACL_SETTINGS,
    ADMIN_SETTINGS,
    CONSUMER_GROUP_SETTINGS,
    QUOTA_SETTINGS,
    REMOTE_LOG_SETTINGS,
    REGISTRY_SETTINGS,
    SASL_SETTINGS,
    SHARE_GROUP_SETTINGS,
    REMOTE_STORE_SETTINGS,
    TLS_SETTINGS,
    TRANSACTION_SETTINGS,
];

/// All configs that a broker honours, in the order of their names.
pub const BROKER_SETTINGS: &[Setting] = &sorted_by_name::<{ setting_count() }>();

const fn setting_count() -> usize {
    let (mut count, mut part) = (0, 0);
    while part < PARTS.len() {
        count += PARTS[part].len();
        part += 1;
    }
    count
}

/// Joins `PARTS` and sorts the configs by name. This is an insertion sort, because the standard library cannot sort at compile time.
const fn sorted_by_name<const COUNT: usize>() -> [Setting; COUNT] {
    let mut table = [GENERAL_SETTINGS[0]; COUNT];
    let (mut filled, mut part) = (0, 0);
    while part < PARTS.len() {
        let mut rest = PARTS[part];
        while let [setting, others @ ..] = rest {
            let mut place = filled;
            while place > 0 && precedes(setting.name.as_bytes(), table[place - 1].name.as_bytes()) {
                table[place] = table[place - 1];
                place -= 1;
            }
            table[place] = *setting;
            filled += 1;
            rest = others;
        }
        part += 1;
    }
    table
}

const fn precedes(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([a, left @ ..], [b, right @ ..]) => *a < *b || (*a == *b && precedes(left, right)),
        (_, right) => !right.is_empty(),
    }
}

/// Looks up a broker config by name. Also finds the configs that Corelog stores and describes but that have no effect.
pub fn broker_setting(name: &str) -> Option<&'static Setting> {
    let found = BROKER_SETTINGS.binary_search_by(|setting| setting.name.cmp(name));
    let honoured = found.ok().map(|index| &BROKER_SETTINGS[index]);
    honoured.or_else(|| no_effect_setting(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_passes_its_own_check() {
        for setting in BROKER_SETTINGS {
            if let Some(default) = setting.default {
                assert_eq!(setting.check_value(default), Ok(()), "{}", setting.name);
            }
        }
    }

    #[test]
    fn the_table_is_sorted_by_name_and_every_config_is_documented() {
        assert!(BROKER_SETTINGS.is_sorted_by(|a, b| a.name < b.name));
        for setting in BROKER_SETTINGS {
            assert!(setting.doc.ends_with('.'), "{}", setting.name);
            for synonym in setting.synonyms {
                assert!(broker_setting(synonym.name).is_some(), "{}", synonym.name);
            }
        }
    }
}
