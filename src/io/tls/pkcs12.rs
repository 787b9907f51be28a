//! Reads PKCS12 files (RFC 7292), and finds the chain of each key as Java does.
//!
//! The `p12_keystore` crate does all decryption, but reads only DER and takes one password. Java also reads BER, which Bouncy Castle and NSS write,
//! and keys with their own password. Such a file is split into its safes (the containers of keys and certificates), and each is read separately.

use p12_keystore::error::Error;
use p12_keystore::{Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::UnixTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::x509::X509Name;

use super::der::{self, EXPLICIT_0, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE};
use super::error::StoreProblem;
use super::keys::Chain;
use super::trust::{self, check_dates};

/// A file with more safes is not split, because each safe may take seconds to decrypt. Files usually have two.
const SAFES_MAX: usize = 16;

const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const SHROUDED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";

pub(super) struct Passwords<'a> {
    /// The password of the whole file. As in Java, the file's MAC is verified only if this is set.
    pub store: Option<&'a str>,
    pub store_config: &'static str,
    pub key: Option<&'a str>,
    pub key_config: &'static str,
}

pub(super) fn read(file: &[u8], passwords: &Passwords<'_>) -> Result<Pkcs12Archive, StoreProblem> {
    let password = passwords.store.unwrap_or_default();
    let error = match Pkcs12Archive::from_pkcs12(file, password) {
        Ok(archive) => return Ok(archive),
        Err(error) => error,
    };
    let Some(parts) = Parts::of(file) else {
        return Err(problem(error, passwords.store_config));
    };
    let is_password_verified = passwords.store.is_some() && !parts.mac.is_empty();
    if is_password_verified {
        // Verify only the MAC, by giving `p12_keystore` a content type that it does not support. It checks the MAC first, so
        // `UnsupportedContentType` means that the password is correct.
        let only_mac = file_of(SIGNED_DATA, &parts.content, &parts.mac);
        match Pkcs12Archive::from_pkcs12(&only_mac, password).err() {
            Some(Error::UnsupportedContentType) => {}
            other => return Err(problem(other.unwrap_or(error), passwords.store_config)),
        }
    }
    let config = if is_password_verified {
        passwords.key_config
    } else {
        passwords.store_config
    };
    let mut archive = Pkcs12Archive::default();
    for safe in &parts.safes {
        let part = read_safe(safe, password).or_else(|error| match passwords.key {
            Some(password) => read_safe(safe, password),
            None => Err(error),
        });
        let part = part.map_err(|error| problem(error, config))?;
        archive.keys.extend(part.keys);
        archive.certs.extend(part.certs);
    }
    Ok(archive)
}

/// Decrypts an EncryptedPrivateKeyInfo, by wrapping it in a minimal PKCS12 file and reading that file.
pub(super) fn decrypt_key(encrypted_key: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let bags = der::encode(SEQUENCE, &typed(SHROUDED_KEY_BAG, encrypted_key));
    let archive = read_safe(&typed(DATA, &der::encode(OCTET_STRING, &bags)), password)?;
    let bag = archive.keys.first().ok_or(Error::InvalidPrivateKey)?;
    Ok(bag.key.as_der().to_vec())
}

/// The certificate of `key`, whose SubjectPublicKeyInfo is `public_key`, and then its issuers in order.
pub(super) fn chain(
    archive: &Pkcs12Archive,
    key: &PrivateKeyBag,
    public_key: &[u8],
) -> Option<Chain> {
    let parsed = archive
        .certs
        .iter()
        .filter_map(|bag| Some((bag, trust::parse(bag.cert.as_der()).ok()?)));
    let all: Vec<_> = parsed.collect();
    let now = UnixTime::now();
    let id = key.local_key_id.as_ref().map(|id| &id.0);
    let mut link = all
        .iter()
        .filter(|(_, own)| own.public_key().raw == public_key)
        .min_by_key(|(bag, own)| {
            (
                bag.local_key_id.as_ref() != id,
                check_dates(own, now).is_err(),
            )
        });
    let mut chain = Vec::new();
    while let Some((bag, last)) = link {
        chain.push(bag.cert.as_der());
        if may_have_issued(last, last) {
            break;
        }
        // Find the issuer, and prefer one that has not expired. Java takes the first match, even an expired one whose renewal is in the file.
        link = all
            .iter()
            .filter(|(bag, next)| {
                may_have_issued(next, last) && !chain.contains(&bag.cert.as_der())
            })
            .min_by_key(|(_, next)| {
                let is_only_a_name_match = issuer_key_id(last).is_some() && key_id(next).is_none();
                (is_only_a_name_match, check_dates(next, now).is_err())
            });
    }
    (!chain.is_empty()).then(|| chain.iter().map(|link| link.to_vec().into()).collect())
}

