//! OAUTHBEARER tokens, from a file or from an identity provider by the client credentials grant (RFC 6749, section 4.4).

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;

use corelog_base::checked_json;
use corelog_base::model::{Secret, without_secret};
use corelog_io::tls::http_agent;

use super::basic;
use super::error::SecurityFailure;

const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that is accepted from the token endpoint.
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024;
/// How long a token is reused if the provider does not state its lifetime.
const REUSE_DEFAULT: Duration = Duration::from_secs(10);
const REUSE_MAX: Duration = Duration::from_secs(3600);

pub(crate) enum TokenSource {
    /// A file with the token. It is read again for each login, so that another program can renew the token.
    File(PathBuf),
    Endpoint(Box<TokenEndpoint>),
}

impl TokenSource {
    pub(super) fn token(&self) -> Result<Secret, SecurityFailure> {
        let (from, token) = match self {
            Self::File(path) => {
                let text = fs::read_to_string(path).map_err(|error| error.to_string());
                let token = text.and_then(|text| match text.trim() {
                    "" => Err("the file is empty".to_owned()),
                    token => Ok(Secret::new(token)),
                });
                (path.display().to_string(), token)
            }
            Self::Endpoint(endpoint) => (without_secret(&endpoint.url), endpoint.token()),
        };
        token.map_err(|reason| SecurityFailure::Token { from, reason })
    }
}

pub(crate) struct TokenEndpoint {
    url: String,
    authorization: Secret,
    form: String,
    agent: ureq::Agent,
    /// The cached token, and until when new logins reuse it. The lock is held while a token is requested, so concurrent logins share one request.
    last: Mutex<Option<(Secret, Instant)>>,
}

impl TokenEndpoint {
    /// Sets up the client credentials grant. `is_encoded` says whether the provider expects the client id and secret to be URL-encoded.
    pub(super) fn new(
        url: &str,
        (id, secret): (&str, &str),
        is_encoded: bool,
        scope: Option<&str>,
        tls: Option<Arc<ClientConfig>>,
    ) -> Self {
        let authorization = if is_encoded {
            basic(&url_encoded(id), &url_encoded(secret))
        } else {
            basic(id, secret)
        };
        let scope = scope.map_or(String::new(), |scope| {
            format!("&scope={}", url_encoded(scope))
        });
        Self {
            url: url.to_owned(),
            authorization: Secret::new(authorization),
            form: format!("grant_type=client_credentials{scope}"),
            agent: http_agent(tls, ENDPOINT_TIMEOUT),
            last: Mutex::new(None),
        }
    }

    fn token(&self) -> Result<Secret, String> {
        let mut last = self.last.lock().expect("nothing panics under this lock");
        if let Some((token, _)) = last.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(token.clone());
        }
        let (token, reuse) = self.request()?;
        *last = Some((token.clone(), Instant::now() + reuse));
        Ok(token)
    }

    /// Requests a token, and returns it with how long to reuse it. That is half of its lifetime, so that a SASL re-authentication, which comes
    /// later in the lifetime, always gets a new token.
    fn request(&self) -> Result<(Secret, Duration), String> {
        let mut response = self
            .agent
            .post(&self.url)
            .header("Authorization", self.authorization.expose())
            .header("Accept", "application/json")
            .content_type("application/x-www-form-urlencoded")
            .send(&self.form)
            .map_err(|error| error.to_string())?;
        let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX);
        let body = body.read_to_vec().map_err(|error| error.to_string())?;
        let json = checked_json::value(&body).unwrap_or_default();
        if !response.status().is_success() {
            // Only the error code is shown, because a description may quote the request.
            let code = json["error"].as_str().unwrap_or("no error code");
            return Err(format!(
                "HTTP {} ({})",
                response.status(),
                code.escape_debug()
            ));
        }
        let token = json["access_token"].as_str();
        let token = token.ok_or("the response is not JSON with an access_token")?;
        let reuse = json["expires_in"]
            .as_u64()
            .map_or(REUSE_DEFAULT, |seconds| Duration::from_secs(seconds) / 2);
        Ok((Secret::new(token), reuse.min(REUSE_MAX)))
    }
}

pub(super) fn url_encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
