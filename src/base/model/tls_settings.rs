//! Kafka's `ssl.*` configs of a listener or a client, as plain data. `io::tls` loads the stores that they name.

use std::path::PathBuf;

use super::secret::Secret;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    pub key_store: Option<KeyStore>,
    /// Without a trust store, a client trusts the system's CAs, and a server cannot request client certificates.
    pub trust_store: Option<TrustStore>,
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`. Empty means TLS 1.2 and 1.3.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`, by IANA name. Empty means all that are supported.
    pub cipher_suites: Vec<String>,
    /// Whether a client requires the server's certificate to name the host that it connects to.
    pub verifies_host_name: bool,
    /// `ssl.principal.mapping.rules`
    pub principal_rules: String,
}

/// A private key and its certificate chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStore {
    /// One PKCS12, JKS or PEM file. The format is detected from the file's content.
    File {
        path: PathBuf,
        password: Option<Secret>,
        key_password: Option<Secret>,
    },
    PemFiles {
        chain: PathBuf,
        key: PathBuf,
        key_password: Option<Secret>,
    },
    /// The certificate chain and the private key as PEM text, given directly in the configs.
    Inline {
        chain: String,
        key: Secret,
        key_password: Option<Secret>,
    },
}

/// The certificates of the trusted CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustStore {
    /// One PKCS12, JKS or PEM file. The format is detected from the file's content.
    File {
        path: PathBuf,
        password: Option<Secret>,
    },
    /// The CA certificates as PEM text, given directly in the config.
    Inline(String),
}

/// `ssl.client.auth`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    #[default]
    None,
    /// A client may connect without a certificate, but not with an invalid certificate.
    Requested,
    Required,
}

impl Default for TlsSettings {
    fn default() -> Self {
        Self {
            key_store: None,
            trust_store: None,
            client_auth: ClientAuth::None,
            protocols: Vec::new(),
            cipher_suites: Vec::new(),
            verifies_host_name: true,
            principal_rules: "DEFAULT".into(),
        }
    }
}

impl TlsSettings {
    /// Reads the configs by Kafka's names. The error names the config that is wrong, and contains no secret.
    pub fn from_properties(get: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let text = |name: &str| get(name).filter(|value| !value.trim().is_empty());
        let list = |name: &str| {
            let value = text(name).unwrap_or_default();
            let elements = value.split(',').map(str::trim);
            elements
                .filter(|element| !element.is_empty())
                .map(str::to_owned)
                .collect()
        };
        let lowercase = |name: &str| get(name).map(|value| value.trim().to_ascii_lowercase());
        for name in ["ssl.keystore.type", "ssl.truststore.type"] {
            if let Some(other) = lowercase(name)
                && !["", "jks", "pkcs12", "pem"].contains(&other.as_str())
            {
                return Err(format!(
                    "{name}={other} is not supported: use JKS, PEM or PKCS12"
                ));
            }
        }
        Ok(Self {
            key_store: key_store(&text)?,
            trust_store: trust_store(&text)?,
            client_auth: match lowercase("ssl.client.auth").as_deref() {
                None | Some("" | "none") => ClientAuth::None,
                Some("requested") => ClientAuth::Requested,
                Some("required") => ClientAuth::Required,
                Some(other) => {
                    return Err(format!(
                        "ssl.client.auth={other}: expected none, requested or required"
                    ));
                }
            },
            protocols: list("ssl.enabled.protocols"),
            cipher_suites: list("ssl.cipher.suites"),
            verifies_host_name: match lowercase("ssl.endpoint.identification.algorithm").as_deref()
            {
                None | Some("https") => true,
                Some("" | "none") => false,
                Some(other) => {
                    return Err(format!(
                        "ssl.endpoint.identification.algorithm={other}: expected https or an empty value"
                    ));
                }
            },
            principal_rules: text("ssl.principal.mapping.rules")
                .unwrap_or_else(|| "DEFAULT".into()),
        })
    }
}

fn key_store(text: &impl Fn(&str) -> Option<String>) -> Result<Option<KeyStore>, String> {
    let key_password = text("ssl.key.password").map(Secret::new);
    let inline = (
        text("ssl.keystore.key"),
        text("ssl.keystore.certificate.chain"),
    );
    match (text("ssl.keystore.location"), inline) {
        (None, (None, None)) => Ok(None),
        (Some(path), (None, None)) => Ok(Some(KeyStore::File {
            path: path.into(),
            password: text("ssl.keystore.password").map(Secret::new),
            key_password,
        })),
        (None, (Some(key), Some(chain))) => Ok(Some(KeyStore::Inline {
            chain,
            key: Secret::new(key),
            key_password,
        })),
        (None, _) => Err("ssl.keystore.key and ssl.keystore.certificate.chain must be set together".into()),
        (Some(_), _) => Err(
            "set either ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain".into(),
        ),
    }
}

fn trust_store(text: &impl Fn(&str) -> Option<String>) -> Result<Option<TrustStore>, String> {
    match (
        text("ssl.truststore.location"),
        text("ssl.truststore.certificates"),
    ) {
        (None, inline) => Ok(inline.map(TrustStore::Inline)),
        (Some(path), None) => Ok(Some(TrustStore::File {
            path: path.into(),
            password: text("ssl.truststore.password").map(Secret::new),
        })),
        (Some(_), Some(_)) => {
            Err("set either ssl.truststore.location or ssl.truststore.certificates".into())
        }
    }
}
