//! SaslHandshake (key 17), versions 0 and 1, and SaslAuthenticate (key 36), versions 0 to 2. KIP-43, KIP-152 and KIP-368.
//!
//! ```text
//! ApiVersions* -> SaslHandshake -> SaslAuthenticate+ -> other requests -> SaslHandshake 1 -> SaslAuthenticate+ -> ...
//! ```
//!
//! After SaslHandshake version 0, the SASL messages travel in bare frames (length-prefixed, without a Kafka request header), and a failure
//! closes the connection without an error response.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::scram_login::ScramLogin;
use crate::admin_context::AdminContext;
use crate::cluster::api_versions;
use crate::context::ApiContext;
use crate::reply::{Reply, RequestId};
use crate::text::message;
use corelog_base::config::SaslSettings;
use corelog_base::metrics::Counter;
use corelog_base::model::{Principal, ScramCredential, ScramMechanism};
use corelog_base::protocol::request::Request;
use corelog_controller::ScramChange;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::worker_pool::WorkerPool;
use corelog_sasl::{
    Authenticator, Identity, LoginFailure, Mechanism, ServerLogin, Step, TokenError,
};

/// The most password and token checks that may be queued for the worker threads. At the limit a new login's connection is closed without
/// an error code, so that the client retries.
const CHECKS_QUEUED_MAX: usize = 256;

/// `CHECKS_QUEUED_MAX` for re-authentications. It is higher, so that a flood of new connections cannot end established sessions.
const RECHECKS_QUEUED_MAX: usize = 1024;

/// How often an OAUTHBEARER login whose token names an unknown signing key checks whether the key set (JWKS) has been reloaded.
const KEY_RELOAD_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The shortest time between two re-authentications of a connection, as in Kafka.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The upper bound on a SASL session's lifetime. It only keeps the expiry time from overflowing.
const SESSION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// The login state that all connections of a SASL listener share.
pub struct ListenerLogin {
    pub authenticator: Authenticator,
    pub settings: SaslSettings,
    pub workers: WorkerPool,
    /// The users of `sasl.scram.initial.users.file`. They apply only until the first SCRAM credential is written to the metadata log.
    pub initial_users: OnceLock<Vec<ScramChange>>,
}

impl ListenerLogin {
    fn initial_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let mut users = self.initial_users.get()?.iter();
        let mut credentials = users.find(|change| change.user == user)?.credentials.iter();
        credentials.find(|(own, _)| *own == mechanism)?.1.clone()
    }
}

/// Why a login failed. The messages go to the broker's log.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error("{0}: {1}")]
    Refused(Mechanism, LoginFailure),
    #[error("the client's mechanism ({}) is not in sasl.enabled.mechanisms", .0.map_or("unknown", Mechanism::name))]
    DisabledMechanism(Option<Mechanism>),
    #[error(
        "{0:?} arrived before a login: is the client's security.protocol SASL_PLAINTEXT or SASL_SSL?"
    )]
    NotLoggedIn(ApiKey),
    #[error("{0:?} arrived out of order during a login")]
    OutOfOrder(ApiKey),
    #[error("cannot decode {0:?}")]
    Undecodable(ApiKey),
    #[error("re-authentication changed the {0}")]
    Changed(&'static str),
    #[error("the session of {0} expired without re-authentication")]
    Expired(Principal),
    #[error("too many logins are in progress")]
    Busy,
    #[error("the cluster stored its first SCRAM users during the login, so the client must retry")]
    UsersStored,
    #[error("no login within sasl.server.login.timeout.ms")]
    TimedOut,
    #[error("too many connections have not logged in, and this was the oldest")]
    Evicted,
    #[error("too many requests before a login")]
    TooManyRequests,
    #[error("a frame of {length} bytes arrived before a login, when the limit is {bytes_max}")]
    FrameTooLarge { length: usize, bytes_max: usize },
}

