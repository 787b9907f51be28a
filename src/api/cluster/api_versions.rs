//! ApiVersions (key 18), versions 0 to 4. KIP-511 (the client's name and version, from version 3 on) and KIP-584 (features).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_request::ApiVersionsRequest;
use kafka_protocol::messages::api_versions_response::{
    ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::groups::consumer_protocol;
use corelog_base::config::KAFKA_METADATA_LEVEL;
use corelog_base::protocol::api_versions;
use corelog_metadata::{ClusterLevel, MetadataImage};

/// The first version in which the client sends its software name and version.
const CLIENT_NAMED_FROM: i16 = 3;

/// Clients that use an older ApiVersions version than this cannot parse a supported feature whose minimum level is 0 (KAFKA-17011).
const LEVEL_0_FROM: i16 = 4;

const JAVA_CLIENT_NAME: &str = "apache-kafka-java";

pub const METADATA_VERSION: &str = "metadata.version";

pub(super) const GROUP_VERSION: &str = "group.version";
const GROUP_VERSION_MAX: i16 = 1;

pub(super) const SHARE_VERSION: &str = "share.version";
/// At level 1, clients may use share groups, and at level 2 dead-letter topics.
pub(super) const SHARE_VERSION_MAX: i16 = 2;

pub const TRANSACTION_VERSION: &str = "transaction.version";
const TRANSACTION_VERSION_MAX: i16 = 2;

/// Like [`handle`], and records the client's name for the connection's fetches.
pub(crate) async fn handle_on_connection(
    context: ApiContext,
    request: ApiVersionsRequest,
    version: i16,
) -> ApiVersionsResponse {
    let is_java = &*request.client_software_name == JAVA_CLIENT_NAME;
    context.fetch_session.is_java.set(is_java);
    handle(context, request, version).await
}

pub async fn handle(
    context: impl AdminContext,
    request: ApiVersionsRequest,
    version: i16,
) -> ApiVersionsResponse {
    let named = [
        &request.client_software_name,
        &request.client_software_version,
    ];
    if version >= CLIENT_NAMED_FROM && !named.iter().all(|name| is_software_name(name)) {
        return ApiVersionsResponse::default()
            .with_error_code(ResponseError::InvalidRequest.code());
    }
    let mut response = with_features(api_versions::response(), &context.image());
    for (name, level_max, level) in [
        (GROUP_VERSION, GROUP_VERSION_MAX, group_version(&context)),
        (SHARE_VERSION, SHARE_VERSION_MAX, SHARE_VERSION_MAX),
        (
            TRANSACTION_VERSION,
            TRANSACTION_VERSION_MAX,
            transaction_version(&context),
        ),
    ] {
        let name = StrBytes::from_static_str(name);
        if version >= LEVEL_0_FROM {
            let supported = SupportedFeatureKey::default()
                .with_name(name.clone())
                .with_max_version(level_max);
            response.supported_features.push(supported);
        }
        if level > 0 {
            let finalized = FinalizedFeatureKey::default()
                .with_name(name)
                .with_min_version_level(level)
                .with_max_version_level(level);
            response.finalized_features.push(finalized);
        }
    }
    response
}

/// The finalized level of the feature `group.version`. At level 1, clients may use the consumer group protocol of KIP-848.
pub(super) fn group_version(context: &impl AdminContext) -> i16 {
    consumer_protocol::check_available(context).map_or(0, |()| GROUP_VERSION_MAX)
}

/// The finalized level of the feature `transaction.version`. At level 2, Java and franz-go use the transaction protocol of KIP-890.
pub fn transaction_version(context: &impl AdminContext) -> i16 {
    context.config().transactions.version
}

/// Adds the features that every cluster has: Corelog's cluster level (its own metadata format version) and Kafka's `metadata.version`.
/// Response versions before 3 omit features.
fn with_features(mut response: ApiVersionsResponse, image: &MetadataImage) -> ApiVersionsResponse {
    let cluster_levels = [ClusterLevel::OLDEST, ClusterLevel::NEWEST, image.level()];
    for (name, [oldest, newest, level]) in [
        (
            ClusterLevel::FEATURE_NAME,
            cluster_levels.map(|level| level.number() as i16),
        ),
        // Advertise only one level of `metadata.version`, so that no Kafka tool proposes an upgrade or a downgrade.
        (METADATA_VERSION, [KAFKA_METADATA_LEVEL; 3]),
    ] {
        let name = StrBytes::from_static_str(name);
        let supported = SupportedFeatureKey::default()
            .with_name(name.clone())
            .with_min_version(oldest)
            .with_max_version(newest);
        response.supported_features.push(supported);
        let finalized = FinalizedFeatureKey::default()
            .with_name(name)
            .with_min_version_level(level)
            .with_max_version_level(level);
        response.finalized_features.push(finalized);
    }
    response.with_finalized_features_epoch(image.version().0 as i64)
}

/// KIP-511 allows letters, digits, '-' and '.'. The first and last characters must be letters or digits.
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let is_inner = |byte: &u8| byte.is_ascii_alphanumeric() || b"-.".contains(byte);
    let ends = [bytes.first(), bytes.last()];
    ends.iter()
        .all(|end| end.is_some_and(u8::is_ascii_alphanumeric))
        && bytes.iter().all(is_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{TestContext, read_back, run, string};

    fn finalized_level(context: TestContext, name: &str) -> Option<i16> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(string("a"))
            .with_client_software_version(string("1"));
        let response = read_back(&run(handle(context, request, 4)), 4);
        let mut features = response.finalized_features.into_iter();
        let feature = features.find(|feature| feature.name.as_str() == name);
        feature.map(|feature| feature.max_version_level)
    }

    #[test]
    fn group_version_is_finalized_if_the_config_allows_it() {
        let finalized = |context| finalized_level(context, GROUP_VERSION);
        assert_eq!(finalized(TestContext::new()), Some(1));
        let classic = [("group.coordinator.rebalance.protocols", "classic")];
        assert_eq!(finalized(TestContext::with_settings(&classic)), None);
    }

    #[test]
    fn transaction_version_is_finalized_if_the_config_allows_it() {
        let finalized = |context| finalized_level(context, TRANSACTION_VERSION);
        assert_eq!(finalized(TestContext::new()), Some(2));
        let disabled = TestContext::with_settings(&[(TRANSACTION_VERSION, "0")]);
        assert_eq!(finalized(disabled), None);
    }

    #[test]
    fn share_version_is_finalized_with_dead_letters() {
        assert_eq!(finalized_level(TestContext::new(), SHARE_VERSION), Some(2));
    }

    #[test]
    fn the_cluster_level_and_one_metadata_version_are_features() {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(string("a"))
            .with_client_software_version(string("1"));
        let context = TestContext::new().at_level(ClusterLevel::OLDEST);
        let response = read_back(&run(handle(context, request, 4)), 4);
        let ([supported, kafka_supported, _, _, _], [finalized, kafka_finalized, _, _, _]) = (
            &response.supported_features[..],
            &response.finalized_features[..],
        ) else {
            panic!("{response:?}");
        };
        assert_eq!(
            [supported.name.as_str(), finalized.name.as_str()],
            ["corelog.level"; 2]
        );
        assert_eq!(
            (supported.min_version, supported.max_version),
            (9, ClusterLevel::NEWEST.number() as i16)
        );
        assert_eq!(
            (finalized.min_version_level, finalized.max_version_level),
            (9, 9)
        );
        assert!(response.finalized_features_epoch >= 0);
        assert_eq!(
            [kafka_supported.name.as_str(), kafka_finalized.name.as_str()],
            ["metadata.version"; 2]
        );
        let levels = [
            kafka_supported.min_version,
            kafka_supported.max_version,
            kafka_finalized.min_version_level,
            kafka_finalized.max_version_level,
        ];
        assert_eq!(levels, [25; 4]);
    }

    #[test]
    fn from_version_3_on_a_client_has_a_legal_name_and_version() {
        let cases = [
            ("librdkafka", "2.15.0", true),
            ("a", "1", true),
            ("apache-kafka-java", "4.4.0-SNAPSHOT.1", true),
            ("", "1", false),
            ("a", "", false),
            ("-a", "1", false),
            ("a.", "1", false),
            ("a b", "1", false),
            ("a_b", "1", false),
            ("ä", "1", false),
            ("a", "1.0\n", false),
            ("a", "v1+dirty", false),
        ];
        let context = TestContext::new();
        for version in 0..=4 {
            for (name, software_version, is_legal) in cases {
                let request = ApiVersionsRequest::default()
                    .with_client_software_name(string(name))
                    .with_client_software_version(string(software_version));
                let response = run(handle(context.clone(), request, version));
                let response = read_back(&response, version);
                let expected = match is_legal || version < CLIENT_NAMED_FROM {
                    true => 0,
                    false => ResponseError::InvalidRequest.code(),
                };
                assert_eq!(response.error_code, expected, "{name} {software_version}");
                assert_eq!(response.api_keys.is_empty(), expected != 0);
            }
        }
    }
}
