//! Authenticates an HTTP request: by the client certificate, or by the HTTP Basic or Bearer credentials of a SASL user.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::HeaderValue;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::connection_limit::Peer;
use crate::worker::Worker;
use corelog_base::config::{AdminSecurityConfig, BrokerConfig};
use corelog_base::model::{Principal, TimestampMs};
use corelog_metadata::{MetadataImage, ScramCredentials};
use corelog_sasl::Authenticator;

/// The response to a failed login is delayed by this time, which limits the rate of password guesses.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// The capacity of the cache of verified passwords. A full cache is cleared completely.
const REMEMBERED_PASSWORDS_MAX: usize = 4096;

/// The `WWW-Authenticate` header of a response with the status 401.
pub const CHALLENGE: &str = "Basic realm=\"Corelog\", charset=\"UTF-8\"";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginError {
    NoLogin,
    NoCertificate,
    Failed,
    /// The login failed while the node is still starting, so the user may exist but not be loaded yet.
    Starting,
    Busy,
}

/// Authenticates the requests of one HTTP listener.
pub struct Logins {
    /// The listener's name, for log messages.
    listener: &'static str,
    needs_certificate: bool,
    /// The authenticator, and the worker thread that hashes passwords and verifies tokens. `None` if the listener does not use SASL.
    sasl: Option<(Arc<Authenticator>, Worker)>,
    /// A FIFO lock that passes logins to the worker one at a time. Each connection has at most one login waiting. They wait here because a
    /// client that disconnects leaves this queue, whereas its job would stay in the worker's queue.
    queue: Arc<tokio::sync::Mutex<()>>,
    remembered: Arc<Mutex<RememberedPasswords>>,
    has_initial_users: bool,
}

/// A cache of verified passwords. Every HTTP request carries the password, and hashing it for SCRAM takes milliseconds.
#[derive(Default)]
struct RememberedPasswords {
    /// The SCRAM credentials that the cached passwords were checked against. Any change to the users replaces this `Arc` in the metadata image,
    /// which invalidates the cache.
    users: Arc<ScramCredentials>,
    /// The authenticated principals, keyed by the SHA-256 of the `Authorization` header.
    principals: BTreeMap<Vec<u8>, Principal>,
}

#[derive(PartialEq)]
enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

impl Logins {
    /// Sets up authentication for a listener. Does blocking I/O to read the JAAS file and the OAuth token issuer's keys.
    pub fn start(
        listener: &'static str,
        thread_name: &str,
        config: &BrokerConfig,
        security: &AdminSecurityConfig,
    ) -> Result<Self, String> {
        let mut sasl = None;
        if security.uses_sasl {
            let authenticator = Authenticator::for_listener(config, &security.listener_name)
                .map_err(|error| error.to_string())?;
            let worker = Worker::start(thread_name)
                .map_err(|error| format!("cannot start the thread that checks logins: {error}"))?;
            sasl = Some((Arc::new(authenticator), worker));
        }
        Ok(Self {
            listener,
            needs_certificate: security.needs_certificate,
            sasl,
            queue: Arc::default(),
            remembered: Arc::default(),
            has_initial_users: config.initial_users_file().is_some(),
        })
    }

    pub fn are_needed(&self) -> bool {
        self.needs_certificate || self.sasl.is_some()
    }

    /// Authenticates a request, and returns its principal. `header` is the request's `Authorization` header.
    pub async fn identify(
        &self,
        peer: &Peer,
        header: Option<HeaderValue>,
        image: Option<Arc<MetadataImage>>,
    ) -> Result<Principal, LoginError> {
        let certified = peer.certified.get();
        if self.needs_certificate && certified.is_none() {
            return Err(LoginError::NoCertificate);
        }
        let Some((authenticator, worker)) = &self.sasl else {
            return Ok(certified.cloned().unwrap_or_else(Principal::anonymous));
        };
        let header = header.ok_or(LoginError::NoLogin)?;
        let key = digest(&SHA256, header.as_bytes()).as_ref().to_vec();
        let recall = || lock(&self.remembered).recall(&key, image.as_deref()?);
        if let Some(principal) = recall() {
            return Ok(principal);
        }
        let first_in_queue = self.queue.clone().lock_owned().await;
        if let Some(principal) = recall() {
            return Ok(principal);
        }
        let credentials = Credentials::parse(header.as_bytes());
        let has_users = (image.as_ref())
            .is_some_and(|image| image.has_had_scram_credential() || !self.has_initial_users);
        let (authenticator, remembered) = (authenticator.clone(), self.remembered.clone());
        let check = move || {
            let _held_during_the_check = first_in_queue;
            let credentials = credentials.ok_or("malformed Authorization header")?;
            let is_password = matches!(credentials, Credentials::Password { .. });
            let principal = credentials.check(&authenticator, image.as_deref())?;
            if let Some(image) = image.filter(|_| is_password) {
                lock(&remembered).remember(key, &principal, &image);
            }
            Ok::<_, String>(principal)
        };
        match worker.run(check).await.ok_or(LoginError::Busy)? {
            Ok(principal) => Ok(principal),
            Err(reason) => {
                tracing::warn!(peer = %peer.address, %reason, "a login to {} failed", self.listener);
                tokio::time::sleep(FAILURE_DELAY).await;
                Err(if has_users {
                    LoginError::Failed
                } else {
                    LoginError::Starting
                })
            }
        }
    }
}

fn lock(remembered: &Mutex<RememberedPasswords>) -> MutexGuard<'_, RememberedPasswords> {
    remembered.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RememberedPasswords {
    fn recall(&self, key: &[u8], image: &MetadataImage) -> Option<Principal> {
        let is_current = Arc::ptr_eq(&self.users, image.scram_credentials());
        self.principals.get(key).filter(|_| is_current).cloned()
    }

    fn remember(&mut self, key: Vec<u8>, principal: &Principal, image: &MetadataImage) {
        if !Arc::ptr_eq(&self.users, image.scram_credentials())
            || self.principals.len() >= REMEMBERED_PASSWORDS_MAX
        {
            self.users = image.scram_credentials().clone();
            self.principals.clear();
        }
        self.principals.insert(key, principal.clone());
    }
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
                let identity = authenticator.check_password(&user, &password, &stored);
                identity.map(|identity| identity.principal)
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
