//! UpdateFeatures (key 57), versions 0 to 2. KIP-584 and KIP-778. Only the cluster level (Corelog's metadata version) can be updated.
//! As in Kafka 4, one invalid update fails the whole request.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::api_versions::{
    GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, SHARE_VERSION_MAX, TRANSACTION_VERSION,
    group_version, transaction_version,
};
use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::message;
use corelog_base::config::KAFKA_METADATA_LEVEL;
use corelog_controller::ControllerCommand;
use corelog_metadata::ClusterLevel;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// The last version whose response has a result for each feature.
const RESULTS_UNTIL: i16 = 1;

type Failure = (ResponseError, String);

pub async fn handle(
    context: impl AdminContext,
    request: UpdateFeaturesRequest,
    version: i16,
) -> UpdateFeaturesResponse {
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    match update(&context, &request).await {
        Err((error, reason)) => response
            .with_error_code(error.code())
            .with_error_message(message(reason)),
        Ok(()) if version <= RESULTS_UNTIL => {
            let results = request.feature_updates.into_iter().map(|update| {
                UpdatableFeatureResult::default()
                    .with_feature(update.feature)
                    .with_error_message(None)
            });
            response.with_results(results.collect())
        }
        Ok(()) => response,
    }
}

async fn update(
    context: &impl AdminContext,
    request: &UpdateFeaturesRequest,
) -> Result<(), Failure> {
    let mut wanted = None;
    for update in &request.feature_updates {
        let level = requested_level(context, update).map_err(|reason| {
            (
                ResponseError::InvalidUpdateVersion,
                describe(update, reason),
            )
        })?;
        wanted = level.map(|level| (update, level)).or(wanted);
    }
    let Some((update, level)) = wanted else {
        return Ok(());
    };
    let command = |reply| ControllerCommand::RaiseLevel {
        level,
        validate_only: request.validate_only,
        reply,
    };
    match context.controller().ask(command).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err((
            error_code::of_level(&error),
            describe(update, &error.to_string()),
        )),
        Err(gone) => Err((error_code::CONTROLLER_GONE, gone.to_string())),
    }
}

/// Validates one update and returns the cluster level that it asks for. Returns `None` for a no-op that sets another feature to its current level.
fn requested_level(
    context: &impl AdminContext,
    update: &FeatureUpdateKey,
) -> Result<Option<u16>, &'static str> {
    let is_downgrade = match update.upgrade_type {
        UPGRADE => update.allow_downgrade,
        SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => true,
        _ => return Err("the upgrade type is unknown"),
    };
    let level =
        u16::try_from(update.max_version_level).map_err(|_| "a level cannot be negative")?;
    if update.feature.as_str() == GROUP_VERSION {
        return (update.max_version_level == group_version(context))
            .then_some(None)
            .ok_or("the broker config group.coordinator.rebalance.protocols sets this level");
    }
    if update.feature.as_str() == SHARE_VERSION {
        // An upgrade to level 1 still succeeds at level 2, because scripts for earlier releases ask for it.
        let lowest = if is_downgrade { SHARE_VERSION_MAX } else { 1 };
        return (lowest..=SHARE_VERSION_MAX)
            .contains(&update.max_version_level)
            .then_some(None)
            .ok_or("this level is always 2");
    }
    if update.feature.as_str() == TRANSACTION_VERSION {
        return (update.max_version_level == transaction_version(context))
            .then_some(None)
            .ok_or("the broker config transaction.version sets this level");
    }
    if update.feature.as_str() == METADATA_VERSION {
        return (update.max_version_level == KAFKA_METADATA_LEVEL)
            .then_some(None)
            .ok_or("Corelog reports a fixed level for Kafka's tools; its own upgrades use the feature corelog.level");
    }
    if update.feature.as_str() != ClusterLevel::FEATURE_NAME {
        return (level == 0)
            .then_some(None)
            .ok_or("Corelog does not have this feature");
    }
    if is_downgrade && level > context.image().level().number() {
        return Err("a downgrade cannot name a higher level");
    }
    Ok(Some(level))
}

