//! Finds out who sends a request to the admin listener, and refuses the requests that need a login or an ACL.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use prometheus_client::metrics::counter::Counter;

use super::console;
use super::readiness::{Phase, Readiness};
use super::viewer::Viewer;
use corelog_base::config::{AuthorizerConfig, BrokerConfig};
use corelog_base::model::Principal;
use corelog_controller::ClusterWatch;
use corelog_http::connection_limit::Peer;
use corelog_http::host_check::{FOREIGN_HOST, HostCheck};
use corelog_http::login::{CHALLENGE, LoginError, Logins};

/// The warning for a listener that other machines can reach, if it lacks TLS or a login.
pub(super) fn exposure(has_tls: bool, needs_login: bool) -> Option<&'static str> {
    match (has_tls, needs_login) {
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

pub(super) struct Access {
    logins: Logins,
    /// Checks each request's Host header. Set only for a listener that needs no login.
    host_check: Option<HostCheck>,
    /// Set on a node that is only a controller and lacks `admin.security.protocol`.
    undecided: Option<Undecided>,
    authorizer: Arc<AuthorizerConfig>,
    cluster: ClusterWatch,
    readiness: Arc<Readiness>,
    pub(super) refusals: Counter,
}

/// A listener with no client listener to inherit from. It is closed if the cluster is secured.
struct Undecided {
    has_security_configs: bool,
}

#[derive(Debug, PartialEq, thiserror::Error)]
enum Refusal {
    #[error("{}", FOREIGN_HOST)]
    ForeignHost,
    #[error("This page needs HTTPS. Use https:// in its address.")]
    NoTls,
    #[error(
        "This controller of a secured cluster has no client listener whose logins it could use. Set admin.security.protocol=SASL_SSL, or \
         admin.security.protocol=PLAINTEXT to open it."
    )]
    Undecided,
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

impl From<LoginError> for Refusal {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::NoLogin => Self::NoLogin,
            LoginError::NoCertificate => Self::NoCertificate,
            LoginError::Failed => Self::FailedLogin,
            LoginError::Starting => Self::Starting,
            LoginError::Busy => Self::Busy,
        }
    }
}

impl Access {
    pub(super) fn new(
        logins: Logins,
        is_on_loopback: bool,
        config: &BrokerConfig,
        cluster: ClusterWatch,
        readiness: Arc<Readiness>,
    ) -> Self {
        let hosts = HostCheck::new(config, &config.admin_listener, is_on_loopback);
        Self {
            host_check: (!logins.are_needed()).then_some(hosts),
            undecided: config.is_admin_security_undecided().then(|| Undecided {
                has_security_configs: config.belongs_to_secured_cluster(),
            }),
            logins,
            authorizer: Arc::new(config.authorizer.clone()),
            cluster,
            readiness,
            refusals: Counter::default(),
        }
    }

    async fn admit(
        &self,
        peer: &Peer,
        path: &str,
        header: Option<HeaderValue>,
    ) -> Result<Viewer, Refusal> {
        let view = self.cluster.view();
        let mut config = self.authorizer.clone();
        // A starting node shows its viewer no image, from which the cluster's policy would follow.
        let is_ready = self.readiness.phase() >= Phase::Ready;
        if !is_ready
            && view
                .as_ref()
                .is_some_and(|view| view.image.acls().bind_all_nodes())
        {
            Arc::make_mut(&mut config).is_enabled = true;
        }
        let mut viewer = Viewer {
            principal: None,
            host: peer.address.ip().to_canonical(),
            config,
            image: view.filter(|_| is_ready).map(|view| view.image.clone()),
        };
        if is_probe(path) || path == console::STYLE_PATH {
            return Ok(viewer);
        }
        let principal = match self.identify(peer, header, &viewer).await {
            Err(
                Refusal::NoLogin | Refusal::NoCertificate | Refusal::NoTls | Refusal::Undecided,
            ) if path == "/can-stop" => {
                return Ok(viewer);
            }
            identified => identified?,
        };
        viewer.principal = Some(principal.clone());
        // `/metrics` needs no ACL on a listener without logins, because its scrapers have no identity that an ACL could name.
        let is_open = path == "/can-stop" || (path == "/metrics" && !self.logins.are_needed());
        if is_open || viewer.sees_cluster() {
            Ok(viewer)
        } else if viewer.image.is_none() {
            Err(Refusal::Starting)
        } else if viewer.user().is_some() && path != "/metrics" {
            // Each page of the console shows only what this user may describe.
            Ok(viewer)
        } else {
            Err(Refusal::Denied(principal))
        }
    }

    async fn identify(
        &self,
        peer: &Peer,
        header: Option<HeaderValue>,
        viewer: &Viewer,
    ) -> Result<Principal, Refusal> {
        if peer.has_skipped_tls() {
            return Err(Refusal::NoTls);
        }
        // Brokers up to release 0.5.0 declare no login, so stored users count too.
        let has_logins = || {
            let view = self.cluster.view();
            view.is_some_and(|view| {
                view.image.asks_for_login() || view.image.has_had_scram_credential()
            })
        };
        if (self.undecided.as_ref()).is_some_and(|node| node.has_security_configs || has_logins()) {
            return Err(Refusal::Undecided);
        }
        Ok(self
            .logins
            .identify(peer, header, viewer.image.clone())
            .await?)
    }
}

/// Whether a person reads the response, and so gets an error as a page.
fn wants_page(request: &Request) -> bool {
    let accepted = request.headers().get(header::ACCEPT);
    match request.uri().path() {
        "/metrics" | "/can-stop" => {
            accepted.is_some_and(|types| types.as_bytes().starts_with(b"text/html"))
        }
        path => !path.starts_with("/api/"),
    }
}

/// Whether `path` is a liveness or readiness probe. These skip the login: they reveal nothing, and their callers have no credentials.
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
        Refusal::ForeignHost
        | Refusal::NoTls
        | Refusal::Undecided
        | Refusal::NoCertificate
        | Refusal::Denied(_) => StatusCode::FORBIDDEN,
        Refusal::Starting | Refusal::Busy => StatusCode::SERVICE_UNAVAILABLE,
    };
    if let Refusal::Denied(principal) = &refusal {
        tracing::warn!(peer = %peer.address, principal = ?principal.as_str(), "a request to the admin listener was denied");
    }
    if matches!(refusal, Refusal::FailedLogin | Refusal::Denied(_)) {
        access.refusals.inc();
    }
    let mut response = if wants_page(&request) {
        let user = match &refusal {
            Refusal::Denied(principal) => {
                Some(principal).filter(|principal| **principal != Principal::anonymous())
            }
            _ => None,
        };
        console::refusal_page(status, &refusal.to_string(), user)
    } else {
        let body = format!("{}\n", serde_json::json!({"error": refusal.to_string()}));
        (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    };
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(CHALLENGE);
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}