/// The result of handling one request, or one SASL message without a Kafka header, during a login.
#[derive(Default)]
pub struct LoginStep {
    /// What to send to the client. It may have no bytes, and may close the connection.
    pub reply: Reply,
    /// A login failure, which the caller logs and counts. The caller must then delay `reply` by `connection.failed.authentication.delay.ms`.
    pub error: Option<LoginError>,
}

/// The SASL state of one connection.
pub struct Session {
    listener: Arc<ListenerLogin>,
    exchange: Option<Exchange>,
    is_bare: bool,
    /// Whether the pending SCRAM challenge took its salt from this node's `initial_users`. The metadata log may meanwhile store that user with
    /// another node's salt, so that a correct password fails. The broker then closes the connection instead of reporting a wrong password.
    has_initial_salt: bool,
    established: Option<Established>,
    reauthenticated_at: Option<Monotonic>,
    /// Set by a login with a SCRAM credential, until the connection takes it.
    scram_login: Option<ScramLogin>,
}

enum Exchange {
    Running(Mechanism, ServerLogin),
    /// The broker has rejected the token and sent this reason. The client's next message closes the connection.
    TokenRefused(&'static str),
    /// The client tried to re-authenticate with a different mechanism. As in Kafka, the error is reported in the next SaslAuthenticate response.
    MechanismChanged,
}

struct Established {
    mechanism: Mechanism,
    principal: Principal,
    expires_at: Option<Monotonic>,
}

/// The broker's answer to one SASL message, before it is encoded as a SaslAuthenticate response or as a frame without a Kafka header.
enum Answer {
    Message { bytes: Vec<u8>, lifetime: Duration },
    Refusal(String),
    Close,
}

impl Session {
    pub fn new(listener: Arc<ListenerLogin>) -> Self {
        Self {
            listener,
            exchange: None,
            is_bare: false,
            has_initial_salt: false,
            established: None,
            reauthenticated_at: None,
            scram_login: None,
        }
    }

    pub fn settings(&self) -> &SaslSettings {
        &self.listener.settings
    }

    /// The user who has logged in. Re-authentication cannot change it.
    pub fn principal(&self) -> Option<&Principal> {
        Some(&self.established.as_ref()?.principal)
    }

    pub fn take_scram_login(&mut self) -> Option<ScramLogin> {
        self.scram_login.take()
    }

    /// Whether a SaslHandshake has chosen a mechanism, and that mechanism's SASL exchange has not finished yet.
    pub fn is_in_exchange(&self) -> bool {
        self.exchange.is_some()
    }

    pub fn expects_bare_frame(&self) -> bool {
        self.is_bare && self.exchange.is_some()
    }

    /// Whether the request must go to [`Self::answer`] instead of being dispatched.
    pub fn intercepts(&self, request: &Request, now: Monotonic) -> bool {
        match &self.established {
            Some(established) if self.exchange.is_none() => established
                .expires_at
                .is_some_and(|end| now >= end || self.may_reauthenticate(request, now)),
            _ => true,
        }
    }

    fn may_reauthenticate(&self, request: &Request, now: Monotonic) -> bool {
        let is_recent = |at| now.since(at) < REAUTHENTICATION_INTERVAL_MIN;
        request.key == ApiKey::SaslHandshake
            && request.version >= 1
            && !self.reauthenticated_at.is_some_and(is_recent)
    }