fn describe(update: &FeatureUpdateKey, reason: &str) -> String {
    format!(
        "cannot set feature {} to level {}: {reason}",
        update.feature.as_str(),
        update.max_version_level
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{TestContext, read_back, run, string};

    const LEVEL: &str = ClusterLevel::FEATURE_NAME;

    fn ask(
        context: &TestContext,
        version: i16,
        updates: &[(&str, i16, i8)],
        validate_only: bool,
    ) -> UpdateFeaturesResponse {
        let updates = updates.iter().map(|&(name, level, upgrade_type)| {
            FeatureUpdateKey::default()
                .with_feature(string(name))
                .with_max_version_level(level)
                .with_upgrade_type(upgrade_type)
        });
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(updates.collect())
            .with_validate_only(validate_only);
        read_back(&run(handle(context.clone(), request, version)), version)
    }

    #[test]
    fn an_upgrade_raises_the_level_unless_it_only_validates() {
        for version in 0..=2 {
            let context = TestContext::new().at_level(ClusterLevel::OLDEST);
            for (validate_only, level) in [(true, 9), (false, 10), (false, 10)] {
                let response = ask(&context, version, &[(LEVEL, 10, UPGRADE)], validate_only);
                assert_eq!((response.error_code, response.error_message), (0, None));
                assert_eq!(response.results.len(), usize::from(version <= 1));
                assert_eq!(context.image().level().number(), level);
            }
        }
    }

    #[test]
    fn one_invalid_update_fails_the_request_and_changes_nothing() {
        let context = TestContext::new().at_level(ClusterLevel::OLDEST);
        for (update, reason) in [
            ((LEVEL, 0, UPGRADE), "never lowered"),
            ((LEVEL, 0, SAFE_DOWNGRADE), "never lowered"),
            ((LEVEL, 0, UNSAFE_DOWNGRADE), "never lowered"),
            ((LEVEL, 10, SAFE_DOWNGRADE), "higher level"),
            ((LEVEL, 99, UPGRADE), "supports only levels 9 to"),
            ((LEVEL, -1, UPGRADE), "negative"),
            ((LEVEL, 10, 0), "upgrade type"),
            ((TRANSACTION_VERSION, 1, UPGRADE), "broker config"),
            ((METADATA_VERSION, 30, UPGRADE), "fixed level"),
            ((METADATA_VERSION, 0, UNSAFE_DOWNGRADE), "fixed level"),
            ((GROUP_VERSION, 0, SAFE_DOWNGRADE), "broker config"),
            (
                ("streams.version", 1, UPGRADE),
                "does not have this feature",
            ),
        ] {
            let response = ask(&context, 2, &[(LEVEL, 10, UPGRADE), update], false);
            assert_eq!(
                response.error_code,
                ResponseError::InvalidUpdateVersion.code()
            );
            assert!(
                response.error_message.unwrap().contains(reason),
                "{update:?}"
            );
            assert_eq!(context.image().level(), ClusterLevel::OLDEST);
        }
    }

    #[test]
    fn setting_the_reported_level_of_a_kafka_feature_succeeds() {
        let same = [
            (METADATA_VERSION, KAFKA_METADATA_LEVEL, UPGRADE),
            (GROUP_VERSION, 1, UPGRADE),
            (SHARE_VERSION, 1, UPGRADE),
            (SHARE_VERSION, 2, UPGRADE),
        ];
        assert_eq!(ask(&TestContext::new(), 2, &same, false).error_code, 0);
    }

    #[test]
    fn disabling_a_feature_that_corelog_lacks_succeeds() {
        let disable = ("streams.version", 0, SAFE_DOWNGRADE);
        assert_eq!(ask(&TestContext::new(), 2, &[disable], false).error_code, 0);
    }
}
