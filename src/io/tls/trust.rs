//! Decides whether a trust store accepts the other side's certificate. webpki builds and verifies the path.
//!
//! webpki treats every trust anchor as a CA, whatever its certificate says. The owner of a client certificate in the trust store could
//! then sign a certificate for any principal. So only CAs become anchors, and any other entry admits that exact certificate alone.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage, VerifiedPath};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use super::defect::{self, Defect};
use super::usage::{self, Role};

/// The entries of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    /// All certificates in the trust store. A peer that presents exactly one of them is accepted, whether or not it is a CA certificate.
    entries: Vec<Entry>,
    authorities: RootCertStore,
    /// The issuer names that a server sends to clients, which choose their certificate by its issuer.
    issuers: Vec<DistinguishedName>,
    issuer_purposes: IssuerPurposes,
}

#[derive(Debug)]
struct Entry {
    certificate: CertificateDer<'static>,
    subject: Vec<u8>,
    is_authority: bool,
    constrains_subjects: bool,
}

/// The purposes that the extended key usage of an intermediate CA must allow.
#[derive(Clone, Copy, Debug)]
enum IssuerPurposes {
    /// An intermediate CA's extended key usage is not checked, as in Java and RFC 5280.
    Ignored,
    /// An intermediate CA must allow server authentication. Public CAs rely on this check to keep their e-mail and code signing CAs from
    /// issuing certificates for servers.
    Servers,
}

impl ExtendedKeyUsageValidator for IssuerPurposes {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        match self {
            Self::Ignored => Ok(()),
            Self::Servers => KeyUsage::server_auth().validate(purposes),
        }
    }
}

impl Trust {
    /// Skips certificates that do not parse. `None` if no certificate is left.
    pub fn of(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut authorities = RootCertStore::empty();
        let (mut entries, mut issuers) = (Vec::new(), Vec::new());
        for der in &certificates {
            let Ok((_, certificate)) = parse_x509_certificate(der) else {
                continue;
            };
            let subject = certificate.subject().as_raw().to_vec();
            let is_authority = is_authority(&certificate);
            if !is_authority {
                issuers.push(certificate.issuer().as_raw().to_vec().into());
            } else if authorities.add(der.clone()).is_ok() {
                issuers.push(subject.clone().into());
            } else {
                continue;
            }
            entries.push(Entry {
                certificate: der.clone(),
                subject,
                is_authority,
                constrains_subjects: constrains_subjects(&certificate),
            });
        }
        (!entries.is_empty()).then_some(Self {
            entries,
            authorities,
            issuers,
            issuer_purposes: IssuerPurposes::Ignored,
        })
    }

    /// Loads the operating system's CAs, which are used only to verify servers. Does blocking I/O.
    pub fn of_system() -> Option<Self> {
        Some(Self {
            issuer_purposes: IssuerPurposes::Servers,
            ..Self::of(rustls_native_certs::load_native_certs().certs)?
        })
    }

    pub fn issuers(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    /// Verifies the peer's certificate and its chain against the trust store. Does not check the host name.
    pub fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let parsed = parse(certificate)?;
        check_dates(&parsed, now)?;
        usage::check_purpose(&parsed, role)?;
        if self
            .entries
            .iter()
            .any(|entry| entry.certificate == *certificate)
        {
            return Ok(());
        }
        let issuer = parsed.issuer().as_raw();
        if issuer == parsed.subject().as_raw()
            && intermediates.is_empty()
            && !self
                .entries
                .iter()
                .any(|entry| entry.is_authority && entry.subject == issuer)
        {
            // Report only that this self-signed certificate is not trusted. Adding it to the trust store would get it accepted despite any
            // other defects, so reporting those would mislead.
            return Err(CertificateError::UnknownIssuer.into());
        }
        let end_entity = end_entity(certificate)?;
        usage::check(&parsed, role)?;
        let path = end_entity.verify_for_usage(
            algorithms.all,
            &self.authorities.roots,
            intermediates,
            now,
            self.issuer_purposes,
            None,
            Some(&intermediates_may_sign),
        );
        path.map(drop)
            .map_err(|error| self.refusal(error, certificate, intermediates))
    }

    fn refusal(
        &self,
        error: webpki::Error,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Error {
        let chain = intermediates.iter().chain([certificate]);
        let chain: Vec<_> = chain.filter_map(|link| parse(link).ok()).collect();
        let mut issuers = self.entries.iter().filter(|entry| {
            chain
                .iter()
                .any(|link| link.issuer().as_raw() == entry.subject)
        });
        match error {
            webpki::Error::UnknownIssuer if issuers.any(|issuer| !issuer.is_authority) => {
                Defect::IssuerIsNoCa.into()
            }
            webpki::Error::NameConstraintViolation
                if chain.iter().any(constrains_subjects)
                    || issuers.any(|issuer| issuer.constrains_subjects) =>
            {
                Defect::DirectoryConstraint.into()
            }
            other => defect::of_webpki(other, certificate, intermediates),
        }
    }
}

pub(super) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let (_, parsed) =
        parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed)
}

/// Parses a peer's certificate with webpki. Fails if it is X.509 version 1 or has an unknown critical extension, which webpki rejects.
pub(super) fn end_entity<'a>(
    certificate: &'a CertificateDer<'a>,
) -> Result<EndEntityCert<'a>, Error> {
    EndEntityCert::try_from(certificate).map_err(|error| defect::of_webpki(error, certificate, &[]))
}

pub(super) fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let (validity, now_s) = (certificate.validity(), now.as_secs() as i64);
    if now_s < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now_s > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// Checks that every intermediate CA in `path` may sign certificates, because webpki ignores the key usage keyCertSign. If this check
/// fails, webpki tries the other certification paths.
fn intermediates_may_sign(path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
    let may_sign = path
        .intermediate_certificates()
        .all(|link| parse(&link.der()).is_ok_and(|link| usage::is_ca(&link)));
    may_sign
        .then_some(())
        .ok_or(webpki::Error::EndEntityUsedAsCa)
}

/// Whether a trust store entry counts as a CA. Follows Java's rule for trust anchors, except for X.509 version 1, which Java treats as a CA and
/// this does not. Version 1 has no extensions, so an old root CA is indistinguishable from a client's self-signed certificate.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() != X509Version::V1 {
        return usage::is_ca(certificate);
    }
    if certificate.subject().as_raw() == certificate.issuer().as_raw() {
        tracing::warn!(
            subject = %certificate.subject(),
            "an X.509 version 1 certificate in a trust store admits only itself: if it is a CA, issue it again with the same key and basicConstraints=CA:TRUE"
        );
    }
    false
}

/// Whether a CA has name constraints on subject names. webpki refuses every certificate whose chain includes such a CA.
fn constrains_subjects(certificate: &X509Certificate<'_>) -> bool {
    let Ok(Some(constraints)) = certificate.name_constraints() else {
        return false;
    };
    let constraints = constraints.value;
    let lists = [
        &constraints.permitted_subtrees,
        &constraints.excluded_subtrees,
    ];
    let mut subtrees = lists.into_iter().flatten().flatten();
    subtrees.any(|subtree| matches!(subtree.base, GeneralName::DirectoryName(_)))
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
    fn an_entry_of_version_1_is_never_a_ca() {
        for entry in [VERSION_1_ROOT, VERSION_1_LEAF] {
            let trust = Trust::of(pem::certificates(entry.as_bytes()).unwrap()).unwrap();
            assert_eq!((trust.entries.len(), trust.authorities.len()), (1, 0));
        }
    }
}
