//! The messages of the OAUTHBEARER mechanism (RFC 7628).
//!
//! ```text
//! n,[a=AUTHZID], 0x01 auth=Bearer TOKEN 0x01 [NAME=VALUE 0x01]... 0x01
//! ```

use super::failure::LoginFailure::{self, Malformed};
use super::scram::server::{split_header, unescape};

/// The server's answer to a token that it refuses. The client acknowledges it, and then the login fails.
pub(super) const REFUSAL: &str = r#"{"status":"invalid_token"}"#;

pub(super) fn message(token: &str) -> Vec<u8> {
    format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()
}

/// Returns the authorization id, if any, and the token. Extensions (KIP-342) are skipped.
pub(super) fn parse(message: &[u8]) -> Result<(Option<String>, &str), LoginFailure> {
    let text = str::from_utf8(message).map_err(|_| Malformed("it is not UTF-8"))?;
    let (authorization_id, pairs) = split_header(text)
        .and_then(|(id, rest)| Some((id, rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?)))
        .ok_or(Malformed("it is not an OAUTHBEARER message"))?;
    let token = (pairs.split('\x01'))
        .find_map(|pair| pair.strip_prefix("auth=")?.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map(|(_, token)| token.trim_start_matches(' '))
        .ok_or(Malformed("it has no bearer token"))?;
    if authorization_id.is_empty() {
        return Ok((None, token));
    }
    let user = unescape(authorization_id).ok_or(Malformed("the authzid is invalid"))?;
    Ok((Some(user), token))
}
