//! Finds out who sends a request to the admin listener, and refuses the requests that need a login or an ACL.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Mutex;

use super::connection_limit::Peer;
use super::host_check::HostCheck;
use super::readiness::{Phase, Readiness};
use super::server::AdminError;
use super::viewer::Viewer;
use super::worker::Worker;
use corelog_base::config::{ADMIN_TLS_NAME, AuthorizerConfig, BrokerConfig};
use corelog_base::model::{Principal, TimestampMs};
use corelog_controller::ClusterWatch;
use corelog_io::tls::ServerTls;
use corelog_metadata::MetadataImage;
use corelog_metadata::authorizer::{Operation, Resource};
use corelog_sasl::Authenticator;

/// A failed login is answered this late, which limits the rate of guesses.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

const CHALLENGE: &str = "Basic realm=\"Corelog\", charset=\"UTF-8\"";

/// The stores and users of the admin listener.
pub(super) struct AdminSecurity {
    pub(super) tls: Option<Arc<ServerTls>>,
    authenticator: Option<Arc<Authenticator>>,
    needs_certificate: bool,
}

impl AdminSecurity {
    /// Blocks while it reads the JAAS file and a token issuer's keys.
    pub(super) fn load(config: &BrokerConfig, cluster: &ClusterWatch) -> Result<Self, AdminError> {
        let refused = |error: &dyn std::error::Error| AdminError::Security(error.to_string());
        let admin = config.admin_security().map_err(|error| refused(&error))?;
        let mut security = Self {
            tls: cluster.listener_tls(ADMIN_TLS_NAME).cloned(),
            authenticator: None,
            needs_certificate: admin.needs_certificate,
        };
        if admin.uses_sasl {
            let authenticator = Authenticator::for_listener(config, &admin.listener_name);
            security.authenticator =
                Some(Arc::new(authenticator.map_err(|error| refused(&error))?));
        }
        Ok(security)
    }

    fn needs_login(&self) -> bool {
        self.needs_certificate || self.authenticator.is_some()
    }

    /// What a listener that other machines can reach lacks.
    pub(super) fn exposure(&self) -> Option<&'static str> {
        match (self.tls.is_some(), self.needs_login()) {
            (true, true) => None,
            (true, false) => Some(
                "without a login: anyone who reaches it can read the metrics and use the console as User:ANONYMOUS",
            ),
            (false, true) => Some("without TLS: passwords and pages cross the network unencrypted"),
            (false, false) => Some(
                "without TLS and without a login: anyone who reaches it can read the metrics and use the console as User:ANONYMOUS",
            ),
        }
    }
}

pub(super) struct Access {
    security: AdminSecurity,
    /// Only a loopback listener without a login has it.
    host_check: Option<HostCheck>,
    authorizer: Arc<AuthorizerConfig>,
    cluster: ClusterWatch,
    readiness: Arc<Readiness>,
    /// Hashes passwords and verifies tokens. Only a listener with SASL has it.
    worker: Option<Worker>,
    /// Logins queue here in order, at most one for each connection. A client that disconnects leaves this queue, but would not leave
    /// the worker's.
    login_queue: Arc<Mutex<()>>,
    has_initial_users: bool,
    pub(super) refusals: Counter,
}

#[derive(Debug, PartialEq, thiserror::Error)]
enum Refusal {
    #[error(
        "This listener is on loopback and has no login, so the Host header must name localhost, a loopback address or this node."
    )]
    ForeignHost,
    #[error("This page needs a login.")]
    NoLogin,
    #[error("This page needs a client certificate.")]
    NoCertificate,
    #[error("The login failed.")]
    FailedLogin,
    #[error(
        "{0} lacks Describe on the cluster. Grant it with `corelog acl add`, or log in as another user; see admin.security.protocol."
    )]
    Denied(Principal),
    #[error("This node has not loaded its users and ACLs yet.")]
    Starting,
    #[error("Too many logins are in progress. Try again.")]
    Busy,
}

#[derive(PartialEq)]
enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

impl Access {
    pub(super) fn start(
        security: AdminSecurity,
        is_on_loopback: bool,
        config: &BrokerConfig,
        cluster: ClusterWatch,
        readiness: Arc<Readiness>,
    ) -> std::io::Result<Self> {
        let worker = security.authenticator.as_ref();
        Ok(Self {
            worker: worker.map(|_| Worker::start("admin-login")).transpose()?,
            host_check: (is_on_loopback && !security.needs_login()).then(|| HostCheck::new(config)),
            security,
            authorizer: Arc::new(config.authorizer.clone()),
            cluster,
            readiness,
            login_queue: Arc::default(),
            has_initial_users: config.initial_users_file().is_some(),
            refusals: Counter::default(),
        })
    }

    async fn admit(
        &self,
        peer: &Peer,
        path: &str,
        header: Option<HeaderValue>,
    ) -> Result<Viewer, Refusal> {
        let view = self
            .cluster
            .view()
            .filter(|_| self.readiness.phase() >= Phase::Ready);
        let mut viewer = Viewer {
            principal: None,
            host: peer.address.ip().to_canonical(),
            config: self.authorizer.clone(),
            image: view.map(|view| view.image.clone()),
        };
        if is_probe(path) {
            return Ok(viewer);
        }
        let principal = match self.identify(peer, header, viewer.image.clone()).await {
            Err(Refusal::NoLogin | Refusal::NoCertificate) if path == "/can-stop" => {
                return Ok(viewer);
            }
            identified => identified?,
        };
        viewer.principal = Some(principal.clone());
        // Scrapers of a listener without a login have no identity that an ACL could name.
        let is_open = path == "/can-stop" || (path == "/metrics" && !self.security.needs_login());
        if is_open || viewer.may(Operation::Describe, Resource::Cluster) {
            Ok(viewer)
        } else if viewer.image.is_none() {
            Err(Refusal::Starting)
        } else {
            Err(Refusal::Denied(principal))
        }
    }

