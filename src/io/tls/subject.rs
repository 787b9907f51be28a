//! Reads a certificate's subject in the form that Java gives Kafka: RFC 2253, last attribute first, without spaces.

use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::der;
use super::failure::{FailureCause, TlsFailure};
use super::usage::{self, Role};

/// The subject attributes that are written by name. Any other, including emailAddress, is written as its OID and the hex of its DER value.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    pub subject: String,
    /// When the certificate expires, in seconds since the Unix epoch.
    pub expires_at_s: i64,
    /// Whether the certificate has a subject alternative name, and its extended key usage allows server authentication.
    pub can_serve: bool,
}

impl CertificateFacts {
    pub fn of(certificate: &[u8]) -> Result<Self, TlsFailure> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(|_| {
            TlsFailure::new(
                FailureCause::BadCertificate,
                "the certificate is not valid X.509",
            )
        })?;
        Ok(Self {
            subject: rfc_2253(certificate.subject()),
            expires_at_s: certificate.validity().not_after.timestamp(),
            can_serve: matches!(certificate.subject_alternative_name(), Ok(Some(_)))
                && usage::check_purpose(&certificate, Role::Server).is_ok(),
        })
    }
}

fn rfc_2253(name: &X509Name<'_>) -> String {
    let parts = name
        .iter()
        .map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"));
    let mut parts: Vec<String> = parts.collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let keyword = KEYWORDS
        .iter()
        .find(|(known, _)| *known == oid)
        .map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(text(value)) {
        return format!("{keyword}={}", escaped(&text));
    }
    let encoded = der::encode(value.tag().0 as u8, value.data);
    let hex: Vec<String> = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}=#{}", keyword.unwrap_or(&oid), hex.concat())
}

fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = value.data.as_chunks::<2>() else {
                return None;
            };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                .collect::<Result<_, _>>()
                .ok()
        }
        _ => None,
    }
}

/// Escapes an attribute value of a subject, so that a comma inside the value cannot be read as the start of another attribute.
fn escaped(text: &str) -> String {
    let is_blank = |character| character == ' ' || character == '\r';
    let inner =
        text.len() - text.trim_start_matches(is_blank).len()..text.trim_end_matches(is_blank).len();
    let mut escaped = String::new();
    for (index, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&index) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
