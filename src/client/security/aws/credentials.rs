//! AWS credentials, and when they are renewed.

use std::sync::Mutex;

use jiff::{SignedDuration, Timestamp};
use reqsign_aws_v4::Credential;

/// Credentials without an expiry are loaded again after this time, so that a rewritten file takes
/// effect.
const REUSE_WITHOUT_EXPIRY: SignedDuration = SignedDuration::from_secs(1);
/// The longest pause after a failed renewal.
const RETRY_PAUSE_MAX: SignedDuration = SignedDuration::from_secs(30);

/// Reads the key id, the secret key and the session token under these names. `None` if neither of
/// the first two is set. The library would also skip half a pair.
pub(super) fn keys_named<'a>(
    [key_id, secret_key, session_token]: [&str; 3],
    get: impl Fn(&str) -> Option<&'a str>,
) -> Result<Option<Credential>, String> {
    match (get(key_id), get(secret_key)) {
        (None, None) => Ok(None),
        (Some(id), Some(secret)) => Ok(Some(Credential {
            access_key_id: id.to_owned(),
            secret_access_key: secret.to_owned(),
            session_token: get(session_token).map(str::to_owned),
            expires_in: None,
        })),
        _ => Err(format!("{key_id} and {secret_key} must both be set")),
    }
}

/// The credentials that logins share, and the time of their renewal. The lock is held during a
/// renewal, so concurrent logins cause one request.
#[derive(Default)]
pub(super) struct Cache(Mutex<Option<(Credential, Timestamp)>>);

impl Cache {
    /// Renews credentials after half of their lifetime, so that a re-authentication, which comes
    /// later in a session that ends with them, gets new credentials. If the renewal fails, they
    /// stay in use until they expire.
    pub fn get(
        &self,
        clock: impl Fn() -> Timestamp,
        load: impl FnOnce() -> Result<Credential, String>,
    ) -> Result<Credential, String> {
        let mut cached = self.0.lock().expect("nothing panics under this lock");
        if let Some((credentials, _)) = cached.as_ref().filter(|(_, due)| clock() < *due) {
            return Ok(credentials.clone());
        }
        let loaded = load();
        let now = clock();
        let half_life = |credentials: &Credential| {
            let expires_at = Timestamp::try_from(credentials.expires_in?.as_system_time()).ok()?;
            Some(expires_at.duration_since(now) / 2)
        };
        let (credentials, reuse) = match loaded {
            Ok(new) => {
                let reuse = half_life(&new).unwrap_or(REUSE_WITHOUT_EXPIRY);
                (new, reuse)
            }
            Err(reason) => {
                let still_valid = cached.take().and_then(|(old, _)| {
                    let reuse = half_life(&old).filter(SignedDuration::is_positive)?;
                    Some((old, reuse.min(RETRY_PAUSE_MAX)))
                });
                still_valid.ok_or(reason)?
            }
        };
        *cached = Some((credentials.clone(), now + reuse));
        Ok(credentials)
    }
}
