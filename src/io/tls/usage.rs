//! Java's rules for what a certificate may be used for. webpki ignores the key usage and does not know anyExtendedKeyUsage.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::defect::Defect;

/// Microsoft's and Netscape's server-gated cryptography, which Java accepts in place of serverAuth.
const OLD_SERVER_PURPOSES: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// The role of a certificate's owner in a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Server,
    Client,
    /// A node that connects to another node. It may use a server's certificate, because many CAs issue no other kind.
    ConnectingNode,
}

impl Role {
    fn is_allowed(self, for_servers: bool, for_clients: bool) -> bool {
        match self {
            Self::Server => for_servers,
            Self::Client => for_clients,
            Self::ConnectingNode => for_servers || for_clients,
        }
    }

    fn purpose(self) -> &'static str {
        match self {
            Self::Server | Self::ConnectingNode => "serverAuth",
            Self::Client => "clientAuth",
        }
    }
}

/// Checks the usage of a certificate that a CA signed. A missing extension allows every usage, and a malformed extension allows none.
pub(super) fn check(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Defect> {
    check_purpose(certificate, role)?;
    let usage = certificate.key_usage();
    if !usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature())) {
        return Err(Defect::NoDigitalSignature);
    }
    for extension in certificate.extensions() {
        if let ParsedExtension::NSCertType(kind) = extension.parsed_extension()
            && !role.is_allowed(kind.ssl_server(), kind.ssl_client())
        {
            return Err(Defect::NetscapeType);
        }
    }
    Ok(())
}

/// Checks only the extended key usage.
pub(super) fn check_purpose(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Defect> {
    let is_allowed = certificate.extended_key_usage().is_ok_and(|usage| {
        usage.map(|usage| usage.value).is_none_or(|usage| {
            let mut others = usage.other.iter().map(|oid| oid.to_id_string());
            let for_servers =
                usage.server_auth || others.any(|oid| OLD_SERVER_PURPOSES.contains(&oid.as_str()));
            usage.any || role.is_allowed(for_servers, usage.client_auth)
        })
    });
    is_allowed
        .then_some(())
        .ok_or(Defect::Purpose(role.purpose()))
}

pub(super) fn is_ca(certificate: &X509Certificate<'_>) -> bool {
    let is_ca = matches!(certificate.basic_constraints(), Ok(Some(found)) if found.value.ca);
    let usage = certificate.key_usage();
    is_ca && usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}
