//! The TLS configuration of one listener, which is reloaded when its key store or trust store changes.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{ClientConfig, ServerConfig};

use super::configs::Materials;
use super::error::{StoreProblem, TlsError};
use super::failure::{FailureCause, TlsFailure};
use super::failure_log::FailureLog;
use super::keys::Chain;
use super::node_certificate::{NodeCertificate, Outlook};
use super::principal_rules::PrincipalRules;
use super::stores::fingerprint;
use super::subject::CertificateFacts;
use super::usage::Role;
use corelog_base::model::{Principal, TlsSettings};

/// Shared by all threads. A reload affects new connections only.
pub struct ServerTls {
    name: String,
    /// The role (TLS client, or another node) whose key usage the certificate of a connecting peer must allow.
    client_role: Role,
    rules: PrincipalRules,
    /// The TLS configuration that new connections get. Locked once for each handshake.
    in_use: Mutex<InUse>,
    /// The last attempt to load the stores. Locked during a whole reload, which blocks, so an executor thread must never lock it.
    attempt: Mutex<Attempt>,
    handshake_count: AtomicU64,
    failures: Mutex<FailureLog>,
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServerTls").field(&self.name).finish()
    }
}

struct InUse {
    server: Arc<ServerConfig>,
    client: Option<Arc<ClientConfig>>,
    certificate: CertificateFacts,
    chain: Chain,
    /// Whether other nodes are expected to accept this node's certificate. Set only on the peer listener.
    node: Option<NodeCertificate>,
    /// The latest change of the key store or trust store could not be loaded, so this configuration is outdated.
    is_stale: bool,
}

/// The settings and files of the last load attempt, successful or not. Remembering them means that a bad store is logged only once.
#[derive(PartialEq)]
struct Attempt {
    settings: TlsSettings,
    files: Vec<Option<u32>>,
}

impl Attempt {
    fn new(settings: TlsSettings) -> Self {
        let files = fingerprint(&settings);
        Self { settings, files }
    }
}

impl InUse {
    fn load(settings: &TlsSettings, client_role: Role) -> Result<Self, TlsError> {
        let mut materials = Materials::load(settings)?;
        let node = (client_role == Role::ConnectingNode).then(|| materials.keep_node_key(settings));
        let node = node.transpose()?;
        let keys = materials.keys.as_ref().ok_or(TlsError::NoKeyStore)?;
        let key = keys.best(Role::Server, |_| ());
        let certificate =
            CertificateFacts::of(&key.cert[0]).map_err(|failure| TlsError::Store {
                store: "key store".into(),
                problem: StoreProblem::Certificate(failure.message),
            })?;
        Ok(Self {
            server: materials.server_config(settings.client_auth, client_role)?,
            client: materials
                .trust
                .is_some()
                .then(|| materials.client_config(settings))
                .transpose()?,
            certificate,
            chain: key.cert.clone(),
            node,
            is_stale: false,
        })
    }

    fn outlook(&self) -> Outlook {
        self.node
            .as_ref()
            .map_or(Outlook::Accepted, |node| node.outlook)
    }

    /// Fails if the outlook (whether other nodes are expected to accept this node's certificate) is worse than `worst`.
    fn check_outlook(&self, worst: Outlook) -> Result<(), TlsError> {
        match &self.node {
            Some(node) if node.outlook > worst => Err(TlsError::Store {
                store: format!(
                    "other nodes would refuse this node's certificate {:?}",
                    self.certificate.subject
                ),
                problem: StoreProblem::Certificate(node.reason.clone()),
            }),
            _ => Ok(()),
        }
    }

    fn log_outlook(&self) {
        if let Some(node) = self
            .node
            .as_ref()
            .filter(|node| node.outlook != Outlook::Accepted)
        {
            let subject = &self.certificate.subject;
            tracing::warn!(
                subject,
                "other nodes may refuse this node's certificate: {}",
                node.reason
            );
        }
    }

    fn unexpired(self) -> Result<Self, TlsError> {
        if self.has_expired() {
            return Err(TlsError::Expired(self.certificate.subject));
        }
        Ok(self)
    }

    fn has_expired(&self) -> bool {
        self.certificate.expires_at_s < UnixTime::now().as_secs() as i64
    }
}

impl ServerTls {
    /// Loads a client listener's stores. Does blocking I/O. An expired certificate is only logged, so that the node's other listeners still start.
    pub fn load(name: &str, settings: TlsSettings) -> Result<Arc<Self>, TlsError> {
        Self::load_for(name, settings, Role::Client)
    }

    /// Like `load`, for the peer listener, which also accepts certificates that allow only server authentication.
    pub fn load_for_nodes(name: &str, settings: TlsSettings) -> Result<Arc<Self>, TlsError> {
        Self::load_for(name, settings, Role::ConnectingNode)
    }

