//! Reads key stores and trust stores. A file's content decides its format, because many files named .jks are PKCS12.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::{StoreProblem, TlsError};
use super::keys::{Chain, Keys, certified, starting_with};
use super::pkcs12::{self, Passwords};
use super::trust::Trust;
use super::{der, jks, pem};
use corelog_base::model::{KeyStore, Secret, TlsSettings, TrustStore};

/// A larger key store or trust store file is refused. For comparison, the system's bundle of all public CAs has about 200 KiB.
const STORE_BYTES_MAX: u64 = 8 * 1024 * 1024;

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

enum Format {
    Pem,
    Jks,
    Pkcs12,
}

pub(super) fn keys(store: &KeyStore, provider: &CryptoProvider) -> Result<Keys, TlsError> {
    keys_of(store, provider).map_err(|problem| TlsError::Store {
        store: match store {
            KeyStore::File { path, .. } => format!("key store {}", path.display()),
            KeyStore::PemFiles { chain, key, .. } => {
                format!("certificate {} with key {}", chain.display(), key.display())
            }
            KeyStore::Inline { .. } => {
                "ssl.keystore.key with ssl.keystore.certificate.chain".into()
            }
        },
        problem,
    })
}

pub(super) fn trust(store: &TrustStore) -> Result<Trust, TlsError> {
    Trust::of(trusted_certificates(store)?)
        .ok_or_else(|| in_trust_store(store, StoreProblem::NoCertificate))
}

/// Returns the certificates in a trust store. Does blocking I/O.
pub fn trusted_certificates(store: &TrustStore) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates_of(store).map_err(|problem| in_trust_store(store, problem))
}

fn in_trust_store(store: &TrustStore, problem: StoreProblem) -> TlsError {
    let store = match store {
        TrustStore::File { path, .. } => format!("trust store {}", path.display()),
        TrustStore::Inline(_) => "ssl.truststore.certificates".into(),
    };
    TlsError::Store { store, problem }
}

/// Returns a checksum of each store file, to detect that a file has changed, appeared or disappeared. Modification times would miss a
/// swapped symbolic link, which is how Kubernetes updates files.
pub(super) fn fingerprint(settings: &TlsSettings) -> Vec<Option<u32>> {
    let mut paths = match &settings.key_store {
        Some(KeyStore::File { path, .. }) => vec![path],
        Some(KeyStore::PemFiles { chain, key, .. }) => vec![chain, key],
        Some(KeyStore::Inline { .. }) | None => Vec::new(),
    };
    if let Some(TrustStore::File { path, .. }) = &settings.trust_store {
        paths.push(path);
    }
    let checksum = |path: &Path| Some(crc32fast::hash(&read(path).ok()?));
    paths.into_iter().map(|path| checksum(path)).collect()
}

fn keys_of(store: &KeyStore, provider: &CryptoProvider) -> Result<Keys, StoreProblem> {
    match store {
        KeyStore::File {
            path,
            password,
            key_password,
        } => {
            let bytes = read(path)?;
            let passwords = Passwords {
                store: password
                    .as_ref()
                    .or(key_password.as_ref())
                    .map(Secret::expose),
                store_config: "ssl.keystore.password",
                key: key_password.as_ref().map(Secret::expose),
                key_config: "ssl.key.password",
            };
            match format(&bytes, path)? {
                Format::Pem => pem_keys(&bytes, &bytes, key_password.as_ref(), provider),
                Format::Jks => jks_keys(&bytes, &passwords, provider),
                Format::Pkcs12 => pkcs12_keys(&bytes, &passwords, provider),
            }
        }
        KeyStore::PemFiles {
            chain,
            key,
            key_password,
        } => pem_keys(&read(chain)?, &read(key)?, key_password.as_ref(), provider),
        KeyStore::Inline {
            chain,
            key,
            key_password,
        } => pem_keys(
            chain.as_bytes(),
            key.expose().as_bytes(),
            key_password.as_ref(),
            provider,
        ),
    }
}

