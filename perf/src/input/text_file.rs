//! Reads a text file in the encodings that editors and shells write.

use std::path::Path;
use std::{fs, io};

/// Reads a text file and strips its byte order mark. UTF-16 is detected only by that mark. Any other file that is not UTF-8 is read as Latin-1.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&fs::read(path)?)
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Ok(match std::str::from_utf8(rest) {
            Ok(text) => text.to_owned(),
            Err(_) => rest.iter().copied().map(latin1).collect(),
        }),
    }
}

/// Decodes a Latin-1 byte, except that 0x80 becomes the euro sign, as in Windows-1252, and 0x81 to 0x9f become U+FFFD. In Latin-1 those bytes
/// are control characters, which YAML would reject.
fn latin1(byte: u8) -> char {
    match byte {
        0x80 => '€',
        0x81..=0x9f => char::REPLACEMENT_CHARACTER,
        _ => char::from(byte),
    }
}

fn utf16(bytes: &[u8], unit_of: fn([u8; 2]) -> u16) -> io::Result<String> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(unit_of).collect();
    String::from_utf16(&units)
        .ok()
        .filter(|_| rest.is_empty())
        .ok_or_else(|| {
            io::Error::other("the file has a UTF-16 byte order mark but is not valid UTF-16")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let utf16 = |bytes_of: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}name: Köln"
                .encode_utf16()
                .flat_map(bytes_of)
                .collect()
        };
        for bytes in [
            "name: Köln".into(),
            "\u{feff}name: Köln".into(),
            b"name: K\xf6ln".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), "name: Köln", "{bytes:?}");
        }
    }

    #[test]
    fn truncated_utf16_is_an_error() {
        assert!(decode(b"\xff\xfea\0b").is_err());
    }
}
