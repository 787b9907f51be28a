//! Reads certificates and private keys from PEM text.
//!
//! Line breaks are optional, because a properties file joins the lines of an inline config. The parsers of rustls require them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as Pkcs12Error;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::der::{self, EXPLICIT_0, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE};
use super::error::StoreProblem;
use corelog_base::model::Secret;

const BEGIN: &str = "-----BEGIN ";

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
    Ok(blocks.into_iter().map(|(_, der)| der.into()).collect())
}

pub(super) fn private_key(
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<PrivateKeyDer<'static>, StoreProblem> {
    let mut keys = blocks(bytes, "PRIVATE KEY")?;
    if keys.len() > 1 {
        return Err(StoreProblem::SeveralKeys(keys.len()));
    }
    let (kind, der) = keys.pop().ok_or(StoreProblem::NoKey)?;
    match kind.as_str() {
        "" => Ok(PrivateKeyDer::Pkcs8(der.into())),
        "RSA" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED" => decrypt(&der, password.map_or("", Secret::expose))
            .map(|der| PrivateKeyDer::Pkcs8(der.into())),
        _ => Err(StoreProblem::KeyType),
    }
}

/// The blocks whose label ends in `suffix`, each with the rest of its label. Text outside the blocks is ignored.
fn blocks(bytes: &[u8], suffix: &str) -> Result<Vec<(String, Vec<u8>)>, StoreProblem> {
    let text = String::from_utf8_lossy(bytes);
    let mut blocks = Vec::new();
    for block in text.split(BEGIN).skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(StoreProblem::Pem)?;
        let (body, _) = rest.split_once("-----END ").ok_or(StoreProblem::Pem)?;
        let Some(kind) = label.strip_suffix(suffix) else {
            continue;
        };
        if body.contains("Proc-Type:") {
            return Err(StoreProblem::LegacyEncryption);
        }
        // An environment variable often has the two characters \n for a line break.
        let body: String = body.replace("\\n", "").split_whitespace().collect();
        let der = STANDARD.decode(body).map_err(|_| StoreProblem::Pem)?;
        blocks.push((kind.trim().to_owned(), der));
    }
    Ok(blocks)
}

fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreProblem> {
    let info = EncryptedPrivateKeyInfoRef::try_from(encrypted).ok();
    if let Some(key) = info.and_then(|info| info.decrypt(password).ok()) {
        return Ok(key.as_bytes().to_vec());
    }
    // Keys for Java are often encrypted with PBE-SHA1-3DES, which only the PKCS12 crate implements.
    let archive = Pkcs12Archive::from_pkcs12(&as_pkcs12(encrypted), password);
    match archive.as_ref().map(|archive| archive.keys.first()) {
        Ok(Some(bag)) => Ok(bag.key.as_der().to_vec()),
        Err(Pkcs12Error::UnsupportedEncryptionScheme) => Err(StoreProblem::ObsoleteCipher),
        Ok(None) | Err(_) => Err(StoreProblem::Password("ssl.key.password")),
    }
}

/// A PKCS12 file (RFC 7292) without a MAC, whose only bag is this encrypted key.
fn as_pkcs12(encrypted_key: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let typed = |oid: &[u8], value: &[u8]| {
        let fields = [
            der::encode(OBJECT_IDENTIFIER, oid),
            der::encode(EXPLICIT_0, value),
        ];
        der::encode(SEQUENCE, &fields.concat())
    };
    let list_of = |item: Vec<u8>| {
        typed(
            DATA,
            &der::encode(OCTET_STRING, &der::encode(SEQUENCE, &item)),
        )
    };
    let safes = list_of(list_of(typed(SHROUDED_KEY_BAG, encrypted_key)));
    der::encode(SEQUENCE, &[der::encode(INTEGER, &[3]), safes].concat())
}
