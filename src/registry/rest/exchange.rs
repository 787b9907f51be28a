//! One HTTP request and its response: the login, the limits on bodies, and the encoding of errors.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_lite::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::call::{Call, Query};
use super::{MEDIA_TYPE, routes};
use crate::error::{ApiError, Code};
use crate::registry::Registry;
use corelog_base::config::AuthorizerConfig;
use corelog_controller::ClusterWatch;
use corelog_http::connection_limit::{Peer, Stage};
use corelog_http::host_check::{FOREIGN_HOST, HostCheck};
use corelog_http::login::{CHALLENGE, LoginError, Logins};
use corelog_http::viewer::Viewer;

/// The time limit between requests. It covers the TLS handshake or the previous response, the idle time, and the next request's headers.
pub(super) const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
const BODY_TIME_MAX: Duration = Duration::from_secs(10);
const HANDLING_TIME_MAX: Duration = Duration::from_secs(60);

/// The size limit of a request body. It leaves room for the largest schema with its JSON escapes.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The memory budget for all request and response bodies together, and so also the largest response. Bodies up to `SMALL_BODY_BYTES` are not
/// counted, so ordinary requests work while the budget is used up.
pub(super) const BUDGET_BYTES: usize = 64 * 1024 * 1024;
const SMALL_BODY_BYTES: usize = 32 * 1024;

/// How long the rest of a refused request's body is read and discarded. Many clients read the response only after they have sent everything.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);

/// Error messages are truncated to this length, because they may quote the request.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

pub(super) fn new_budget() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(BUDGET_BYTES))
}

pub(super) struct Service {
    pub registry: Arc<Registry>,
    pub logins: Logins,
    /// The protection against DNS rebinding. `None` if the listener requires a login.
    pub host_check: Option<HostCheck>,
    pub is_security_undecided: bool,
    pub cluster: ClusterWatch,
    pub authorizer: Arc<AuthorizerConfig>,
    pub budget: Arc<Semaphore>,
}

/// A request or response body that counts against `BUDGET_BYTES` until it is dropped.
#[derive(Default)]
struct CountedBody {
    bytes: Vec<u8>,
    permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl CountedBody {
    fn count(&mut self, budget: &Arc<Semaphore>) -> Result<(), ApiError> {
        if self.bytes.len() <= SMALL_BODY_BYTES {
            return Ok(());
        }
        let counted_bytes = self
            .permit
            .as_ref()
            .map_or(0, OwnedSemaphorePermit::num_permits);
        let more_bytes = u32::try_from(self.bytes.len() - counted_bytes).unwrap_or(u32::MAX);
        let more = budget.clone().try_acquire_many_owned(more_bytes);
        let more = more.map_err(|_| {
            Code::Busy.with("Too many large requests and responses are in flight. Try again.")
        })?;
        match &mut self.permit {
            Some(permit) => permit.merge(more),
            None => self.permit = Some(more),
        }
        Ok(())
    }
}

pub(super) async fn respond(
    State(service): State<Arc<Service>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
) -> Response {
    peer.enter(Stage::ReceivingBody, HANDLING_TIME_MAX);
    let is_foreign = (service.host_check.as_ref()).is_some_and(|check| !check.admits(&request));
    let (parts, body) = request.into_parts();
    let mut body = body.into_data_stream();
    let outcome = if is_foreign {
        Err(Code::Denied.with(FOREIGN_HOST))
    } else {
        service.serve(&peer, &parts, &mut body).await
    };
    let response = match outcome {
        Ok(body) => ([(header::CONTENT_TYPE, MEDIA_TYPE)], Body::from(body)).into_response(),
        Err(error) => {
            if error.is(Code::Denied) {
                tracing::warn!(peer = %peer.address, reason = ?error.message, "a request to the schema registry was denied");
            }
            // Discard the rest of the body, unless the client waits for 100 Continue: reading would tell it to send the body.
            if !parts.headers.contains_key(header::EXPECT) && !error.is(Code::SlowBody) {
                let discard = async { while let Some(Ok(_)) = body.next().await {} };
                let _timed_out = timeout(DISCARD_TIME_MAX, discard).await;
            }
            error_response(error)
        }
    };
    service
        .registry
        .metrics
        .count_response(response.status().as_u16());
    peer.enter(Stage::BetweenRequests, IDLE_TIME_MAX);
    response
}

fn error_response(error: ApiError) -> Response {
    let status = StatusCode::from_u16(error.status()).expect("every code starts with a status");
    let message = &error.message;
    let end =
        (0..=MESSAGE_BYTES_MAX.min(message.len())).rfind(|end| message.is_char_boundary(*end));
    let body =
        serde_json::json!({"error_code": error.code, "message": message[..end.unwrap_or(0)]});
    let mut response = (
        status,
        [(header::CONTENT_TYPE, MEDIA_TYPE)],
        body.to_string(),
    )
        .into_response();
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static(CHALLENGE),
        );
    }
    response
}

