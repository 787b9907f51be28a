//! Decides whether a trust store accepts the other side's certificate.
//!
//! rustls treats every trust anchor as a CA, whatever its certificate says. The owner of a client certificate in the trust store could
//! then sign a certificate for any principal. So only CAs become anchors, and any other entry admits that exact certificate alone.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, Der, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

#[derive(Debug, thiserror::Error)]
#[error(
    "is signed by a certificate that is not a CA: a CA needs basicConstraints=CA:TRUE, and keyCertSign if it has a key usage"
)]
pub(super) struct IssuerIsNoCa;

/// The entries of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    authorities: Arc<RootCertStore>,
    /// The entries that are not CAs.
    pinned: Vec<CertificateDer<'static>>,
    pinned_subjects: Vec<Vec<u8>>,
    /// Sent to clients, which choose their certificate by its issuer.
    issuers: Vec<DistinguishedName>,
}

impl Trust {
    /// Skips certificates that do not parse. `None` if no certificate is left.
    pub fn of(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut authorities = RootCertStore::empty();
        let (mut pinned, mut pinned_subjects, mut issuers) = (Vec::new(), Vec::new(), Vec::new());
        for der in &certificates {
            let Ok((_, certificate)) = parse_x509_certificate(der) else {
                continue;
            };
            let subject = certificate.subject().as_raw().to_vec();
            if !is_authority(&certificate) {
                pinned.push(der.clone());
                pinned_subjects.push(subject);
                issuers.push(certificate.issuer().as_raw().to_vec().into());
            } else if authorities.add(der.clone()).is_ok() {
                issuers.push(subject.into());
            }
        }
        (!issuers.is_empty()).then(|| Self {
            authorities: Arc::new(authorities),
            pinned,
            pinned_subjects,
            issuers,
        })
    }

    /// `verify_chain` is rustls's check of `certificate` with the given anchors and intermediates.
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        verify_chain: impl FnOnce(Anchors, &[CertificateDer<'_>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        const UNKNOWN_ISSUER: Error = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        if self.pinned.iter().any(|pinned| pinned == certificate) {
            // rustls checks the dates and the extended key usage before it looks for the issuer, which a pinned certificate does not need.
            return match verify_chain(Anchors::None, &[]) {
                Err(error) if error == UNKNOWN_ISSUER => Ok(()),
                verdict => verdict,
            };
        }
        verify_chain(Anchors::Authorities, intermediates).map_err(|error| {
            let mut chain = intermediates.iter().chain([certificate]);
            if error == UNKNOWN_ISSUER && chain.any(|link| self.has_pinned_issuer(link)) {
                return CertificateError::Other(OtherError(Arc::new(IssuerIsNoCa))).into();
            }
            error
        })
    }

    fn has_pinned_issuer(&self, certificate: &[u8]) -> bool {
        parse_x509_certificate(certificate).is_ok_and(|(_, certificate)| {
            let issuer = certificate.issuer().as_raw();
            issuer != certificate.subject().as_raw()
                && self.pinned_subjects.iter().any(|subject| subject == issuer)
        })
    }
}

/// Java's rule for trust anchors, except that Java takes every certificate of version 1 for a CA.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() == X509Version::V1 {
        // Version 1 has no extensions, so an old root CA looks like any other self-signed certificate.
        let is_root = certificate.subject().as_raw() == certificate.issuer().as_raw();
        if is_root {
            tracing::warn!(
                subject = %certificate.subject(),
                "a self-signed X.509 version 1 certificate in a trust store counts as a CA: remove it if a client has its key"
            );
        }
        return is_root;
    }
    let is_ca = matches!(certificate.basic_constraints(), Ok(Some(found)) if found.value.ca);
    let usage = certificate.key_usage();
    let may_sign = usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    is_ca && may_sign
}

enum Anchors {
    Authorities,
    None,
}

/// A client's check of a server.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub trust: Arc<Trust>,
    pub verifies_host_name: bool,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let verify_chain = |anchors, intermediates: &[CertificateDer<'_>]| {
            let roots = match anchors {
                Anchors::Authorities => &*self.trust.authorities,
                Anchors::None => &RootCertStore::empty(),
            };
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )
        };
        self.trust
            .verify(certificate, intermediates, verify_chain)?;
        if self.verifies_host_name {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// A server's check of a client.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Arc<Trust>,
    is_required: bool,
    with_authorities: Arc<dyn ClientCertVerifier>,
    without_anchors: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub fn new(trust: Arc<Trust>, is_required: bool, provider: &Arc<CryptoProvider>) -> Self {
        let with = |mut roots: RootCertStore| {
            // rustls refuses an empty store. An anchor without a key verifies no signature.
            roots.roots.push(TrustAnchor {
                subject: Der::from_slice(b"none"),
                subject_public_key_info: Der::from_slice(&[]),
                name_constraints: None,
            });
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
                .build()
                .expect("the store is not empty")
        };
        Self {
            with_authorities: with(RootCertStore::clone(&trust.authorities)),
            without_anchors: with(RootCertStore::empty()),
            trust,
            is_required,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.issuers
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify_chain = |anchors, intermediates: &[CertificateDer<'_>]| {
            let verifier = match anchors {
                Anchors::Authorities => &self.with_authorities,
                Anchors::None => &self.without_anchors,
            };
            let verdict = verifier.verify_client_cert(certificate, intermediates, now);
            verdict.map(drop)
        };
        self.trust
            .verify(certificate, intermediates, verify_chain)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.with_authorities
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.with_authorities
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.with_authorities.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::pem;

    const VERSION_1_ROOT: &str = "-----BEGIN CERTIFICATE-----
        MIHaMIGNAhR7CefP9ojrrow9wUCZAYJCMvsHfTAFBgMrZXAwDzENMAsGA1UEAwwE
        cm9vdDAgFw0yNjEyMjkwMDU4MjFaGA8yMTI2MTIwNTAwNTgyMVowDzENMAsGA1UE
        AwwEcm9vdDAqMAUGAytlcAMhAG3VT8xwRGjSDaZde0GaHDjb/zz598w5wgg+adZQ
        GiRrMAUGAytlcANBAPVM5mglpc5HnUjPNIZL5SmQvXOQlN+YUnGo4Q4DHoX+GQx3
        B7aP4OOK7gHhpVkyoQVz/RO1DGa4cLYt1+9cjgI=
        -----END CERTIFICATE-----";

    const VERSION_1_LEAF: &str = "-----BEGIN CERTIFICATE-----
        MIHGMHoCAQIwBQYDK2VwMA8xDTALBgNVBAMMBHJvb3QwIBcNMjYxMjI5MDA1ODIx
        WhgPMjEyNjEyMDUwMDU4MjFaMA8xDTALBgNVBAMMBGxlYWYwKjAFBgMrZXADIQAD
        Er+6gsTYhS4HDXO5vX+stNXurwymfdJpztNU25xHUTAFBgMrZXADQQB+KSgxbpW1
        cAvUfrU8AS9RSPpuiK4oY0ZVDaAx8bTMF5c4NJ+FXdTNwAUcmQwndwmASdTFHBQp
        EtvnZw6uQMQH
        -----END CERTIFICATE-----";

    #[test]
    fn an_entry_of_version_1_is_a_ca_only_if_it_is_self_signed() {
        for (entry, ca_count) in [(VERSION_1_ROOT, 1), (VERSION_1_LEAF, 0)] {
            let trust = Trust::of(pem::certificates(entry.as_bytes()).unwrap()).unwrap();
            assert_eq!(trust.authorities.len(), ca_count);
        }
    }
}
