//! The client's side of one login, for any mechanism.

use super::mechanism::Mechanism;
use super::scram::client::{Proved, Started};
use super::{oauth_bearer, plain};

/// The most bytes that the client keeps of a server's reason for rejecting a token.
const REASON_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientLoginError {
    #[error("the user name and the password must not be empty or contain a NUL character")]
    InvalidCredentials,
    #[error("OAUTHBEARER needs a token, not a password")]
    NeedsToken,
    #[error("the token is empty, or contains a space or a character that is not printable ASCII")]
    InvalidToken,
    #[error("the broker sent a malformed SASL message")]
    Malformed,
    #[error("the broker asks for {0} SCRAM iterations; only 4096 to 16384 are accepted")]
    Iterations(u32),
    #[error("the broker could not prove that it knows the user's SCRAM credential")]
    WrongServerSignature,
    #[error("the broker refused the token (its log names the cause): {0}")]
    TokenRefused(String),
}

/// A login that waits for the server's next message.
pub struct ClientLogin(State);

enum State {
    Plain,
    Bearer,
    ScramStarted(Started),
    ScramProved(Proved),
    Finished,
}

impl ClientLogin {
    /// Starts a login with a password. Also returns the first message to send.
    pub fn with_password(
        mechanism: Mechanism,
        user: &str,
        password: &str,
    ) -> Result<(Self, Vec<u8>), ClientLoginError> {
        let is_invalid = |text: &str| text.is_empty() || text.contains('\0');
        if is_invalid(user) || is_invalid(password) {
            return Err(ClientLoginError::InvalidCredentials);
        }
        match mechanism.scram() {
            Some(scram) => {
                let (exchange, first) = Started::new(scram, user, password);
                Ok((Self(State::ScramStarted(exchange)), first))
            }
            None if mechanism == Mechanism::Plain => {
                Ok((Self(State::Plain), plain::message(user, password)))
            }
            None => Err(ClientLoginError::NeedsToken),
        }
    }

    /// Starts an OAUTHBEARER login. Also returns the first message to send.
    pub fn with_token(token: &str) -> Result<(Self, Vec<u8>), ClientLoginError> {
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ClientLoginError::InvalidToken);
        }
        Ok((Self(State::Bearer), oauth_bearer::message(token)))
    }

    /// Takes the server's answer. Returns the next message to send, or `None` if the client is logged in.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, ClientLoginError> {
        match std::mem::replace(&mut self.0, State::Finished) {
            State::Plain | State::Bearer if answer.is_empty() => Ok(None),
            State::Bearer => {
                let reason = &answer[..answer.len().min(REASON_BYTES_MAX)];
                let reason = String::from_utf8_lossy(reason).replace(char::is_control, " ");
                Err(ClientLoginError::TokenRefused(reason))
            }
            State::ScramStarted(exchange) => {
                let (proved, message) = exchange.prove(answer)?;
                self.0 = State::ScramProved(proved);
                Ok(Some(message))
            }
            State::ScramProved(exchange) => exchange.verify(answer).map(|()| None),
            State::Plain | State::Finished => Err(ClientLoginError::Malformed),
        }
    }
}
