//! Builds rustls configurations.
//!
//! Sessions are not resumed. Kafka connections live long, and a resumed session would skip the check of a certificate that has expired.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::error::{StoreProblem, TlsError};
use super::keys::Keys;
use super::node_certificate::NodeCertificate;
use super::stores;
use super::trust::Trust;
use super::usage::Role;
use super::verifiers::{ClientVerifier, ServerVerifier};
use corelog_base::model::{ClientAuth, TlsSettings};

const SUITES_ARE_CHECKED: &str = "a cipher suite exists for one of the versions";

/// Builds a client configuration from `settings`. Does blocking I/O to read the key store and the trust store.
pub fn client_config(settings: &TlsSettings) -> Result<Arc<ClientConfig>, TlsError> {
    Materials::load(settings)?.client_config(settings)
}

/// Builds a client configuration with default settings, whose trust store holds `certificates`.
pub(crate) fn client_config_trusting(
    certificates: Vec<CertificateDer<'static>>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let settings = TlsSettings::default();
    let trust = Trust::of(certificates).ok_or(TlsError::Store {
        store: "trust store".into(),
        problem: StoreProblem::NoCertificate,
    })?;
    let mut materials = Materials::load(&settings)?;
    materials.trust = Some(Arc::new(trust));
    materials.client_config(&settings)
}

/// The keys, certificates, TLS versions and cipher suites from the `ssl.*` settings, loaded and validated.
pub(super) struct Materials {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    pub keys: Option<Arc<Keys>>,
    pub trust: Option<Arc<Trust>>,
}

impl Materials {
    pub fn load(settings: &TlsSettings) -> Result<Self, TlsError> {
        let versions = versions(&settings.protocols)?;
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites =
            cipher_suites(provider.cipher_suites, &settings.cipher_suites, &versions)?;
        let keys = settings
            .key_store
            .as_ref()
            .map(|store| stores::keys(store, &provider));
        let trust = settings.trust_store.as_ref().map(stores::trust);
        Ok(Self {
            provider: Arc::new(provider),
            versions,
            keys: keys.transpose()?.map(Arc::new),
            trust: trust.transpose()?.map(Arc::new),
        })
    }

    /// Keeps only one key, because a node must present the same subject as a TLS client and as a TLS server. Chooses the key whose certificate
    /// other nodes are most likely to accept, and returns what is known about that certificate.
    pub fn keep_node_key(&mut self, settings: &TlsSettings) -> Result<NodeCertificate, TlsError> {
        let keys = self.keys.as_ref().ok_or(TlsError::NoKeyStore)?;
        let trust = self.trust.as_ref().ok_or(TlsError::NoTrustStore)?;
        let algorithms = &self.provider.signature_verification_algorithms;
        let judge = |key: &CertifiedKey| {
            NodeCertificate::judge(&key.cert, trust, settings.verifies_host_name, algorithms)
        };
        let key = keys.best(Role::Server, |key| judge(key).outlook);
        let judged = judge(&key);
        self.keys = Some(Arc::new(Keys::only(key)));
        Ok(judged)
    }

    pub fn server_config(
        &self,
        client_auth: ClientAuth,
        client_role: Role,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let keys = self.keys.clone().ok_or(TlsError::NoKeyStore)?;
        let verifier = if client_auth == ClientAuth::None {
            WebPkiClientVerifier::no_client_auth()
        } else {
            Arc::new(ClientVerifier {
                trust: self.trust.clone().ok_or(TlsError::NoTrustStore)?,
                role: client_role,
                is_required: client_auth == ClientAuth::Required,
                algorithms: self.provider.signature_verification_algorithms,
            })
        };
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .expect(SUITES_ARE_CHECKED)
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(keys);
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    pub fn client_config(&self, settings: &TlsSettings) -> Result<Arc<ClientConfig>, TlsError> {
        let verifier = ServerVerifier {
            trust: self.trust.clone().map_or_else(system_trust, Ok)?,
            verifies_host_name: settings.verifies_host_name,
            algorithms: self.provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .expect(SUITES_ARE_CHECKED)
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match self.keys.clone() {
            Some(keys) => builder.with_client_cert_resolver(keys),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

fn system_trust() -> Result<Arc<Trust>, TlsError> {
    Trust::of_system()
        .map(Arc::new)
        .ok_or(TlsError::NoSystemRoots)
}

/// The TLS versions in `allowed`, or all supported ones if it is empty. As with cipher suites, an entry that rustls does not support is ignored.
fn versions(allowed: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let is_allowed = |name: &str| {
        allowed.is_empty() || allowed.iter().any(|other| other.eq_ignore_ascii_case(name))
    };
    let known = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions: Vec<_> = known
        .filter(|(name, _)| is_allowed(name))
        .map(|(_, version)| version)
        .collect();
    if versions.is_empty() {
        return Err(TlsError::NoProtocol);
    }
    Ok(versions)
}

/// Returns the suites in the order of `allowed`. If that list is empty, AES-128 comes first, because it is the fastest.
fn cipher_suites(
    mut supported: Vec<SupportedCipherSuite>,
    allowed: &[String],
    versions: &[&SupportedProtocolVersion],
) -> Result<Vec<SupportedCipherSuite>, TlsError> {
    let iana_name =
        |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    supported.retain(|suite| versions.contains(&suite.version()));
    if allowed.is_empty() {
        supported.sort_by_key(|suite| !iana_name(suite).contains("AES_128"));
        return Ok(supported);
    }
    let named = |name: &String| {
        supported
            .iter()
            .find(|suite| iana_name(suite).eq_ignore_ascii_case(name))
    };
    let suites: Vec<_> = allowed.iter().filter_map(named).copied().collect();
    if suites.is_empty() {
        let names: Vec<_> = supported.iter().map(iana_name).collect();
        return Err(TlsError::NoCipherSuite(names.join(", ")));
    }
    Ok(suites)
}
