//! Checks passwords and tokens by the settings of one listener.

use std::time::Duration;

use super::failure::{LoginFailure, TokenError};
use super::jwt::{self, ClaimRules};
use super::key_source::KeySource;
use super::mechanism::Mechanism;
use super::plain::PlainUsers;
use super::scram;
use corelog_base::model::{Principal, ScramCredential, ScramMechanism, TimestampMs};

/// A login with an unknown signing key waits for the reload of the issuer's key set (JWKS) until this long after the reload has begun. Then
/// the token is refused, and the reload continues.
const RELOAD_WAIT_MAX: Duration = Duration::from_secs(5);

/// Like `RELOAD_WAIT_MAX`, for `check_token`, which blocks its thread while it waits.
const RELOAD_BLOCKING_WAIT_MAX: Duration = Duration::from_secs(2);

/// Finds the stored credential of a user.
pub trait ScramLookup: Fn(&str, ScramMechanism) -> Option<ScramCredential> {}

impl<F: Fn(&str, ScramMechanism) -> Option<ScramCredential>> ScramLookup for F {}

/// The result of a successful login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    /// When the token expires. Passwords do not expire.
    pub expires_at: Option<TimestampMs>,
    /// The SCRAM credential that the password matched. `None` for a JAAS user or a token.
    pub credential: Option<ScramMechanism>,
}

impl Identity {
    pub(super) fn of_password(user: &str, credential: Option<ScramMechanism>) -> Self {
        Self {
            principal: Principal::user(user),
            expires_at: None,
            credential,
        }
    }
}

/// Checks the logins of one listener. Any number of threads may share it.
pub struct Authenticator {
    pub(super) mechanisms: Vec<Mechanism>,
    pub(super) plain_users: PlainUsers,
    pub(super) tokens: Option<(KeySource, ClaimRules)>,
}

impl Authenticator {
    /// The enabled mechanisms, at least one.
    pub fn mechanisms(&self) -> &[Mechanism] {
        &self.mechanisms
    }

    /// Whether a login hashes a password or verifies a signature, which is too slow for a thread that serves partitions. In a SCRAM exchange the
    /// client hashes the password.
    pub fn is_slow(&self, mechanism: Mechanism) -> bool {
        match mechanism {
            Mechanism::Plain => self.scram_mechanisms().next().is_some(),
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => false,
            Mechanism::OauthBearer => true,
        }
    }

    /// Checks a password against the PLAIN users, and then against the user's credentials for the SCRAM mechanisms that this listener
    /// enables. Blocks for some milliseconds in the second case.
    pub fn check_password(
        &self,
        user: &str,
        password: &str,
        lookup: &impl ScramLookup,
    ) -> Result<Identity, LoginFailure> {
        let Err(mut failure) = self.plain_users.check(user, password) else {
            return Ok(Identity::of_password(user, None));
        };
        // Hash once for each mechanism, even if the user does not exist, so that the time of a failed check does not reveal which users exist.
        for mechanism in self.scram_mechanisms() {
            let stored = lookup(user, mechanism);
            let is_known = stored.is_some();
            let credential =
                stored.unwrap_or_else(|| scram::decoy_credential(mechanism, &[], user));
            if scram::is_password_of(&credential, mechanism, password) && is_known {
                return Ok(Identity::of_password(user, Some(mechanism)));
            }
            if is_known {
                failure = LoginFailure::WrongPassword(user.to_owned());
            }
        }
        Err(failure)
    }

    /// Validates a bearer token. Blocks for up to 2 s if the token names an unknown key and the key set is reloaded.
    pub fn check_token(&self, token: &str, now: TimestampMs) -> Result<Identity, LoginFailure> {
        match (self.check_token_at_once(token, now), &self.tokens) {
            (Err(LoginFailure::Token(TokenError::UnknownKey)), Some((source, _))) => {
                source.wait_for_reload(RELOAD_BLOCKING_WAIT_MAX);
                self.check_token_at_once(token, now)
            }
            (checked, _) => checked,
        }
    }

    /// Validates a bearer token against the signing keys that are loaded now, without waiting. An unknown key starts a reload in the background.
    pub(super) fn check_token_at_once(
        &self,
        token: &str,
        now: TimestampMs,
    ) -> Result<Identity, LoginFailure> {
        let (source, rules) = self.tokens.as_ref().ok_or(LoginFailure::TokensDisabled)?;
        let validated = jwt::validate(token, &source.keys(), rules, now);
        if validated == Err(TokenError::UnknownKey) {
            source.request_reload();
        }
        Ok(validated?)
    }

    /// Whether the issuer's signing keys are being reloaded. Does not block. A login that failed with [`TokenError::UnknownKey`] should wait while
    /// this is true, and then be checked once more.
    pub fn is_reloading_keys(&self) -> bool {
        (self.tokens.as_ref()).is_some_and(|(source, _)| source.is_reloading(RELOAD_WAIT_MAX))
    }

    pub(super) fn scram_mechanisms(&self) -> impl Iterator<Item = ScramMechanism> {
        let mechanisms = self.mechanisms.iter();
        mechanisms.filter_map(|mechanism| mechanism.scram())
    }
}
