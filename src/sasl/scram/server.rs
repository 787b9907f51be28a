//! The server's side of a SCRAM exchange.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::NO_CHANNEL_BINDING;
use super::keys::{decoy_credential, hash, key_bytes, new_nonce, sign, xor};
use crate::authenticator::{Identity, ScramLookup};
use crate::failure::LoginFailure::{self, Malformed};
use corelog_base::model::{ScramCredential, ScramMechanism};

/// A longer SCRAM message is refused. This bounds the memory that an exchange keeps, and the bytes that a shard hashes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// An exchange that waits for the client's final message.
pub struct Challenged {
    mechanism: ScramMechanism,
    user: String,
    is_known: bool,
    credential: ScramCredential,
    channel_binding: String,
    /// The client's nonce, and then the server's.
    nonce: String,
    client_nonce_bytes: usize,
    /// The start of SCRAM's AuthMessage: `client-first-message-bare`, a comma and `server-first-message`.
    transcript: String,
}

impl Challenged {
    /// Reads the client's first message and returns the server's.
    pub fn new(
        mechanism: ScramMechanism,
        message: &[u8],
        lookup: &impl ScramLookup,
        decoy_seed: &[u8],
    ) -> Result<(Self, Vec<u8>), LoginFailure> {
        let text = text_of(message)?;
        let (authorization_id, bare) = split_header(text).ok_or(Malformed(
            "SCRAM starts with n,, and has no channel binding",
        ))?;
        let mut fields = bare.split(',');
        let user = (fields.next())
            .and_then(|field| unescape(field.strip_prefix("n=")?))
            .ok_or(Malformed("no valid user name"))?;
        let client_nonce = (fields.next())
            .and_then(|field| field.strip_prefix("r="))
            .filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic()))
            .ok_or(Malformed("no valid nonce"))?;
        if fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
            return Err(LoginFailure::DelegationToken);
        }
        if !authorization_id.is_empty() && unescape(authorization_id).as_ref() != Some(&user) {
            return Err(LoginFailure::OtherAuthorizationId);
        }
        let decoy = decoy_credential(mechanism, decoy_seed, &user);
        let stored = lookup(&user, mechanism);
        let is_known = stored.is_some();
        let credential = stored.unwrap_or(decoy);
        let nonce = format!("{client_nonce}{}", new_nonce());
        let salt = BASE64_STANDARD.encode(&credential.salt);
        let challenge = format!("r={nonce},s={salt},i={}", credential.iterations);
        let exchange = Self {
            mechanism,
            user,
            is_known,
            credential,
            channel_binding: BASE64_STANDARD.encode(&text[..text.len() - bare.len()]),
            nonce,
            client_nonce_bytes: client_nonce.len(),
            transcript: format!("{bare},{challenge}"),
        };
        Ok((exchange, challenge.into_bytes()))
    }

    /// Checks the client's proof. Returns the user and the server's final message.
    pub fn finish(
        self,
        message: &[u8],
        lookup: &impl ScramLookup,
    ) -> Result<(Identity, Vec<u8>), LoginFailure> {
        let mechanism = self.mechanism;
        let (signed, proof) = (text_of(message)?.rsplit_once(",p="))
            .and_then(|(signed, proof)| Some((signed, BASE64_STANDARD.decode(proof).ok()?)))
            .filter(|(_, proof)| proof.len() == key_bytes(mechanism))
            .ok_or(Malformed("no valid proof"))?;
        let mut fields = signed.split(',');
        let binding = fields.next().and_then(|field| field.strip_prefix("c="));
        // Always accept `biws` (the header `n,,`). Kafka does not check this field, so a client may send `biws` even if its header had an authzid.
        if binding != Some(&self.channel_binding) && binding != Some(NO_CHANNEL_BINDING) {
            return Err(Malformed("the channel binding differs from the header"));
        }
        // Also accept the nonce with the client's part repeated in front, as librdkafka before 2.6.1 sends it. The proof still covers the
        // server's nonce, so this allows no replay.
        let prefix = (fields.next())
            .and_then(|field| field.strip_prefix("r=")?.strip_suffix(self.nonce.as_str()));
        if prefix != Some("") && prefix != Some(&self.nonce[..self.client_nonce_bytes]) {
            return Err(LoginFailure::WrongNonce);
        }
        let transcript = format!("{},{signed}", self.transcript).into_bytes();
        let stored_key = &self.credential.stored_key;
        let client_key = xor(&proof, &sign(mechanism, stored_key, &transcript));
        let is_proved = verify_slices_are_equal(&hash(mechanism, &client_key), stored_key).is_ok();
        if !self.is_known {
            return Err(LoginFailure::UnknownUser);
        }
        // Look the credential up again, because the password may have been changed or deleted since the challenge. The client controls neither
        // side of this comparison, so it need not take constant time.
        if !is_proved || lookup(&self.user, mechanism).as_ref() != Some(&self.credential) {
            return Err(LoginFailure::WrongPassword(self.user));
        }
        let signature = sign(mechanism, &self.credential.server_key, &transcript);
        let last = format!("v={}", BASE64_STANDARD.encode(signature));
        Ok((
            Identity::of_password(&self.user, Some(mechanism)),
            last.into_bytes(),
        ))
    }
}

fn text_of(message: &[u8]) -> Result<&str, LoginFailure> {
    if message.len() > MESSAGE_BYTES_MAX {
        return Err(Malformed("it is too long"));
    }
    str::from_utf8(message).map_err(|_| Malformed("it is not UTF-8"))
}

/// Splits `n,[a=AUTHZID],REST` into the authorization id and the rest.
pub fn split_header(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix(['n', 'y'])?.strip_prefix(',')?;
    match rest.split_once(',')? {
        ("", rest) => Some(("", rest)),
        (field, rest) => Some((field.strip_prefix("a=")?, rest)),
    }
}

/// Decodes `=2C` and `=3D`. Returns `None` for an empty name or another escape.
pub fn unescape(name: &str) -> Option<String> {
    let mut pieces = name.split('=');
    let mut plain = pieces.next()?.to_owned();
    for piece in pieces {
        let (code, rest) = piece.split_at_checked(2)?;
        plain.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    (!plain.is_empty()).then_some(plain)
}
