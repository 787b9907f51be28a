//! Parses a JSON Web Key Set (RFC 7517) and selects the keys that may have signed a token.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use corelog_base::checked_json;

/// A token without a key id is tried against at most this many keys.
const CANDIDATES_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    #[error("it is not a JSON object with a \"keys\" array")]
    Malformed,
    #[error("it has no RSA, P-256, P-384 or Ed25519 key for signatures")]
    NoUsableKey,
}

/// A token issuer's signing keys. Holds public keys only, because a symmetric key in a published set would let every reader sign tokens.
#[derive(Default)]
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Parses a JWKS document. Skips keys that have an unsupported type or are not for signatures.
    pub fn parse(json: &[u8]) -> Result<Self, KeySetError> {
        let set = checked_json::value(json).map_err(|_| KeySetError::Malformed)?;
        let entries = set["keys"].as_array().ok_or(KeySetError::Malformed)?;
        let keys: Vec<Key> = entries.iter().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err(KeySetError::NoUsableKey);
        }
        Ok(Self(keys))
    }

    pub fn candidates(&self, id: Option<&str>, algorithm: Algorithm) -> Vec<&DecodingKey> {
        (self.0.iter())
            .filter(|key| id.is_none() || key.id.as_deref() == id)
            .filter(|key| key.algorithms.contains(&algorithm))
            .map(|key| &key.key)
            .take(CANDIDATES_MAX)
            .collect()
    }
}

impl Key {
    fn parse(entry: &Value) -> Option<Self> {
        let text = |name: &str| entry[name].as_str();
        let base64 = |name: &str| text(name).map(|value| value.trim_end_matches('='));
        let number = |name: &str| {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(base64(name)?).ok()?;
            // Strip leading zero bytes: Java's BigInteger adds one for the sign.
            Some(Vec::from_iter(bytes.into_iter().skip_while(|b| *b == 0)))
        };
        let point = || DecodingKey::from_ec_components(base64("x")?, base64("y")?).ok();
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let (mut algorithms, key) = match (text("kty")?, text("crv")) {
            ("RSA", _) => (
                AlgorithmFamily::Rsa.algorithms().to_vec(),
                DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?),
            ),
            ("EC", Some("P-256")) => (vec![Algorithm::ES256], point()?),
            ("EC", Some("P-384")) => (vec![Algorithm::ES384], point()?),
            ("OKP", Some("Ed25519")) => (
                vec![Algorithm::EdDSA],
                DecodingKey::from_ed_components(base64("x")?).ok()?,
            ),
            _ => return None,
        };
        if let Some(name) = text("alg") {
            let only: Algorithm = name.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == only);
        }
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithms,
            key,
        })
    }
}