    /// Handles a request that [`Self::intercepts`] selected. `now` must be the time that was passed to that call.
    pub async fn answer(
        &mut self,
        context: &ApiContext,
        request: Request,
        now: Monotonic,
    ) -> LoginStep {
        let id = RequestId::from(&request);
        if let (Some(established), None) = (&self.established, &self.exchange) {
            if !self.may_reauthenticate(&request, now) {
                return LoginStep::closing(LoginError::Expired(established.principal.clone()));
            }
            self.reauthenticated_at = Some(now);
        }
        let out_of_order = Some(LoginError::OutOfOrder(id.key));
        let login_step = match (id.key, self.exchange.take()) {
            (ApiKey::ApiVersions, None) => match decode(request) {
                Some(body) => {
                    let response = api_versions::handle(context.clone(), body, id.version).await;
                    Some(LoginStep::of(&id, &response, 0, None))
                }
                None => None,
            },
            (ApiKey::SaslHandshake, None) => decode(request).map(|body| self.handshake(&id, &body)),
            (ApiKey::SaslAuthenticate, Some(exchange)) => {
                match decode::<SaslAuthenticateRequest>(request) {
                    Some(body) => {
                        let (answer, error) = self.step(context, exchange, body.auth_bytes).await;
                        Some(answer.framed(&id, error))
                    }
                    None => None,
                }
            }
            (ApiKey::SaslHandshake, Some(_)) => {
                let response = illegal_handshake();
                Some(LoginStep::of(
                    &id,
                    &response,
                    response.error_code,
                    out_of_order,
                ))
            }
            (ApiKey::ApiVersions, Some(_)) => {
                let code = ResponseError::IllegalSaslState.code();
                let response = ApiVersionsResponse::default().with_error_code(code);
                Some(LoginStep::of(&id, &response, code, out_of_order))
            }
            (ApiKey::SaslAuthenticate, None) => {
                let response = illegal_authenticate("SaslHandshake must come first");
                Some(LoginStep::of(
                    &id,
                    &response,
                    response.error_code,
                    out_of_order,
                ))
            }
            (key, None) => Some(LoginStep::closing(LoginError::NotLoggedIn(key))),
            (key, Some(_)) => Some(LoginStep::closing(LoginError::OutOfOrder(key))),
        };
        login_step.unwrap_or_else(|| LoginStep::closing(LoginError::Undecodable(id.key)))
    }

    /// Handles a SASL message without a Kafka header, as sent after SaslHandshake version 0. Panics unless [`Self::expects_bare_frame`].
    pub async fn answer_bare(&mut self, context: &ApiContext, frame: Bytes) -> LoginStep {
        let exchange = self.exchange.take().expect("SaslHandshake 0 came first");
        let (answer, error) = self.step(context, exchange, frame).await;
        let mut reply = Reply::default();
        match answer {
            Answer::Message { bytes, .. } => {
                let length = (bytes.len() as u32).to_be_bytes();
                reply.pieces.push([&length[..], &bytes].concat().into());
            }
            Answer::Refusal(_) | Answer::Close => reply.closes = true,
        }
        LoginStep { reply, error }
    }

