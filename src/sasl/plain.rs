//! The PLAIN mechanism (RFC 4616): its one message, and the users of a JAAS config.

use std::collections::BTreeMap;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};

use super::failure::LoginFailure;
use super::jaas::LoginModule;

/// A longer message is refused before anything is hashed. Passwords may be tokens of several KiB.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

pub(super) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

/// Returns the user and the password of `authzid NUL user NUL password`.
pub(super) fn parse(message: &[u8]) -> Result<(&str, &str), LoginFailure> {
    if message.len() > MESSAGE_BYTES_MAX {
        return Err(LoginFailure::Malformed("it is too long"));
    }
    let text = str::from_utf8(message).map_err(|_| LoginFailure::Malformed("it is not UTF-8"))?;
    let parts: Vec<&str> = text.splitn(4, '\0').collect();
    let [authorization_id, user, password] = parts[..] else {
        return Err(LoginFailure::Malformed("PLAIN has three fields"));
    };
    if user.is_empty() || password.is_empty() {
        return Err(LoginFailure::Malformed("the user or the password is empty"));
    }
    if !authorization_id.is_empty() && authorization_id != user {
        return Err(LoginFailure::OtherAuthorizationId);
    }
    Ok((user, password))
}

/// The PLAIN users. Keeps SHA-256 digests of the passwords, so that a comparison's time depends neither on a password's content nor on its length.
#[derive(Default)]
pub(super) struct PlainUsers(BTreeMap<String, Digest>);

impl PlainUsers {
    /// Each option `user_NAME="PASSWORD"` is a user.
    pub fn from_modules(modules: &[LoginModule]) -> Self {
        // The first module that names a user decides, as in Kafka.
        let options = modules.iter().rev().flat_map(LoginModule::options);
        let users = options.filter_map(|(name, password)| {
            let user = name.strip_prefix("user_")?;
            Some((user.to_owned(), digest(&SHA256, password.as_bytes())))
        });
        Self(users.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn check(&self, user: &str, password: &str) -> Result<(), LoginFailure> {
        let given = digest(&SHA256, password.as_bytes());
        let expected = self.0.get(user).ok_or(LoginFailure::UnknownUser)?;
        verify_slices_are_equal(given.as_ref(), expected.as_ref())
            .map_err(|_| LoginFailure::WrongPassword(user.to_owned()))
    }
}
