//! Encodes and splits DER values, and converts the BER of PKCS12 files to DER.

use x509_parser::asn1_rs::{Any, FromBer};

/// The maximum nesting depth of ASN.1 values. Deeper input is refused. A PKCS12 file has about 10 levels.
const DEPTH_MAX: usize = 32;

const CONSTRUCTED: u8 = 0x20;
const IMPLICIT_0: u8 = 0x80;

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const EXPLICIT_0: u8 = 0xa0;

pub(super) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag];
    if content.len() < 0x80 {
        bytes.push(content.len() as u8);
    } else {
        let length = content.len().to_be_bytes();
        let length = &length[content.len().leading_zeros() as usize / 8..];
        bytes.push(0x80 | length.len() as u8);
        bytes.extend(length);
    }
    bytes.extend(content);
    bytes
}

/// The tag and the content of each value in `bytes`.
pub(super) fn values(mut bytes: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let mut values = Vec::new();
    while let Some(&tag) = bytes.first() {
        let (rest, value) = Any::from_ber(bytes).ok()?;
        values.push((tag, value.data));
        bytes = rest;
    }
    Some(values)
}

/// The content of the first value, if that has `tag`. Later bytes are ignored.
pub(super) fn content(bytes: &[u8], tag: u8) -> Option<&[u8]> {
    let (_, value) = Any::from_ber(bytes).ok()?;
    (bytes[0] == tag).then_some(value.data)
}

/// Converts BER to DER: gives every value a definite length, and joins the pieces of constructed octet strings.
pub(super) fn from_ber(bytes: &[u8]) -> Option<Vec<u8>> {
    convert(bytes, DEPTH_MAX)
}

fn convert(bytes: &[u8], depth_left: usize) -> Option<Vec<u8>> {
    let fields = values(bytes)?;
    let mut converted = Vec::new();
    for &(tag, content) in &fields {
        if tag & CONSTRUCTED == 0 {
            converted.extend(encode(tag, content));
            continue;
        }
        let content = convert(content, depth_left.checked_sub(1)?)?;
        // The last field of an EncryptedContentInfo is an octet string with an implicit tag.
        let is_encrypted_content = tag == IMPLICIT_0 | CONSTRUCTED
            && matches!(fields[..], [(OBJECT_IDENTIFIER, _), (SEQUENCE, _), _]);
        if tag == OCTET_STRING | CONSTRUCTED || is_encrypted_content {
            let pieces: Vec<_> = values(&content)?
                .into_iter()
                .map(|(_, piece)| piece)
                .collect();
            converted.extend(encode(tag & !CONSTRUCTED, &pieces.concat()));
        } else {
            converted.extend(encode(tag, &content));
        }
    }
    Some(converted)
}
