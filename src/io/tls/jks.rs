//! Reads Java's JKS format. Integers are big-endian, and text has a 16-bit length.
//!
//! ```text
//! file:        magic u32 | version u32 (1 or 2) | count u32 | entries | SHA-1(password, "Mighty Aphrodite", all before)
//! key entry:   1 u32 | alias | date u64 | length u32 | EncryptedPrivateKeyInfo | count u32 | certificates
//! trust entry: 2 u32 | alias | date u64 | certificate
//! certificate: type (only in version 2) | length u32 | DER
//! ```
//!
//! The `jks` crate is not used: it allocates whatever a damaged length asks for, which would crash a running broker, and it handles only ASCII
//! passwords.

use std::io;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use bytes::Buf;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::der::{self, OCTET_STRING, SEQUENCE};
use super::error::StoreProblem;
use super::keys::Chain;

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

const KEY_ENTRY: u32 = 1;
const TRUST_ENTRY: u32 = 2;

pub(super) struct Entry<'a> {
    /// The encrypted private key. `None` in a trusted certificate entry.
    pub encrypted_key: Option<&'a [u8]>,
    pub chain: Chain,
}

/// Parses all entries of a JKS file. As in Java, the file's checksum is verified only if a password is given.
pub(super) fn entries<'a>(
    file: &'a [u8],
    password: Option<&str>,
    password_config: &'static str,
) -> Result<Vec<Entry<'a>>, StoreProblem> {
    let mut rest = file;
    let entries = read_entries(&mut rest).ok_or_else(damaged)?;
    let checksum = rest.get(..SHA1_OUTPUT_LEN).ok_or_else(damaged)?;
    let content = &file[..file.len() - rest.len()];
    if password.is_some_and(|password| hash(password, &[b"Mighty Aphrodite", content]) != checksum)
    {
        return Err(StoreProblem::Password(password_config));
    }
    Ok(entries)
}

/// Decrypts a private key. The encrypted data has three parts: a salt, the key XORed with a chain of hashes that starts from the salt, and a
/// hash of the key.
pub(super) fn decrypt(
    encrypted_key: &[u8],
    password: &str,
) -> Result<PrivateKeyDer<'static>, StoreProblem> {
    let fields = der::content(encrypted_key, SEQUENCE).and_then(der::values);
    let Some(&[(SEQUENCE, _), (OCTET_STRING, data)]) = fields.as_deref() else {
        return Err(damaged());
    };
    let (salt, data) = data
        .split_first_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or_else(damaged)?;
    let (key, checksum) = data
        .split_last_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or_else(damaged)?;
    let (mut key, mut mask) = (key.to_vec(), salt.to_vec());
    for block in key.chunks_mut(SHA1_OUTPUT_LEN) {
        mask = hash(password, &[&mask]);
        block
            .iter_mut()
            .zip(&mask)
            .for_each(|(byte, mask)| *byte ^= mask);
    }
    if hash(password, &[&key]) != checksum {
        return Err(StoreProblem::Password("ssl.key.password"));
    }
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn read_entries<'a>(rest: &mut &'a [u8]) -> Option<Vec<Entry<'a>>> {
    rest.split_off(..MAGIC.len())?;
    let version = rest
        .try_get_u32()
        .ok()
        .filter(|version| matches!(version, 1 | 2))?;
    let mut entries = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let kind = rest.try_get_u32().ok()?;
        let _alias = read_text(rest)?;
        let _date = rest.try_get_u64().ok()?;
        let (encrypted_key, certificate_count) = match kind {
            KEY_ENTRY => (Some(read_bytes(rest)?), rest.try_get_u32().ok()?),
            TRUST_ENTRY => (None, 1),
            _ => return None,
        };
        let mut chain = Vec::new();
        for _ in 0..certificate_count {
            if version == 2 {
                let _type = read_text(rest)?;
            }
            chain.push(CertificateDer::from(read_bytes(rest)?.to_vec()));
        }
        entries.push(Entry {
            encrypted_key,
            chain,
        });
    }
    Some(entries)
}

fn read_text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = rest.try_get_u16().ok()?;
    rest.split_off(..usize::from(length))
}

fn read_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = rest.try_get_u32().ok()?;
    rest.split_off(..length as usize)
}

fn hash(password: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend(parts.concat());
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}

fn damaged() -> StoreProblem {
    io::Error::other("the JKS file is cut short or damaged").into()
}