/// Whether `issuer` may have issued `certificate`: the names match, and so do the key identifiers if both certificates have one.
fn may_have_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let text = |name: &X509Name<'_>| name.to_string().to_lowercase();
    let ids = key_id(issuer).zip(issuer_key_id(certificate));
    ids.is_none_or(|(own, wanted)| own == wanted)
        && text(issuer.subject()) == text(certificate.issuer())
}

fn key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate
        .iter_extensions()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        })
}

fn issuer_key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate
        .iter_extensions()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(authority) => {
                Some(authority.key_identifier.as_ref()?.0)
            }
            _ => None,
        })
}

struct Parts {
    /// The bytes that the MAC covers.
    content: Vec<u8>,
    /// The file's MAC data, in DER. Empty if the file has none.
    mac: Vec<u8>,
    /// The safes (containers of keys and certificates) in `content`, each in DER.
    safes: Vec<Vec<u8>>,
}

impl Parts {
    fn of(file: &[u8]) -> Option<Self> {
        let fields = der::from_ber(der::content(file, SEQUENCE)?)?;
        let (info, mac) = match der::values(&fields)?[..] {
            [(INTEGER, [3]), (SEQUENCE, info)] => (info, Vec::new()),
            [(INTEGER, [3]), (SEQUENCE, info), (SEQUENCE, mac)] => {
                (info, der::encode(SEQUENCE, mac))
            }
            _ => return None,
        };
        let content = data_of(info)?.to_vec();
        let list = der::from_ber(der::content(&content, SEQUENCE)?)?;
        let mut safes = Vec::new();
        for (tag, safe) in der::values(&list)? {
            safes.push(match data_of(safe) {
                Some(bags) => typed(DATA, &der::encode(OCTET_STRING, &der::from_ber(bags)?)),
                None => der::encode(tag, safe),
            });
        }
        (safes.len() <= SAFES_MAX).then_some(Self {
            content,
            mac,
            safes,
        })
    }
}

/// The octets in the fields of a ContentInfo. `None` if they are encrypted.
fn data_of(fields: &[u8]) -> Option<&[u8]> {
    match der::values(fields)?[..] {
        [(OBJECT_IDENTIFIER, DATA), (EXPLICIT_0, value)] => der::content(value, OCTET_STRING),
        _ => None,
    }
}

fn read_safe(safe: &[u8], password: &str) -> Result<Pkcs12Archive, Error> {
    Pkcs12Archive::from_pkcs12(&file_of(DATA, &der::encode(SEQUENCE, safe), &[]), password)
}

fn file_of(content_type: &[u8], content: &[u8], mac: &[u8]) -> Vec<u8> {
    let info = typed(content_type, &der::encode(OCTET_STRING, content));
    der::encode(
        SEQUENCE,
        &[der::encode(INTEGER, &[3]), info, mac.to_vec()].concat(),
    )
}

fn typed(oid: &[u8], value: &[u8]) -> Vec<u8> {
    let fields = [
        der::encode(OBJECT_IDENTIFIER, oid),
        der::encode(EXPLICIT_0, value),
    ];
    der::encode(SEQUENCE, &fields.concat())
}

fn problem(error: Error, password_config: &'static str) -> StoreProblem {
    match error {
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => StoreProblem::Password(password_config),
        Error::UnsupportedEncryptionScheme => StoreProblem::Pkcs12(
            "its cipher or MAC is not supported; convert the file with: keytool -importkeystore -srckeystore OLD -destkeystore NEW \
             -deststoretype PKCS12"
                .into(),
        ),
        other => StoreProblem::Pkcs12(other.to_string()),
    }
}
