//! The HTTP client of the commands, with the one rule for credentials.
//!
//! The Kafka login goes to a server only after that server has asked for it, and only over https or
//! to loopback. A login in the URL is meant for that server alone, and is sent as the user wrote it.
//! No redirect is followed, so neither login reaches another server.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use ureq::Body;
use ureq::http::header::{AUTHORIZATION, EXPECT};
use ureq::http::{HeaderValue, Request, Response, StatusCode, Uri};

use super::{Security, SecurityFailure, basic};
use corelog_base::config::HostPort;
use corelog_base::model::{Secret, without_secret};

/// A longer body waits for `100 Continue` while the server may still ask for a login. Such a server
/// closes the connection without reading the body, and the failed write would hide its response.
const UNASKED_BODY_BYTES_MAX: usize = 16 * 1024;

/// The error does not quote the URL, because a password may be anywhere in a malformed one.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected an http or https URL, such as https://HOST:PORT; percent-encode the special characters of a password in it"
)]
pub struct UrlError;

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error(
        "it requires a login, which is sent only over https or to a loopback address; use https://, or give this server a login of its own \
         with http://USER:PASSWORD@HOST:PORT"
    )]
    Unencrypted,
    #[error("the login has a character that HTTP does not allow")]
    Header,
    #[error(transparent)]
    Login(#[from] SecurityFailure),
    #[error(transparent)]
    Transport(#[from] ureq::Error),
}

/// An http or https URL. `Display` and `Debug` show no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpUrl {
    given: Secret,
    /// The URL without `USER:PASSWORD@`. Its query may still hold a token.
    target: Secret,
    authority: String,
    /// The `Authorization` header for the user and the password in the URL.
    own_login: Option<Secret>,
    /// Whether a request is encrypted or stays on this machine.
    is_confidential: bool,
}

impl FromStr for HttpUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let (scheme, rest) = text.split_once("://").ok_or(UrlError)?;
        let scheme = scheme.to_ascii_lowercase();
        let (user_info, rest) = match rest.rsplit_once('@') {
            Some((user_info, rest)) => (Some(user_info), rest),
            None => (None, rest),
        };
        // After one of these characters, the `@` could also belong to the path of another host.
        let is_ambiguous = user_info.is_some_and(|info| info.contains(['/', '?', '#']));
        if is_ambiguous || !matches!(scheme.as_str(), "http" | "https") {
            return Err(UrlError);
        }
        let target = format!("{scheme}://{rest}");
        let uri: Uri = target.parse().map_err(|_| UrlError)?;
        let authority = uri.authority().ok_or(UrlError)?.as_str();
        let address =
            HostPort::parse(authority).or_else(|_| HostPort::parse(&format!("{authority}:80")));
        let address = address
            .ok()
            .filter(|address| !address.host.is_empty())
            .ok_or(UrlError)?;
        let own_login = user_info.map(|info| {
            let (user, password) = info.split_once(':').unwrap_or((info, ""));
            let [user, password] =
                [user, password].map(|part| percent_decode_str(part).decode_utf8_lossy());
            Secret::new(basic(&user, &password))
        });
        Ok(Self {
            given: Secret::new(text),
            target: Secret::new(target),
            authority: authority.to_owned(),
            own_login,
            is_confidential: scheme == "https" || address.is_loopback(),
        })
    }
}

impl HttpUrl {
    /// `host` or `host:port`.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    pub fn uses_tls(&self) -> bool {
        self.target.expose().starts_with("https://")
    }

    pub(super) fn is_confidential(&self) -> bool {
        self.is_confidential
    }

    /// The same URL with the scheme https.
    pub fn over_tls(&self) -> Self {
        let (_, rest) = self
            .expose()
            .split_once("://")
            .expect("the URL has a scheme");
        format!("https://{rest}")
            .parse()
            .expect("only the scheme has changed")
    }

    /// The URL with its password, to pass it on to another command.
    pub fn expose(&self) -> &str {
        self.given.expose()
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&without_secret(self.target.expose()))
    }
}

/// A client of one server, with the trust store, the certificate and the login of a [`Security`].
#[derive(Clone, Debug)]
pub struct HttpClient {
    url: HttpUrl,
    agent: ureq::Agent,
    security: Security,
    /// Whether the server has asked for a login. Later requests then carry the login at once.
    has_asked: Arc<AtomicBool>,
}

impl HttpClient {
    pub fn new(url: HttpUrl, security: &Security, timeout: Duration) -> Self {
        Self {
            url,
            agent: security.http_agent(timeout),
            security: security.clone(),
            has_asked: Arc::default(),
        }
    }

    pub fn url(&self) -> &HttpUrl {
        &self.url
    }

    /// Sends `request` to the URL with `path` appended. The response has the status 401 if there is
    /// no login, or if the server refuses it.
    pub fn send(
        &self,
        path: &str,
        mut request: Request<String>,
    ) -> Result<Response<Body>, HttpError> {
        let uri = format!("{}{path}", self.url.target.expose()).parse::<Uri>();
        *request.uri_mut() = uri.map_err(|error| ureq::Error::Http(error.into()))?;
        if self.url.own_login.is_some() || self.security.login().is_none() {
            return self.run(request, self.url.own_login.as_ref());
        }
        if !self.has_asked.load(Relaxed) {
            let mut unasked = request.clone();
            if unasked.body().len() > UNASKED_BODY_BYTES_MAX {
                unasked
                    .headers_mut()
                    .insert(EXPECT, HeaderValue::from_static("100-continue"));
            }
            let response = self.run(unasked, None)?;
            if response.status() != StatusCode::UNAUTHORIZED {
                return Ok(response);
            }
            if !self.url.is_confidential {
                return Err(HttpError::Unencrypted);
            }
            self.has_asked.store(true, Relaxed);
        }
        self.run(request, self.security.http_authorization()?.as_ref())
    }

    fn run(
        &self,
        mut request: Request<String>,
        login: Option<&Secret>,
    ) -> Result<Response<Body>, HttpError> {
        if let Some(login) = login {
            let mut header =
                HeaderValue::from_str(login.expose()).map_err(|_| HttpError::Header)?;
            header.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, header);
        }
        if request.body().is_empty() {
            return Ok(self.agent.run(request.map(drop))?);
        }
        Ok(self.agent.run(request)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_and_loopback_may_get_the_kafka_login() {
        for (text, is_confidential) in [
            ("https://a", true),
            ("http://127.0.0.1", true),
            ("http://[::1]:1/a", true),
            ("http://localhost:1", true),
            ("http://a:1", false),
            ("http://127.0.0.1:1@a", false),
            ("http://127.0.0.1.example", false),
        ] {
            assert_eq!(
                text.parse::<HttpUrl>().unwrap().is_confidential,
                is_confidential,
                "{text}"
            );
        }
        for wrong in [
            "a:1",
            "ftp://a",
            "http://",
            "http://user:pass",
            "http://user:pass/word@a",
        ] {
            assert!(wrong.parse::<HttpUrl>().is_err(), "{wrong}");
        }
    }
}
