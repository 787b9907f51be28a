//! The IAM login of Amazon MSK: the mechanism AWS_MSK_IAM, and its OAUTHBEARER form. Both send a
//! signed request for the action `kafka-cluster:Connect`. `README.md` has the rules.

mod credentials;
mod environment;
mod http;
mod machine_roles;
mod process;
mod profiles;
mod region;
mod sources;
mod sts;
#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_lite::future::block_on;
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use reqsign_aws_v4::{Credential, EMPTY_STRING_SHA256, PayloadHash, RequestSigner};
use reqsign_core::{Context, SignRequest};
use serde_json::{Map, Value};
use ureq::http::{Request, Uri, header};

use corelog_base::checked_json;
use corelog_base::model::Secret;
use corelog_sasl::jaas::LoginModule;

use super::error::{SecurityConfigError, SecurityFailure};
use super::token::url_encoded;
use credentials::Cache;
use environment::{Environment, describe};
use region::Region;
use sources::Sources;

pub(super) const MECHANISM: &str = "AWS_MSK_IAM";
const SERVICE: &str = "kafka-cluster";
const ACTION: &str = "kafka-cluster:Connect";
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
const PROTOCOL_VERSION: &str = "2020_10_22";
const USER_AGENT: &str = concat!("corelog/", env!("CARGO_PKG_VERSION"));

pub(crate) struct IamLogin {
    sources: Sources,
    cache: Cache,
    region: Region,
}

impl IamLogin {
    /// Reads no file and sends no request until the first login.
    pub(super) fn new(module: Option<&LoginModule>) -> Result<Self, SecurityConfigError> {
        Self::in_environment(module, Environment::of_process())
    }

    fn in_environment(
        module: Option<&LoginModule>,
        environment: Environment,
    ) -> Result<Self, SecurityConfigError> {
        let sources = Sources::new(module, environment)
            .map_err(|reason| SecurityConfigError::property("sasl.jaas.config", reason))?;
        Ok(Self {
            sources,
            cache: Cache::default(),
            region: Region::default(),
        })
    }

    /// The only message of the mechanism AWS_MSK_IAM.
    pub(super) fn message(&self, host: &str) -> Result<Vec<u8>, SecurityFailure> {
        self.identity(host)?.message(host)
    }

    /// The token for the mechanism OAUTHBEARER.
    pub(super) fn token(&self, host: &str) -> Result<Secret, SecurityFailure> {
        self.identity(host)?.token()
    }

    fn identity(&self, host: &str) -> Result<Identity<'_>, SecurityFailure> {
        let region = self.region.of(host, &self.sources);
        let region = region.map_err(SecurityFailure::Login)?;
        let credentials = self
            .cache
            .get(Timestamp::now, || self.sources.load(&region))
            .map_err(|reason| SecurityFailure::Login(format!("no AWS credentials: {reason}")))?;
        Ok(Identity {
            signer: RequestSigner::new(SERVICE, &region),
            context: &self.sources.environment.context,
            region,
            credentials,
        })
    }
}

/// Checks the broker's response to [`IamLogin::message`].
pub(super) fn check_response(response: &[u8]) -> Result<(), String> {
    let json = checked_json::value(response).unwrap_or_default();
    if json["version"] == PROTOCOL_VERSION {
        Ok(())
    } else {
        Err(format!(
            "the broker's response is not one of {MECHANISM} version {PROTOCOL_VERSION}"
        ))
    }
}

struct Identity<'a> {
    region: String,
    credentials: Credential,
    signer: RequestSigner,
    context: &'a Context,
}

impl Identity<'_> {
    fn message(&self, host: &str) -> Result<Vec<u8>, SecurityFailure> {
        let url = self.presigned(host)?;
        let signed = url
            .query()
            .unwrap_or_default()
            .split('&')
            .filter_map(|pair| pair.split_once('='));
        let signed =
            signed.map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy()));
        let unsigned = [
            ("version", PROTOCOL_VERSION),
            ("host", host),
            ("user-agent", USER_AGENT),
        ];
        let fields = signed
            .chain(unsigned.map(|(name, value)| (name, value.into())))
            .map(|(name, value)| (name.to_ascii_lowercase(), Value::from(value)));
        Ok(Value::from(Map::from_iter(fields)).to_string().into_bytes())
    }

    fn token(&self) -> Result<Secret, SecurityFailure> {
        let url = self.presigned(&self.service_host())?;
        let url = format!("{url}&User-Agent={}", url_encoded(USER_AGENT));
        Ok(Secret::new(URL_SAFE_NO_PAD.encode(url)))
    }

    fn service_host(&self) -> String {
        format!("kafka.{}.amazonaws.com", self.region)
    }

    /// The URL of a request that is signed for `host`, and never sent.
    fn presigned(&self, host: &str) -> Result<Uri, SecurityFailure> {
        let sign = || {
            let url = format!(
                "https://{}/?Action={}",
                self.service_host(),
                url_encoded(ACTION)
            );
            let request = Request::get(url).header(header::HOST, host);
            let request = request.extension(PayloadHash::new(EMPTY_STRING_SHA256)?);
            let (mut head, ()) = request.body(())?.into_parts();
            // The library would refuse credentials that expire before the signature does. The
            // broker only ends the session with them.
            let credentials = Credential {
                expires_in: None,
                ..self.credentials.clone()
            };
            let (credentials, lifetime) = (Some(&credentials), Some(SIGNATURE_LIFETIME));
            block_on(
                self.signer
                    .sign_request(self.context, &mut head, credentials, lifetime),
            )?;
            Ok(head.uri)
        };
        sign().map_err(|error| SecurityFailure::Login(describe(error)))
    }
}