    async fn identify(
        &self,
        peer: &Peer,
        header: Option<HeaderValue>,
        image: Option<Arc<MetadataImage>>,
    ) -> Result<Principal, Refusal> {
        let certified = peer.certified.get();
        if self.security.needs_certificate && certified.is_none() {
            return Err(Refusal::NoCertificate);
        }
        let (Some(authenticator), Some(worker)) =
            (self.security.authenticator.clone(), &self.worker)
        else {
            return Ok(certified.cloned().unwrap_or_else(Principal::anonymous));
        };
        let credentials = Credentials::parse(header.ok_or(Refusal::NoLogin)?.as_bytes());
        let has_users = (image.as_ref())
            .is_some_and(|image| image.has_had_scram_credential() || !self.has_initial_users);
        let first_in_queue = self.login_queue.clone().lock_owned().await;
        let check = move || {
            let _held_during_the_check = first_in_queue;
            credentials
                .ok_or("malformed Authorization header")?
                .check(&authenticator, image.as_deref())
        };
        match worker.run(check).await.ok_or(Refusal::Busy)? {
            Ok(principal) => Ok(principal),
            Err(reason) => {
                tracing::warn!(peer = %peer.address, %reason, "a login to the admin listener failed");
                tokio::time::sleep(FAILURE_DELAY).await;
                Err(if has_users {
                    Refusal::FailedLogin
                } else {
                    Refusal::Starting
                })
            }
        }
    }
}

/// These routes reveal nothing, and their callers have no login.
fn is_probe(path: &str) -> bool {
    matches!(path, "/healthz" | "/readyz")
}

/// Every request passes this middleware. The handlers find the [`Viewer`] in the request's extensions.
pub(super) async fn guard(
    State(access): State<Arc<Access>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path().to_owned();
    let header = request.headers_mut().remove(header::AUTHORIZATION);
    let is_foreign = (access.host_check.as_ref()).is_some_and(|check| !check.admits(&request));
    let admitted = if is_foreign && !is_probe(&path) {
        Err(Refusal::ForeignHost)
    } else {
        access.admit(&peer, &path, header).await
    };
    let refusal = match admitted {
        Ok(viewer) => {
            request.extensions_mut().insert(viewer);
            return next.run(request).await;
        }
        Err(refusal) => refusal,
    };
    let status = match &refusal {
        Refusal::NoLogin | Refusal::FailedLogin => StatusCode::UNAUTHORIZED,
        Refusal::ForeignHost | Refusal::NoCertificate | Refusal::Denied(_) => StatusCode::FORBIDDEN,
        Refusal::Starting | Refusal::Busy => StatusCode::SERVICE_UNAVAILABLE,
    };
    if let Refusal::Denied(principal) = &refusal {
        tracing::warn!(peer = %peer.address, principal = ?principal.as_str(), "a request to the admin listener was denied");
    }
    if matches!(refusal, Refusal::FailedLogin | Refusal::Denied(_)) {
        access.refusals.inc();
    }
    let body = format!("{}\n", serde_json::json!({"error": refusal.to_string()}));
    let mut response = (status, [(header::CONTENT_TYPE, "application/json")], body).into_response();
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(CHALLENGE);
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

impl Credentials {
    fn parse(header: &[u8]) -> Option<Self> {
        let (scheme, value) = str::from_utf8(header).ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("Bearer") {
            return Some(Self::Token(value.trim().to_owned()));
        }
        let pair = scheme
            .eq_ignore_ascii_case("Basic")
            .then(|| STANDARD.decode(value.trim()))?
            .ok()?;
        let (user, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
        // As on a SASL listener, a JAAS user with an empty password cannot log in.
        (!password.is_empty()).then(|| Self::Password {
            user: user.to_owned(),
            password: password.to_owned(),
        })
    }

    fn check(
        self,
        authenticator: &Authenticator,
        image: Option<&MetadataImage>,
    ) -> Result<Principal, String> {
        let checked = match self {
            Self::Password { user, password } => {
                let stored = |user: &str, mechanism| {
                    image?.scram_credentials().get(user, mechanism).cloned()
                };
                authenticator.check_password(&user, &password, &stored)
            }
            Self::Token(token) => {
                let now = SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default();
                let identity =
                    authenticator.check_token(&token, TimestampMs(now.as_millis() as i64));
                identity.map(|identity| identity.principal)
            }
        };
        checked.map_err(|failure| failure.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_basic_header_is_split_at_the_first_colon(user in "[^:]*", password in ".+") {
            let header = format!("basic {}", STANDARD.encode(format!("{user}:{password}")));
            assert!(Credentials::parse(header.as_bytes()) == Some(Credentials::Password { user, password }));
        }

        #[test]
        fn a_header_of_another_scheme_is_refused(rest: Vec<u8>) {
            assert!(Credentials::parse(&[b"Digest ", &rest[..]].concat()).is_none());
        }
    }
}
