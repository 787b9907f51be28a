//! Builds the ApiVersions response from the table of supported APIs.

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};

use super::response::{self, ResponseError};
use super::versions::SERVED;

/// Kafka's UNSUPPORTED_VERSION.
const UNSUPPORTED_VERSION: i16 = 35;

/// The ApiVersions response body for versions 0 to 4. It lists the supported APIs, but no supported or finalized features.
pub fn response() -> ApiVersionsResponse {
    let api_keys = SERVED.iter().map(|api| {
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(api.advertised_min)
            .with_max_version(api.max)
    });
    ApiVersionsResponse::default().with_api_keys(api_keys.collect())
}

/// The response to an ApiVersions request of an unsupported version. It is a version 0 body with UNSUPPORTED_VERSION and the supported
/// range of ApiVersions, so that the client can retry (KIP-511).
pub fn unsupported(correlation_id: i32) -> Result<Bytes, ResponseError> {
    let mut body = response().with_error_code(UNSUPPORTED_VERSION);
    body.api_keys
        .retain(|api| api.api_key == ApiKey::ApiVersions as i16);
    response::encode(ApiKey::ApiVersions, 0, correlation_id, &body)
}

#[cfg(test)]
mod tests {
    use bytes::Buf;
    use kafka_protocol::messages::{ApiVersionsResponse, RequestHeader};
    use kafka_protocol::protocol::{Decodable, Encodable};

    use super::super::request::{Request, RequestError};
    use super::*;

    #[test]
    fn every_version_decodes_to_the_table() {
        for version in 0..=4 {
            let mut frame =
                response::encode(ApiKey::ApiVersions, version, 7, &super::response()).unwrap();
            assert_eq!(frame.get_i32() as usize, frame.len());
            assert_eq!(frame.get_i32(), 7);
            // The body follows directly, because the ApiVersions response header has no tagged fields in any version.
            let body = ApiVersionsResponse::decode(&mut frame, version).unwrap();
            assert!(frame.is_empty());
            assert_eq!(body.error_code, 0);
            assert_eq!(body.api_keys.len(), SERVED.len());
            let produce = &body.api_keys[0];
            assert_eq!(
                (produce.api_key, produce.min_version, produce.max_version),
                (0, 0, 13)
            );
        }
    }

    #[test]
    fn an_unknown_version_is_answered_with_version_0_error_35_and_its_own_range() {
        let header = RequestHeader::default()
            .with_request_api_key(18)
            .with_correlation_id(99);
        let mut frame = bytes::BytesMut::new();
        header
            .with_request_api_version(77)
            .encode(&mut frame, 2)
            .unwrap();
        frame.extend_from_slice(b"a body that nobody here can read");
        let refused = Request::decode(&frame.freeze());
        assert_eq!(
            refused,
            Err(RequestError::UnknownApiVersions {
                version: 77,
                correlation_id: 99
            })
        );

        let mut answer = unsupported(99).unwrap();
        assert_eq!(answer.get_i32() as usize, answer.len());
        assert_eq!(answer.get_i32(), 99);
        let body = ApiVersionsResponse::decode(&mut answer, 0).unwrap();
        assert!(answer.is_empty());
        assert_eq!(body.error_code, 35);
        let ranges: Vec<_> = body
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect();
        assert_eq!(ranges, [(18, 0, 4)]);
    }
}
