//! Reads the feature levels of a cluster (KIP-584).

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::text;

/// The first version of ApiVersions with features.
const VERSION: i16 = 3;

impl Cluster {
    /// The level of each finalized feature. A broker before Kafka 2.4 has none.
    pub fn finalized_features(&mut self) -> Result<BTreeMap<String, i16>, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("corelog"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        self.ask(&self.contact(), |broker| {
            let (key, versions) = (ApiKey::ApiVersions, broker.versions());
            if versions
                .choose(broker.address(), key, VERSION, VERSION)
                .is_err()
            {
                return Ok(BTreeMap::new());
            }
            let sent = broker.send_version(&request, VERSION)?;
            let response = broker.receive_response::<ApiVersionsRequest>(sent)?;
            broker.refuse_error(key, "the features", response.error_code, None)?;
            let features = response.finalized_features.iter();
            Ok(features
                .map(|feature| (feature.name.to_string(), feature.max_version_level))
                .collect())
        })
    }
}
