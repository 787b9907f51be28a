//! Validates a signed JSON Web Token (RFC 7519). No setting turns off the checks of signature, expiry, issuer and audience.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::authenticator::Identity;
use super::failure::TokenError;
use super::key_set::KeySet;
use corelog_base::checked_json::Checked;
use corelog_base::model::{Principal, TimestampMs};

/// A larger token is refused before it is parsed.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// The requirements for a token's claims.
pub(super) struct ClaimRules {
    pub issuer: String,
    pub audiences: Vec<String>,
    pub subject_claim: String,
    pub clock_skew_ms: i64,
}

/// A token's header. Keys and key locations in it (`jwk`, `jku`, `x5u`) are never used.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// Validates a token's signature and claims, and returns its identity. The claims are parsed only after the signature has been verified.
pub(super) fn validate(
    token: &str,
    keys: &KeySet,
    rules: &ClaimRules,
    now: TimestampMs,
) -> Result<Identity, TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::TooLarge);
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
    let header: Header = decode(header)?;
    if header.alg.eq_ignore_ascii_case("none") || signature.is_empty() {
        return Err(TokenError::Unsigned);
    }
    if header.crit.is_some() {
        return Err(TokenError::CriticalExtension);
    }
    let algorithm = (header.alg.parse::<Algorithm>().ok())
        .filter(|algorithm| algorithm.family() != AlgorithmFamily::Hmac)
        .ok_or(TokenError::UnsupportedAlgorithm)?;
    let candidates = keys.candidates(header.kid.as_deref(), algorithm);
    if candidates.is_empty() {
        return Err(TokenError::UnknownKey);
    }
    let is_signed = candidates.into_iter().any(|key| {
        jsonwebtoken::crypto::verify(signature, signed.as_bytes(), key, algorithm).unwrap_or(false)
    });
    if !is_signed {
        return Err(TokenError::WrongSignature);
    }
    let Checked(claims) = decode(claims)?;
    rules.check(&claims, now)
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).ok();
    json.and_then(|json| serde_json::from_slice(&json).ok())
        .ok_or(TokenError::Malformed)
}

impl ClaimRules {
    fn check(&self, claims: &Value, now: TimestampMs) -> Result<Identity, TokenError> {
        let time_ms = |claim: &Value| claim.as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let expiry_ms = time_ms(&claims["exp"]).ok_or(TokenError::NoExpiry)?;
        let latest_ms = expiry_ms.saturating_add(self.clock_skew_ms);
        if latest_ms <= now.0 {
            return Err(TokenError::Expired);
        }
        if let Some(start) = claims.get("nbf")
            && time_ms(start).ok_or(TokenError::Malformed)? > now.0 + self.clock_skew_ms
        {
            return Err(TokenError::NotYetValid);
        }
        if claims["iss"].as_str() != Some(&self.issuer) {
            return Err(TokenError::WrongIssuer);
        }
        let audiences = match &claims["aud"] {
            Value::Array(several) => several.as_slice(),
            one => std::slice::from_ref(one),
        };
        let is_expected = |audience: &Value| self.audiences.iter().any(|own| audience == own);
        if !audiences.iter().any(is_expected) {
            return Err(TokenError::WrongAudience);
        }
        let subject = (claims[&self.subject_claim].as_str())
            .filter(|subject| !subject.trim().is_empty())
            .ok_or(TokenError::NoSubject)?;
        // The session ends when the token expires. If the token is valid only thanks to the allowed clock skew, it ends with that allowance.
        let end_ms = if expiry_ms > now.0 {
            expiry_ms
        } else {
            latest_ms
        };
        Ok(Identity {
            principal: Principal::user(subject),
            expires_at: Some(TimestampMs(end_ms)),
            credential: None,
        })
    }
}