    /// Fails if the certificate of the peer listener has a defect for which other nodes refuse it.
    pub fn check_node_certificate(&self) -> Result<(), TlsError> {
        lock(&self.in_use).check_outlook(Outlook::Doubtful)
    }

    fn load_for(
        name: &str,
        settings: TlsSettings,
        client_role: Role,
    ) -> Result<Arc<Self>, TlsError> {
        let rules =
            PrincipalRules::parse(&settings.principal_rules).map_err(TlsError::PrincipalRules)?;
        let attempt = Attempt::new(settings);
        let in_use = InUse::load(&attempt.settings, client_role)?;
        in_use.log_outlook();
        if in_use.has_expired() {
            let subject = &in_use.certificate.subject;
            tracing::error!(
                listener = name,
                subject,
                "the TLS certificate has expired, so connections will fail until it is replaced"
            );
        }
        Ok(Arc::new(Self {
            name: name.into(),
            client_role,
            rules,
            in_use: Mutex::new(in_use),
            attempt: Mutex::new(attempt),
            handshake_count: AtomicU64::new(0),
            failures: Mutex::default(),
        }))
    }

    /// Checks whether a reload with these settings would succeed. Does blocking I/O.
    pub fn check(settings: &TlsSettings) -> Result<(), TlsError> {
        InUse::load(settings, Role::Client)?.unexpired().map(drop)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the current configuration, for one new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        lock(&self.in_use).server.clone()
    }

    /// Returns the configuration for connecting to another node with the same certificate. `None` without a trust store.
    pub fn client_config(&self) -> Option<Arc<ClientConfig>> {
        lock(&self.in_use).client.clone()
    }

    pub fn certificate(&self) -> CertificateFacts {
        lock(&self.in_use).certificate.clone()
    }

    pub(super) fn own_certificate(&self) -> CertificateDer<'static> {
        lock(&self.in_use).chain[0].clone()
    }

    /// Whether the latest change of the stores failed to load, so that older ones are in use.
    pub fn is_stale(&self) -> bool {
        lock(&self.in_use).is_stale
    }

    /// Reloads the key store and trust store if their files have changed, and logs the outcome. Does blocking I/O.
    pub fn reload_if_changed(&self) {
        let settings = lock(&self.attempt).settings.clone();
        self.follow(settings);
    }

    /// Like `reload_if_changed`, with new settings that may name other files. If those fail to load, the previous stores stay in use.
    pub fn follow(&self, settings: TlsSettings) {
        let mut latest = lock(&self.attempt);
        let attempt = Attempt::new(settings);
        if *latest == attempt {
            return;
        }
        let listener = self.name();
        match self.load_replacement(&attempt.settings) {
            Ok(loaded) => {
                loaded.log_outlook();
                tracing::info!(
                    listener,
                    subject = loaded.certificate.subject,
                    "reloaded the TLS stores"
                );
                *lock(&self.in_use) = loaded;
            }
            Err(error) => {
                tracing::error!(listener, %error, "cannot reload the TLS stores; the previous ones stay in use");
                lock(&self.in_use).is_stale = true;
            }
        }
        *latest = attempt;
    }

    /// Loads the stores for a reload. Fails if other nodes are less likely to accept the new certificate than the current one, which then
    /// stays in use. A change of only the trust store skips that check.
    fn load_replacement(&self, settings: &TlsSettings) -> Result<InUse, TlsError> {
        let loaded = InUse::load(settings, self.client_role)?.unexpired()?;
        let in_use = lock(&self.in_use);
        if loaded.chain != in_use.chain {
            loaded.check_outlook(in_use.outlook())?;
        }
        Ok(loaded)
    }

    pub fn note_handshake(&self) {
        self.handshake_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a failed handshake, and logs it unless a failure with the same cause was just logged.
    pub fn note_failure(&self, peer: SocketAddr, failure: &TlsFailure) {
        lock(&self.failures).note(&self.name, peer, failure);
    }

    pub fn handshake_count(&self) -> u64 {
        self.handshake_count.load(Ordering::Relaxed)
    }

    pub fn failure_counts(&self) -> Vec<(FailureCause, u64)> {
        lock(&self.failures).counts()
    }

    /// The principal of a client whose handshake has verified `chain`. A client without a certificate is anonymous.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Principal, TlsFailure> {
        match chain {
            Some([certificate, ..]) => {
                self.principal_of(&CertificateFacts::of(certificate)?.subject)
            }
            _ => Ok(Principal::anonymous()),
        }
    }

    pub fn principal_of(&self, subject: &str) -> Result<Principal, TlsFailure> {
        let refused = |reason| TlsFailure::new(FailureCause::Principal, reason);
        let name = self.rules.apply(subject).map_err(|error| {
            refused(format!(
                "ssl.principal.mapping.rules cannot map {subject:?}: {error}"
            ))
        })?;
        let name = name.ok_or_else(|| {
            refused(format!(
                "no rule in ssl.principal.mapping.rules matches {subject:?}"
            ))
        })?;
        Ok(Principal::user(&name))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
