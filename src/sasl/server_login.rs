//! The server's side of one login, for any mechanism.

use super::authenticator::{Authenticator, Identity, ScramLookup};
use super::failure::LoginFailure;
use super::mechanism::Mechanism;
use super::scram::server::Challenged;
use super::{oauth_bearer, plain};
use corelog_base::model::TimestampMs;

/// A login that waits for the client's next message. Each step consumes it, so a finished exchange cannot be continued.
pub struct ServerLogin(State);

enum State {
    New(Mechanism),
    Challenged(Box<Challenged>),
}

/// The result of one client message.
pub enum Step {
    /// The login continues: send these bytes to the client, and pass its answer to this `ServerLogin`.
    Challenge(ServerLogin, Vec<u8>),
    /// The login has succeeded: send these bytes, which may be empty, to the client.
    LoggedIn(Identity, Vec<u8>),
    /// The token is refused: send this text and let the client acknowledge it. Then report the failure, as RFC 7628 requires.
    TokenRefused(LoginFailure, &'static str),
    Failed(LoginFailure),
}

impl ServerLogin {
    /// A longer message is refused. Only tokens may come near this length.
    pub const MESSAGE_BYTES_MAX: usize = 64 * 1024;

    pub fn new(mechanism: Mechanism) -> Self {
        Self(State::New(mechanism))
    }

    /// Processes the client's next message. Blocks if [`Authenticator::is_slow`] says so. `decoy_seed` determines the fake salts that unknown
    /// SCRAM users are shown: it must be the same on all brokers, and unknown to clients that cannot log in.
    pub fn step(
        self,
        message: &[u8],
        authenticator: &Authenticator,
        lookup: &impl ScramLookup,
        decoy_seed: &[u8],
        now: TimestampMs,
    ) -> Step {
        if message.len() > Self::MESSAGE_BYTES_MAX {
            return Step::Failed(LoginFailure::Malformed("it is too long"));
        }
        let step = match self.0 {
            State::Challenged(exchange) => (exchange.finish(message, lookup))
                .map(|(identity, last)| Step::LoggedIn(identity, last)),
            State::New(mechanism) => match mechanism.scram() {
                Some(scram) => {
                    Challenged::new(scram, message, lookup, decoy_seed).map(|(exchange, first)| {
                        Step::Challenge(Self(State::Challenged(Box::new(exchange))), first)
                    })
                }
                None if mechanism == Mechanism::Plain => plain::parse(message)
                    .and_then(|(user, password)| {
                        authenticator.check_password(user, password, lookup)
                    })
                    .map(|identity| Step::LoggedIn(identity, Vec::new())),
                None => check_bearer(message, authenticator, now),
            },
        };
        step.unwrap_or_else(Step::Failed)
    }
}

fn check_bearer(
    message: &[u8],
    authenticator: &Authenticator,
    now: TimestampMs,
) -> Result<Step, LoginFailure> {
    let (authorization_id, token) = oauth_bearer::parse(message)?;
    let identity = match authenticator.check_token_at_once(token, now) {
        Ok(identity) => identity,
        Err(failure) => return Ok(Step::TokenRefused(failure, oauth_bearer::REFUSAL)),
    };
    if authorization_id.is_some_and(|user| user != identity.principal.name()) {
        return Err(LoginFailure::OtherAuthorizationId);
    }
    Ok(Step::LoggedIn(identity, Vec::new()))
}