fn pem_keys(
    chain: &[u8],
    key: &[u8],
    password: Option<&Secret>,
    provider: &CryptoProvider,
) -> Result<Keys, StoreProblem> {
    let (chain, key) = (pem::certificates(chain)?, pem::private_key(key, password)?);
    Keys::of([certified(key, provider, |public_key| {
        starting_with(public_key, chain)
    })])
}

fn jks_keys(
    file: &[u8],
    passwords: &Passwords<'_>,
    provider: &CryptoProvider,
) -> Result<Keys, StoreProblem> {
    let entries = jks::entries(file, passwords.store, passwords.store_config)?;
    let password = passwords
        .key
        .or(passwords.store)
        .ok_or(StoreProblem::Password(passwords.store_config))?;
    Keys::of(entries.into_iter().filter_map(|entry| {
        let key = jks::decrypt(entry.encrypted_key?, password);
        Some(key.and_then(|key| {
            certified(key, provider, |public_key| {
                starting_with(public_key, entry.chain)
            })
        }))
    }))
}

fn pkcs12_keys(
    file: &[u8],
    passwords: &Passwords<'_>,
    provider: &CryptoProvider,
) -> Result<Keys, StoreProblem> {
    let archive = pkcs12::read(file, passwords)?;
    Keys::of(archive.keys.iter().map(|bag| {
        if archive.certs.is_empty() {
            return Err(StoreProblem::NoCertificate);
        }
        let key = PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into());
        certified(key, provider, |public_key| {
            pkcs12::chain(&archive, bag, public_key)
        })
    }))
}

/// Returns the trusted certificates of `store`. As in Java, these are the certificates that keytool has imported, and the certificate of
/// each private key in the store, but not that certificate's issuers.
fn certificates_of(store: &TrustStore) -> Result<Chain, StoreProblem> {
    const CONFIG: &str = "ssl.truststore.password";
    let (path, password) = match store {
        TrustStore::Inline(text) => return pem::certificates(text.as_bytes()),
        TrustStore::File { path, password } => (path, password.as_ref().map(Secret::expose)),
    };
    let bytes = read(path)?;
    match format(&bytes, path)? {
        Format::Pem => pem::certificates(&bytes),
        Format::Jks => {
            let entries = jks::entries(&bytes, password, CONFIG)?.into_iter();
            Ok(entries
                .filter_map(|entry| entry.chain.into_iter().next())
                .collect())
        }
        Format::Pkcs12 => {
            let passwords = Passwords {
                store: password,
                store_config: CONFIG,
                key: None,
                key_config: CONFIG,
            };
            let archive = pkcs12::read(&bytes, &passwords)?;
            let mut bags = archive.certs;
            // Keep only certificates that keytool has marked as trusted or that belong to a key. A store from `openssl pkcs12 -nokeys` has neither
            // kind, so all its certificates are kept.
            if !archive.keys.is_empty() || bags.iter().any(|bag| bag.trusted) {
                bags.retain(|bag| bag.trusted || bag.local_key_id.is_some());
            }
            Ok(bags
                .iter()
                .map(|bag| bag.cert.as_der().to_vec().into())
                .collect())
        }
    }
}

fn format(bytes: &[u8], path: &Path) -> Result<Format, StoreProblem> {
    if bytes.starts_with(&jks::MAGIC) {
        Ok(Format::Jks)
    } else if bytes.starts_with(&JCEKS_MAGIC) {
        Err(StoreProblem::Jks(path.display().to_string()))
    } else if pem::is_pem(bytes) {
        Ok(Format::Pem)
    } else if bytes.first() != Some(&der::SEQUENCE) {
        Err(StoreProblem::UnknownFormat)
    } else if x509_parser::parse_x509_certificate(bytes).is_ok() {
        Err(StoreProblem::DerCertificate)
    } else {
        Ok(Format::Pkcs12)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Accept only regular files, because opening a named pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(STORE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > STORE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has more than {STORE_BYTES_MAX} bytes"
        )));
    }
    Ok(bytes)
}
