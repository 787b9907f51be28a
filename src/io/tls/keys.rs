//! Pairs private keys with their certificates, and chooses the key for a handshake if a key store has several.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::error::StoreProblem;
use super::trust::{self, check_dates};
use super::usage::{self, Role};

pub(super) type Chain = Vec<CertificateDer<'static>>;

/// Pairs a private key with its certificate chain. `chain_of` gets the key's SubjectPublicKeyInfo, and returns the chain that starts with the
/// key's certificate.
///
/// rustls's own constructor is not used, because it refuses a certificate that `webpki` cannot parse, although the peer may accept it.
pub(super) fn certified(
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
    chain_of: impl FnOnce(&[u8]) -> Option<Chain>,
) -> Result<CertifiedKey, StoreProblem> {
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|_| StoreProblem::KeyType)?;
    let chain = chain_of(&key.public_key().ok_or(StoreProblem::KeyType)?);
    Ok(CertifiedKey::new(
        chain.ok_or(StoreProblem::KeyMismatch)?,
        key,
    ))
}

/// Moves the certificate of `public_key` to the front.
pub(super) fn starting_with(public_key: &[u8], mut chain: Chain) -> Option<Chain> {
    let is_own = |link: &CertificateDer<'_>| {
        trust::parse(link).is_ok_and(|link| link.public_key().raw == public_key)
    };
    let own = chain.iter().position(is_own)?;
    chain[..=own].rotate_right(1);
    Some(chain)
}

/// The usable keys of a key store, in its order. There is at least one, and each has a certificate that parses.
#[derive(Debug)]
pub(super) struct Keys(Vec<Arc<CertifiedKey>>);

impl Keys {
    /// Collects the usable keys and skips the others. If no key is usable, returns the error of the first entry.
    pub fn of(
        entries: impl IntoIterator<Item = Result<CertifiedKey, StoreProblem>>,
    ) -> Result<Self, StoreProblem> {
        let (mut keys, mut problems) = (Vec::new(), Vec::new());
        for entry in entries {
            match entry {
                Ok(key) => keys.push(Arc::new(key)),
                Err(problem) => problems.push(problem),
            }
        }
        if keys.is_empty() {
            return Err(problems.into_iter().next().unwrap_or(StoreProblem::NoKey));
        }
        for problem in problems {
            tracing::warn!(%problem, "skipped one of the keys in a key store");
        }
        Ok(Self(keys))
    }

    pub fn only(key: Arc<CertifiedKey>) -> Self {
        Self(vec![key])
    }

    /// The key that best suits `role` (TLS client or server). Keys whose certificate allows that role and is valid now come first, and among those
    /// the lowest `rank` wins.
    pub fn best<R: Ord>(&self, role: Role, rank: impl Fn(&CertifiedKey) -> R) -> Arc<CertifiedKey> {
        self.choose(role, |_| true, rank)
    }

    fn choose<R: Ord>(
        &self,
        role: Role,
        can_sign: impl Fn(&CertifiedKey) -> bool,
        rank: impl Fn(&CertifiedKey) -> R,
    ) -> Arc<CertifiedKey> {
        if let [only] = &self.0[..] {
            return only.clone();
        }
        let now = UnixTime::now();
        let best = self.0.iter().min_by_key(|key| {
            let certificate = trust::parse(&key.cert[0]).expect("it was parsed when it was loaded");
            (
                !can_sign(key),
                usage::check(&certificate, role).is_err(),
                check_dates(&certificate, now).is_err(),
                rank(key),
                certificate.is_ca(),
                role == Role::Server
                    && !matches!(certificate.subject_alternative_name(), Ok(Some(_))),
            )
        });
        best.expect("there is at least one key").clone()
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello
            .server_name()
            .and_then(|host| ServerName::try_from(host).ok());
        let is_for_another_host = |key: &CertifiedKey| {
            host.as_ref().is_some_and(|host| {
                !trust::end_entity(&key.cert[0])
                    .is_ok_and(|own| own.verify_is_valid_for_subject_name(host).is_ok())
            })
        };
        let can_sign =
            |key: &CertifiedKey| key.key.choose_scheme(hello.signature_schemes()).is_some();
        Some(self.choose(Role::Server, can_sign, is_for_another_host))
    }
}

impl ResolvesClientCert for Keys {
    /// Chooses the client certificate. Unlike Java, sends one even if the server lists none of its issuers, so that the server can log why it
    /// refuses the certificate.
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let has_other_issuers = |key: &CertifiedKey| {
            let mut chain = key.cert.iter().filter_map(|link| trust::parse(link).ok());
            !chain.any(|link| issuers.contains(&link.issuer().as_raw()))
        };
        let can_sign = |key: &CertifiedKey| key.key.choose_scheme(schemes).is_some();
        Some(self.choose(Role::Client, can_sign, has_other_issuers))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
