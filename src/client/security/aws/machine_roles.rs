//! The role of a container (ECS, EKS Pod Identity) or of an EC2 instance.

use std::net::IpAddr;

use bytes::Bytes;
use futures_lite::future::block_on;
use reqsign_aws_v4::{
    Credential, ECSCredentialProvider, IMDSv2CredentialProvider, IMDSv2RegionProvider,
};
use reqsign_core::{Context, Error, HttpSend};
use ureq::http::{Method, Request, Response, Uri};

use super::environment::{Environment, provide};
use super::http::Http;

/// The agents of ECS and of EKS, the latter also with IPv6.
const CONTAINER_AGENTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"];
const TOKEN_HEADER: &str = "x-aws-ec2-metadata-token";

/// `None` outside a container with a role.
pub(super) fn of_container(environment: &Environment) -> Result<Option<Credential>, String> {
    let Some(url) = container_url(environment)? else {
        return Ok(None);
    };
    let mut provider = ECSCredentialProvider::new().with_endpoint(url);
    if let Some(path) = environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        provider = provider.with_auth_token_file(path);
    }
    let found = Http::local().ask(provider, environment).map(Some);
    found.map_err(|reason| format!("the container's credentials endpoint: {reason}"))
}

/// The library would send the container's token to any address, also in the clear.
pub(super) fn container_url(environment: &Environment) -> Result<Option<String>, String> {
    const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
    if let Some(path) = environment.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        let default = format!("http://{}", CONTAINER_AGENTS[0]);
        let endpoint = environment.get("AWS_CONTAINER_SERVICE_ENDPOINT");
        let endpoint = endpoint.unwrap_or(&default).trim_end_matches('/');
        return Ok(Some(format!("{endpoint}/{}", path.trim_start_matches('/'))));
    }
    let Some(url) = environment.get(FULL_URI) else {
        return Ok(None);
    };
    let uri: Uri = url.parse().map_err(|_| format!("{FULL_URI} is no URL"))?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost"
        || CONTAINER_AGENTS.contains(&host)
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if is_local || uri.scheme_str() == Some("https") {
        Ok(Some(url.to_owned()))
    } else {
        Err(format!(
            "{FULL_URI} must use https, a loopback address or the address of the ECS or EKS agent"
        ))
    }
}

pub(super) fn of_instance(environment: &Environment) -> Result<Credential, String> {
    provide(
        IMDSv2CredentialProvider::new(),
        &InstanceMetadata::context(environment),
    )
}

pub(super) fn instance_region(environment: &Environment) -> Option<String> {
    let context = InstanceMetadata::context(environment);
    block_on(IMDSv2RegionProvider::new().resolve_region(&context)).ok()?
}

/// Turns the library's requests into those of IMDSv1 if no token arrives. The library does that
/// only after a refusal, but in a container beyond the instance's hop limit the request times out.
#[derive(Debug)]
struct InstanceMetadata {
    http: Http,
    allows_v1: bool,
}

impl InstanceMetadata {
    fn context(environment: &Environment) -> Context {
        environment.context.clone().with_http_send(Self {
            http: Http::local(),
            allows_v1: !environment.is_true("AWS_EC2_METADATA_V1_DISABLED"),
        })
    }
}

impl HttpSend for InstanceMetadata {
    async fn http_send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        if request.method() == Method::PUT {
            let token = self.http.send_once(&request);
            let has_token = token
                .as_ref()
                .is_ok_and(|token| token.status().is_success());
            return if has_token || !self.allows_v1 {
                token
            } else {
                Ok(Response::default())
            };
        }
        if request
            .headers()
            .get(TOKEN_HEADER)
            .is_some_and(|token| !token.is_empty())
        {
            return self.http.http_send(request).await;
        }
        request.headers_mut().remove(TOKEN_HEADER);
        // This is probably no EC2 instance, so fail soon.
        self.http.send_once(&request)
    }
}