    fn handshake(&mut self, id: &RequestId, request: &SaslHandshakeRequest) -> LoginStep {
        let enabled = self.listener.authenticator.mechanisms();
        let names = enabled
            .iter()
            .map(|own| StrBytes::from_static_str(own.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let asked = request.mechanism.as_str();
        let Some(&mechanism) = enabled.iter().find(|own| own.name() == asked) else {
            let code = ResponseError::UnsupportedSaslMechanism.code();
            let error = LoginError::DisabledMechanism(Mechanism::parse(asked));
            return LoginStep::of(id, &response.with_error_code(code), code, Some(error));
        };
        self.is_bare = id.version == 0;
        self.exchange = Some(match &self.established {
            Some(established) if established.mechanism != mechanism => Exchange::MechanismChanged,
            _ => Exchange::Running(mechanism, ServerLogin::new(mechanism)),
        });
        LoginStep::of(id, &response, 0, None)
    }

    async fn step(
        &mut self,
        context: &ApiContext,
        exchange: Exchange,
        message: Bytes,
    ) -> (Answer, Option<LoginError>) {
        let changed = |what| {
            let reason = format!("Re-authentication cannot change the {what}");
            (Answer::Refusal(reason), Some(LoginError::Changed(what)))
        };
        let send = |bytes, lifetime| Answer::Message { bytes, lifetime };
        let (mechanism, login) = match exchange {
            Exchange::Running(mechanism, login) => (mechanism, login),
            Exchange::TokenRefused(reason) => return (Answer::Refusal(reason.into()), None),
            Exchange::MechanismChanged => return changed("mechanism"),
        };
        let has_stored_users = context.image().has_had_scram_credential();
        // Taken before the check, so that a deletion during the check is noticed afterwards.
        let users = context.image().scram_credentials().clone();
        let is_salt_outdated = std::mem::take(&mut self.has_initial_salt) && has_stored_users;
        let Some(step) = self.check(context, mechanism, login, message).await else {
            return (Answer::Close, Some(LoginError::Busy));
        };
        match step {
            Step::Challenge(login, bytes) => {
                self.has_initial_salt = !has_stored_users;
                self.exchange = Some(Exchange::Running(mechanism, login));
                (send(bytes, Duration::ZERO), None)
            }
            Step::LoggedIn(identity, bytes) => {
                if self
                    .principal()
                    .is_some_and(|own| *own != identity.principal)
                {
                    return changed("principal");
                }
                self.scram_login = identity.credential.map(|mechanism| ScramLogin {
                    principal: identity.principal.clone(),
                    mechanism,
                    checked: users,
                });
                (
                    send(bytes, self.establish(context, mechanism, identity)),
                    None,
                )
            }
            Step::TokenRefused(failure, reason) => {
                self.exchange = Some(Exchange::TokenRefused(reason));
                let error = LoginError::Refused(mechanism, failure);
                (send(reason.into(), Duration::ZERO), Some(error))
            }
            Step::Failed(_) if is_salt_outdated => (Answer::Close, Some(LoginError::UsersStored)),
            Step::Failed(failure) => {
                // Clients match on these messages, which are Kafka's. They do not reveal whether the user exists.
                let reason = match mechanism {
                    Mechanism::Plain => {
                        "Authentication failed: Invalid username or password".into()
                    }
                    _ => format!(
                        "Authentication failed during authentication due to invalid credentials \
                         with SASL mechanism {mechanism}"
                    ),
                };
                let error = LoginError::Refused(mechanism, failure);
                (Answer::Refusal(reason), Some(error))
            }
        }
    }

    /// Runs one step of the SASL mechanism. A token signed with an unknown key is checked again once the key set (JWKS) has been reloaded. That
    /// wait does not occupy a worker thread. Returns `None` if the worker threads' queue is full.
    async fn check(
        &self,
        context: &ApiContext,
        mechanism: Mechanism,
        login: ServerLogin,
        message: Bytes,
    ) -> Option<Step> {
        let step = self.check_once(context, mechanism, login, &message).await?;
        let Step::TokenRefused(LoginFailure::Token(TokenError::UnknownKey), _) = step else {
            return Some(step);
        };
        while self.listener.authenticator.is_reloading_keys() {
            executor::sleep(KEY_RELOAD_POLL_INTERVAL).await;
        }
        self.check_once(context, mechanism, ServerLogin::new(mechanism), &message)
            .await
    }

    /// Runs one step of the SASL mechanism, on a worker thread if the mechanism is slow. Returns `None` if the worker threads' queue is full.
    async fn check_once(
        &self,
        context: &ApiContext,
        mechanism: Mechanism,
        login: ServerLogin,
        message: &[u8],
    ) -> Option<Step> {
        let (image, listener) = (context.image(), self.listener.clone());
        let (credentials, now) = (
            image.scram_credentials().clone(),
            context.shard.clock().now(),
        );
        // Unknown users get a fake SCRAM salt, so that a client cannot tell which users exist. The salt's secret seed is the cluster id, which a
        // client learns only after it has logged in.
        let decoy_seed = image.cluster_id().to_bits().to_be_bytes();
        // Copy the message, so that a queued check does not pin the receive buffer. Of an oversized message, copy only one byte more than the
        // limit, which is enough for every mechanism to reject it.
        let message = message[..message.len().min(ServerLogin::MESSAGE_BYTES_MAX + 1)].to_vec();
        let has_stored_users = image.has_had_scram_credential();
        let run = move || {
            let lookup = |user: &str, scram: ScramMechanism| {
                if has_stored_users {
                    credentials.get(user, scram).cloned()
                } else {
                    listener.initial_credential(user, scram)
                }
            };
            login.step(&message, &listener.authenticator, &lookup, &decoy_seed, now)
        };
        if !self.listener.authenticator.is_slow(mechanism) {
            return Some(run());
        }
        let queued_max = match self.established {
            Some(_) => RECHECKS_QUEUED_MAX,
            None => CHECKS_QUEUED_MAX,
        };
        self.listener.workers.submit(queued_max, run)?.await.ok()
    }

    /// Marks the connection as logged in. Returns the session's lifetime, where zero means no limit.
    fn establish(
        &mut self,
        context: &ApiContext,
        mechanism: Mechanism,
        identity: Identity,
    ) -> Duration {
        let clock = context.shard.clock();
        let configured = (self.listener.settings.mechanisms.iter())
            .find(|own| Mechanism::parse(&own.name) == Some(mechanism))
            .and_then(|own| own.session_max);
        let of_token = (identity.expires_at)
            .map(|end| Duration::from_millis(end.0.saturating_sub(clock.now().0).max(1) as u64));
        let lifetime = configured.into_iter().chain(of_token).min();
        let lifetime = lifetime.map(|lifetime| lifetime.min(SESSION_MAX));
        let counter = match self.established {
            Some(_) => Counter::Reauthentications,
            None => Counter::Logins,
        };
        context.shard.metrics().count(counter, 1);
        self.established = Some(Established {
            mechanism,
            principal: identity.principal,
            expires_at: lifetime.map(|lifetime| clock.monotonic() + lifetime),
        });
        lifetime.unwrap_or_default()
    }
}

impl Answer {
    fn framed(self, id: &RequestId, error: Option<LoginError>) -> LoginStep {
        let response = SaslAuthenticateResponse::default().with_error_message(None);
        let response = match self {
            Self::Message { bytes, lifetime } => response
                .with_auth_bytes(bytes.into())
                .with_session_lifetime_ms(lifetime.as_millis() as i64),
            Self::Refusal(reason) => response
                .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                .with_error_message(message(reason)),
            Self::Close => return error.map(LoginStep::closing).unwrap_or_default(),
        };
        LoginStep::of(id, &response, response.error_code, error)
    }
}

impl LoginStep {
    /// Encodes `body` as the response. If `code` is an error, the connection is closed after the response.
    fn of(id: &RequestId, body: &impl Encodable, code: i16, error: Option<LoginError>) -> Self {
        let encoded = Reply::of(id, body);
        let closes = code != 0 || encoded.is_err();
        let reply = Reply {
            closes,
            ..encoded.unwrap_or_default().with_error_codes([code])
        };
        Self { reply, error }
    }

    pub fn closing(error: LoginError) -> Self {
        let reply = Reply {
            closes: true,
            ..Reply::default()
        };
        let error = Some(error);
        Self { reply, error }
    }
}

fn decode<T: Decodable>(mut request: Request) -> Option<T> {
    T::decode(&mut request.body, request.version).ok()
}

fn illegal_handshake() -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ResponseError::IllegalSaslState.code())
}

fn illegal_authenticate(reason: &str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_error_code(ResponseError::IllegalSaslState.code())
        .with_error_message(message(reason))
}

/// Answers SaslHandshake on a listener without SASL, or when the session may not re-authenticate. The connection stays open, as in Kafka.
pub async fn refuse_handshake(
    _context: ApiContext,
    _request: SaslHandshakeRequest,
    _version: i16,
) -> SaslHandshakeResponse {
    illegal_handshake()
}

/// Answers SaslAuthenticate outside a login.
pub async fn refuse_authenticate(
    _context: ApiContext,
    _request: SaslAuthenticateRequest,
    _version: i16,
) -> SaslAuthenticateResponse {
    illegal_authenticate("the connection is already logged in, or its listener does not use SASL")
}
