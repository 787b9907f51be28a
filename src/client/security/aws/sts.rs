//! Assumes a role with AWS's Security Token Service.

use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleWithWebIdentityCredentialProvider, Credential,
    RequestSigner, StaticCredentialProvider,
};
use reqsign_core::{ProvideCredential, Signer};

use super::environment::Environment;
use super::http::Http;

/// The same at every renewal, because a broker refuses a re-authentication as another principal.
const SESSION_NAME_DEFAULT: &str = "corelog";
/// As in STS.
const DURATION_SECONDS_DEFAULT: u32 = 3600;

#[derive(Default)]
pub(super) struct Role<'a> {
    pub arn: &'a str,
    pub session_name: Option<&'a str>,
    pub external_id: Option<&'a str>,
    pub duration_seconds: Option<u32>,
}

impl Role<'_> {
    fn session_name(&self) -> String {
        self.session_name.unwrap_or(SESSION_NAME_DEFAULT).to_owned()
    }
}

pub(super) struct Sts<'a> {
    environment: &'a Environment,
    region: &'a str,
    /// `None` leaves the endpoint to the library, which knows no FIPS endpoints.
    pub url: Option<String>,
}

impl<'a> Sts<'a> {
    pub fn new(environment: &'a Environment, region: &'a str, uses_fips: bool) -> Self {
        let uses_fips = uses_fips || environment.is_true("AWS_USE_FIPS_ENDPOINT");
        let has_fips_host = !["cn-", "eusc-", "us-gov-"]
            .iter()
            .any(|area| region.starts_with(area));
        let (region, url) = match region {
            "aws-global" => ("us-east-1", Some("https://sts.amazonaws.com".to_owned())),
            _ if uses_fips && has_fips_host => (
                region,
                Some(format!("https://sts-fips.{region}.amazonaws.com")),
            ),
            _ => (region, None),
        };
        let configured = environment
            .get("AWS_ENDPOINT_URL_STS")
            .or(environment.get("AWS_ENDPOINT_URL"));
        Self {
            environment,
            region,
            url: configured.map(str::to_owned).or(url),
        }
    }

    pub fn assume(&self, role: &Role<'_>, caller: &Credential) -> Result<Credential, String> {
        let mut keys =
            StaticCredentialProvider::new(&caller.access_key_id, &caller.secret_access_key);
        if let Some(token) = &caller.session_token {
            keys = keys.with_session_token(token);
        }
        let signer = RequestSigner::new("sts", self.region);
        let signer = Signer::new(self.environment.context.clone(), keys, signer);
        let mut provider = AssumeRoleCredentialProvider::new(role.arn.to_owned(), signer)
            .with_role_session_name(role.session_name())
            .with_duration_seconds(role.duration_seconds.unwrap_or(DURATION_SECONDS_DEFAULT))
            .with_region(self.region.to_owned())
            .with_regional_sts_endpoint();
        if let Some(id) = role.external_id {
            provider = provider.with_external_id(id.to_owned());
        }
        if let Some(url) = &self.url {
            provider = provider.with_sts_endpoint(url);
        }
        self.ask(role, provider)
    }

    pub fn assume_with_web_identity(
        &self,
        role: &Role<'_>,
        token_path: &str,
    ) -> Result<Credential, String> {
        let mut provider = AssumeRoleWithWebIdentityCredentialProvider::with_config(
            role.arn.to_owned(),
            token_path.into(),
        )
        .with_role_session_name(role.session_name())
        .with_duration_seconds(role.duration_seconds.unwrap_or(DURATION_SECONDS_DEFAULT))
        .with_region(self.region.to_owned())
        .with_regional_sts_endpoint();
        if let Some(url) = &self.url {
            provider = provider.with_sts_endpoint(url);
        }
        self.ask(role, provider)
    }

    fn ask(
        &self,
        role: &Role<'_>,
        provider: impl ProvideCredential<Credential = Credential>,
    ) -> Result<Credential, String> {
        Http::of_services(self.environment)
            .and_then(|http| http.ask(provider, self.environment))
            .map_err(|reason| format!("cannot assume {}: {reason}", role.arn))
    }
}
