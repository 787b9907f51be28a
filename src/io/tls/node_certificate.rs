//! Predicts whether other nodes accept this node's certificate, by verifying it with this node's own trust store.

use std::time::Duration;

use rustls::Error;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::defect::Defect;
use super::failure::{FailureCause, TlsFailure};
use super::trust::{self, Trust};
use super::usage::Role;

/// The prediction of whether other nodes will accept this node's certificate. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outlook {
    Accepted,
    /// Whether the other nodes accept the certificate depends on their trust stores and configs.
    Doubtful,
    Refused,
}

#[derive(Clone, Debug)]
pub(super) struct NodeCertificate {
    pub outlook: Outlook,
    /// Why other nodes may refuse the certificate. Empty if `outlook` is `Accepted`.
    pub reason: String,
}

impl NodeCertificate {
    /// Predicts whether other nodes accept `chain`. The validity period of the node's own certificate is ignored, because the caller reports that.
    /// Only the server role is checked: between nodes, a certificate that is valid for a server is also accepted from a client.
    pub fn judge(
        chain: &[CertificateDer<'_>],
        trust: &Trust,
        verifies_host_name: bool,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Self {
        let has_host_names = || -> Result<bool, Error> {
            let own = trust::parse(&chain[0])?;
            let now_s = (UnixTime::now().as_secs() as i64)
                .min(own.validity().not_after.timestamp())
                .max(own.validity().not_before.timestamp());
            let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s.max(0) as u64));
            trust.verify(&chain[0], &chain[1..], Role::Server, now, algorithms)?;
            if verifies_host_name {
                trust::end_entity(&chain[0])?;
            }
            Ok(matches!(own.subject_alternative_name(), Ok(Some(_))))
        };
        let (outlook, reason) = match has_host_names() {
            Ok(false) if verifies_host_name => (
                Outlook::Doubtful,
                "the certificate has no subject alternative name: add the node's host, or set \
                 ssl.endpoint.identification.algorithm to an empty value on all nodes"
                    .into(),
            ),
            Ok(_) => (Outlook::Accepted, String::new()),
            Err(error) => {
                let failure = TlsFailure::from(&error);
                let outlook = match failure.cause {
                    FailureCause::BadCertificate => Outlook::Refused,
                    _ if is_signed_by_no_ca(&error) => Outlook::Refused,
                    _ => Outlook::Doubtful,
                };
                (outlook, failure.message)
            }
        };
        Self { outlook, reason }
    }
}

fn is_signed_by_no_ca(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(error) if matches!(Defect::within(error), Some(Defect::IssuerIsNoCa)))
}
