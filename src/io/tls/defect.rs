//! The reasons to refuse a certificate for which rustls has no error of its own.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::parse_x509_certificate;

use super::failure::FailureCause;

/// The extensions that webpki accepts as critical: both key usages, alternative names, basic and name constraints, and CRL locations.
const KNOWN_EXTENSIONS: [&str; 6] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
    "2.5.29.31",
    "2.5.29.37",
];

/// A reason to refuse a certificate. Each error message completes a sentence that begins with "the certificate".
#[derive(Debug, thiserror::Error)]
pub(super) enum Defect {
    #[error(
        "is signed by a certificate that is not a CA: a CA needs basicConstraints=CA:TRUE, and keyCertSign if it has a key usage"
    )]
    IssuerIsNoCa,
    #[error("has an intermediate CA that has expired or is not valid yet")]
    IssuerDates,
    #[error(
        "is not signed by a CA in the trust store: the CA of that name has another type of key, or an unsupported one"
    )]
    IssuerKey,
    #[error("has a key usage without digitalSignature")]
    NoDigitalSignature,
    #[error("has the wrong extended key usage: it needs {0}")]
    Purpose(&'static str),
    #[error("has a Netscape certificate type (nsCertType) that does not allow this use")]
    NetscapeType,
    #[error(
        "is X.509 version 1, or has such an intermediate CA: issue it again with a subject alternative name, which makes it version 3"
    )]
    Version,
    /// The peer presented a CA certificate as its own. The message does not suggest adding it to the trust store: that would work, but would
    /// let its owner sign a certificate for any principal.
    #[error("is a CA certificate: issue one with basicConstraints=CA:FALSE")]
    IsCa,
    #[error(
        "has the unsupported critical extension {0}: issue it again with that extension not critical"
    )]
    CriticalExtension(String),
    #[error(
        "has an intermediate CA with the unsupported critical extension {0}: add that CA to the trust store"
    )]
    IssuerCriticalExtension(String),
    #[error(
        "has a name that the name constraints of its CA do not allow (only constraints on DNS names and IP addresses can be met)"
    )]
    NameConstraint,
    #[error(
        "has a CA with name constraints on the subject (directoryName), which are not supported"
    )]
    DirectoryConstraint,
    #[error("has more intermediate CAs than the path length constraint of one of them allows")]
    PathLength,
    #[error(
        "or one of its CAs has an unsupported signature algorithm, such as SHA-1: use RSA or ECDSA with SHA-256 or stronger, or Ed25519"
    )]
    SignatureAlgorithm,
    #[error("is invalid: {0}")]
    Other(webpki::Error),
}

impl Defect {
    pub fn cause(&self) -> FailureCause {
        match self {
            Self::IssuerIsNoCa | Self::IssuerKey => FailureCause::UnknownCa,
            Self::IssuerDates => FailureCause::Expired,
            _ => FailureCause::BadCertificate,
        }
    }

    pub fn within(error: &CertificateError) -> Option<&Self> {
        match error {
            CertificateError::Other(other) => other.0.downcast_ref(),
            _ => None,
        }
    }
}

impl From<Defect> for Error {
    fn from(defect: Defect) -> Self {
        CertificateError::Other(OtherError(Arc::new(defect))).into()
    }
}

/// Converts the error with which the `webpki` crate rejected `certificate` into a rustls error. The certificate's own validity period is
/// known to be fine.
pub(super) fn of_webpki(
    error: webpki::Error,
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Error {
    use webpki::Error as E;
    let defect = match error {
        E::UnknownIssuer => return CertificateError::UnknownIssuer.into(),
        E::InvalidSignatureForPublicKey => return CertificateError::BadSignature.into(),
        E::CertExpired { .. } | E::CertNotValidYet { .. } => Defect::IssuerDates,
        E::EndEntityUsedAsCa => Defect::IssuerIsNoCa,
        E::CaUsedAsEndEntity => Defect::IsCa,
        E::UnsupportedCertVersion => Defect::Version,
        E::NameConstraintViolation => Defect::NameConstraint,
        E::PathLenConstraintViolated => Defect::PathLength,
        E::UnsupportedSignatureAlgorithmContext(_) => Defect::SignatureAlgorithm,
        E::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Defect::IssuerKey,
        E::UnsupportedCriticalExtension => {
            let of_issuer = || {
                intermediates
                    .iter()
                    .find_map(|link| critical_extension(link))
            };
            critical_extension(certificate)
                .map(Defect::CriticalExtension)
                .or_else(|| of_issuer().map(Defect::IssuerCriticalExtension))
                .unwrap_or(Defect::Other(error))
        }
        other => Defect::Other(other),
    };
    defect.into()
}

/// Names the first critical extension that webpki does not know.
fn critical_extension(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let unknown = certificate.extensions().iter().find(|extension| {
        extension.critical && !KNOWN_EXTENSIONS.contains(&extension.oid.to_id_string().as_str())
    })?;
    let id = unknown.oid.to_id_string();
    Some(match oid2sn(&unknown.oid, oid_registry()) {
        Ok(name) => format!("{name} ({id})"),
        Err(_) => id,
    })
}
