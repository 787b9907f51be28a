//! Reads certificates and private keys from PEM text.
//!
//! Line breaks are optional, because a properties file joins the lines of an inline config. The PEM parsers of rustls cannot be used, as they
//! require line breaks.
//! As in Kafka, the number of dashes, header lines and base64 padding do not matter, and a key's content decides its format.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use p12_keystore::error::Error as Pkcs12Error;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::der::{self, SEQUENCE};
use super::error::StoreProblem;
use super::pkcs12;
use corelog_base::model::Secret;

const BEGIN: &str = "--BEGIN ";

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    bytes
        .windows(BEGIN.len())
        .any(|window| window == BEGIN.as_bytes())
}

pub(super) fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, StoreProblem> {
    let blocks = blocks(bytes, "CERTIFICATE")?;
    if blocks.is_empty() {
        return Err(StoreProblem::NoCertificate);
    }
    // Keep only the first DER value: OpenSSL's TRUSTED CERTIFICATE blocks have trust settings after the certificate, which Java ignores too.
    let first_value = |block: Vec<u8>| {
        der::content(&block, SEQUENCE)
            .map(|fields| der::encode(SEQUENCE, fields))
            .unwrap_or(block)
    };
    Ok(blocks
        .into_iter()
        .map(|block| first_value(block).into())
        .collect())
}

pub(super) fn private_key(
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<PrivateKeyDer<'static>, StoreProblem> {
    let mut keys = blocks(bytes, "PRIVATE KEY")?;
    if keys.len() > 1 {
        return Err(StoreProblem::SeveralKeys(keys.len()));
    }
    let key = keys.pop().ok_or(StoreProblem::NoKey)?;
    // Detect an encrypted key by its first field: that is the algorithm (a SEQUENCE), whereas any other key starts with a version number.
    if der::content(&key, SEQUENCE).is_some_and(|fields| fields.first() == Some(&SEQUENCE)) {
        let key = decrypt(&key, password.map_or("", Secret::expose))?;
        return Ok(PrivateKeyDer::Pkcs8(key.into()));
    }
    PrivateKeyDer::try_from(key).map_err(|_| StoreProblem::KeyType)
}

/// Decodes the PEM blocks whose label ends in `suffix`. Text outside the blocks is ignored.
fn blocks(bytes: &[u8], suffix: &str) -> Result<Vec<Vec<u8>>, StoreProblem> {
    // Accept a literal backslash and `n` as a line break, which is common when the PEM text comes from an environment variable.
    let text = String::from_utf8_lossy(bytes)
        .replace("\\r", "\n")
        .replace("\\n", "\n");
    let mut blocks = Vec::new();
    for block in text.split(BEGIN).skip(1) {
        let (label, rest) = block.split_once('-').ok_or(StoreProblem::Pem)?;
        let (body, _) = rest.split_once("-END ").ok_or(StoreProblem::Pem)?;
        if !label.trim_end().ends_with(suffix) {
            continue;
        }
        if body.contains("DEK-Info:") {
            return Err(StoreProblem::LegacyEncryption);
        }
        let lines = body
            .trim_matches('-')
            .lines()
            .filter(|line| !line.contains(':'));
        let body: String = lines.flat_map(str::split_whitespace).collect();
        blocks.push(BASE64.decode(body).map_err(|_| StoreProblem::Pem)?);
    }
    Ok(blocks)
}

fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreProblem> {
    let info = EncryptedPrivateKeyInfoRef::try_from(encrypted).ok();
    if let Some(key) = info.and_then(|info| info.decrypt(password).ok()) {
        return Ok(key.as_bytes().to_vec());
    }
    // Keys for Java are often encrypted with PBE-SHA1-3DES, which only the PKCS12 crate implements.
    pkcs12::decrypt_key(encrypted, password).map_err(|error| match error {
        Pkcs12Error::UnsupportedEncryptionScheme => StoreProblem::ObsoleteCipher,
        _ => StoreProblem::Password("ssl.key.password"),
    })
}
