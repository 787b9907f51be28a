//! Reads key stores and trust stores. A file's content decides its format, because many files named .jks are PKCS12.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as Pkcs12Error;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::error::{StoreProblem, TlsError};
use super::failure::explain;
use super::trust::Trust;
use super::{der, pem};
use corelog_base::model::{KeyStore, Secret, TlsSettings, TrustStore};

/// A larger file is refused. The system's bundle of all public CAs has about 200 KiB.
const STORE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// The first bytes of JKS and JCEKS files.
const JKS_MAGICS: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];

type Chain = Vec<CertificateDer<'static>>;

pub(super) fn certified_key(
    store: &KeyStore,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let certified = chain_and_key(store).and_then(|(chain, key)| {
        CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => StoreProblem::KeyMismatch,
            rustls::Error::InvalidCertificate(_) => StoreProblem::Certificate(explain(&error)),
            _ => StoreProblem::KeyType,
        })
    });
    certified.map_err(|problem| TlsError::Store {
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

/// Reads the store, so it blocks.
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

/// Changes when one of the files changes, appears or disappears. Times would miss a swapped symbolic link, which Kubernetes uses.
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

fn chain_and_key(store: &KeyStore) -> Result<(Chain, PrivateKeyDer<'static>), StoreProblem> {
    let of_pem = |chain: &[u8], key: &[u8], password: &Option<Secret>| {
        Ok((
            pem::certificates(chain)?,
            pem::private_key(key, password.as_ref())?,
        ))
    };
    match store {
        KeyStore::File {
            path,
            password,
            key_password,
        } => {
            let bytes = read(path)?;
            if pem::is_pem(&bytes) {
                return of_pem(&bytes, &bytes, key_password);
            }
            let password = password.as_ref().or(key_password.as_ref());
            key_entry(&pkcs12(&bytes, path, password, "ssl.keystore.password")?)
        }
        KeyStore::PemFiles {
            chain,
            key,
            key_password,
        } => of_pem(&read(chain)?, &read(key)?, key_password),
        KeyStore::Inline {
            chain,
            key,
            key_password,
        } => of_pem(chain.as_bytes(), key.expose().as_bytes(), key_password),
    }
}

/// The archive's only key, with its certificate and that certificate's issuers in order.
fn key_entry(archive: &Pkcs12Archive) -> Result<(Chain, PrivateKeyDer<'static>), StoreProblem> {
    let key = match &archive.keys[..] {
        [] => return Err(StoreProblem::NoKey),
        [key] => key,
        several => return Err(StoreProblem::SeveralKeys(several.len())),
    };
    let id = key.local_key_id.as_ref().map(|id| &id.0);
    let own = archive
        .certs
        .iter()
        .find(|bag| bag.local_key_id.as_ref() == id);
    let mut chain = vec![
        &own.or(archive.certs.first())
            .ok_or(StoreProblem::NoCertificate)?
            .cert,
    ];
    loop {
        let issuer = chain[chain.len() - 1].issuer();
        let mut all = archive.certs.iter().map(|bag| &bag.cert);
        match all.find(|next| next.subject() == issuer && !chain.contains(next)) {
            Some(next) => chain.push(next),
            None => break,
        }
    }
    let chain = chain
        .iter()
        .map(|certificate| certificate.as_der().to_vec().into());
    Ok((
        chain.collect(),
        PrivateKeyDer::Pkcs8(key.key.as_der().to_vec().into()),
    ))
}

fn certificates_of(store: &TrustStore) -> Result<Chain, StoreProblem> {
    let (path, password) = match store {
        TrustStore::Inline(text) => return pem::certificates(text.as_bytes()),
        TrustStore::File { path, password } => (path, password),
    };
    let bytes = read(path)?;
    if pem::is_pem(&bytes) {
        return pem::certificates(&bytes);
    }
    let archive = pkcs12(&bytes, path, password.as_ref(), "ssl.truststore.password")?;
    let mut bags = archive.certs;
    // Java trusts the certificates that keytool has marked, and a key's own certificate, but not that certificate's issuers. A store
    // from `openssl pkcs12 -nokeys` has neither marks nor keys.
    if !archive.keys.is_empty() || bags.iter().any(|bag| bag.trusted) {
        bags.retain(|bag| bag.trusted || bag.local_key_id.is_some());
    }
    Ok(bags
        .iter()
        .map(|bag| bag.cert.as_der().to_vec().into())
        .collect())
}

fn pkcs12(
    bytes: &[u8],
    path: &Path,
    password: Option<&Secret>,
    password_config: &'static str,
) -> Result<Pkcs12Archive, StoreProblem> {
    if JKS_MAGICS.iter().any(|magic| bytes.starts_with(magic)) {
        return Err(StoreProblem::Jks(path.display().to_string()));
    }
    if bytes.first() != Some(&der::SEQUENCE) {
        return Err(StoreProblem::UnknownFormat);
    }
    if x509_parser::parse_x509_certificate(bytes).is_ok() {
        return Err(StoreProblem::DerCertificate);
    }
    Pkcs12Archive::from_pkcs12(bytes, password.map_or("", Secret::expose)).map_err(|error| {
        match error {
            Pkcs12Error::MacError(_) | Pkcs12Error::UnpadError | Pkcs12Error::Pkcs5Error(_) => {
                StoreProblem::Password(password_config)
            }
            other => StoreProblem::Pkcs12(other.to_string()),
        }
    })
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a named pipe would block.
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