impl Service {
    async fn serve(
        &self,
        peer: &Peer,
        parts: &Parts,
        body: &mut BodyDataStream,
    ) -> Result<Bytes, ApiError> {
        self.registry.check_open()?;
        let viewer = self.identify(peer, parts).await?;
        check_head(parts)?;
        let received = timeout(BODY_TIME_MAX, self.receive(body)).await;
        let body = received.map_err(|_| {
            Code::SlowBody.with(format!("The body did not arrive within {BODY_TIME_MAX:?}."))
        })??;
        peer.enter(Stage::Handling, HANDLING_TIME_MAX);
        let call = Call {
            registry: self.registry.clone(),
            viewer,
            query: Query::parse(parts.uri.query().unwrap_or_default()),
            context: None,
            is_from_javascript: parts
                .headers
                .get("confluent-client-version")
                .is_some_and(|client| client.as_bytes().starts_with(b"javascript/")),
            body,
        };
        let dispatch = || routes::dispatch(call.clone(), parts.method.as_str(), parts.uri.path());
        let bytes = match dispatch().await {
            // Retry once: the node began to reload `_schemas` after this request had caught up.
            Err(error) if error == ApiError::loading() => dispatch().await?,
            answer => answer?,
        };
        let mut response = CountedBody {
            bytes,
            permit: None,
        };
        response.count(&self.budget)?;
        Ok(Bytes::from_owner(response))
    }

    async fn identify(&self, peer: &Peer, parts: &Parts) -> Result<Viewer, ApiError> {
        let image = self.cluster.view().map(|view| view.image.clone());
        if self.is_security_undecided && image.as_ref().is_some_and(|image| image.asks_for_login())
        {
            return Err(Code::Denied.with(
                "This controller of a secured cluster has no client listener whose logins it could \
                 use. Set schema.registry.security.protocol=SASL_SSL, or \
                 schema.registry.security.protocol=PLAINTEXT to open it.",
            ));
        }
        let header = parts.headers.get(header::AUTHORIZATION).cloned();
        let principal = self
            .logins
            .identify(peer, header, image.clone())
            .await
            .map_err(|error| match error {
                LoginError::NoLogin => {
                    Code::Unauthorized.with("The schema registry needs a login.")
                }
                LoginError::NoCertificate => {
                    Code::Unauthorized.with("The schema registry needs a client certificate.")
                }
                LoginError::Failed => Code::Unauthorized.with("The login failed."),
                LoginError::Starting => {
                    Code::Starting.with("This node has not loaded its users yet.")
                }
                LoginError::Busy => Code::Busy.with("Too many logins are in progress. Try again."),
            })?;
        Ok(Viewer {
            principal: Some(principal),
            host: peer.address.ip().to_canonical(),
            config: self.authorizer.clone(),
            image,
        })
    }

    async fn receive(&self, stream: &mut BodyDataStream) -> Result<Bytes, ApiError> {
        let mut body = CountedBody::default();
        while let Some(piece) = stream.next().await {
            let piece = piece
                .map_err(|error| Code::BadRequest.with(format!("Cannot read the body: {error}")))?;
            check_body_size(body.bytes.len() + piece.len())?;
            body.bytes.extend_from_slice(&piece);
            body.count(&self.budget)?;
        }
        Ok(Bytes::from_owner(body))
    }
}

fn check_body_size(size_bytes: usize) -> Result<(), ApiError> {
    if size_bytes > BODY_BYTES_MAX {
        return Err(Code::TooLarge.with(format!(
            "The body is over the limit of {BODY_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}

/// Checks the Content-Type and Content-Length. Against cross-site requests, a POST with an Origin header must be JSON: a web page can post a
/// form or plain text anywhere, but JSON needs a CORS preflight. Other clients may use any media type.
fn check_head(parts: &Parts) -> Result<(), ApiError> {
    let text = |name| {
        parts
            .headers
            .get(name)
            .and_then(|value: &HeaderValue| value.to_str().ok())
    };
    let media_type = text(header::CONTENT_TYPE).and_then(|value| value.split(';').next());
    let is_json = media_type
        .is_some_and(|name| name.starts_with("application/") && name.trim_end().ends_with("json"));
    if parts.method == "POST" && parts.headers.contains_key(header::ORIGIN) && !is_json {
        return Err(Code::WrongMediaType.with(format!(
            "The Content-Type must be {MEDIA_TYPE} or application/json."
        )));
    }
    check_body_size(
        text(header::CONTENT_LENGTH)
            .and_then(|length| length.parse().ok())
            .unwrap_or(0),
    )
}
