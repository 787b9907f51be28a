//! Decodes text in the encodings that editors and shells write.
//!
//! Only a byte order mark selects UTF-16. Any other text is UTF-8, or else Latin-1.

use std::borrow::Cow;
use std::io;

use encoding_rs::mem::decode_latin1;
use encoding_rs::{Encoding, UTF_8, UTF_16BE};

/// How much of a file is read as Latin-1 if the file is not valid UTF-8.
#[derive(Clone, Copy, Debug)]
pub enum Latin1 {
    /// Only the invalid lines. Java reads properties as Latin-1, but most editors write UTF-8, so a
    /// file can have both. Each line may also have its own byte order mark, as after `cat`.
    Lines,
    /// All of it, as from a spreadsheet. 0x80 is the euro sign, as in Windows-1252. The other
    /// control characters up to 0x9f become U+FFFD, because YAML rejects them.
    File,
}

/// Returns the text without its byte order mark. Only invalid UTF-16 is an error.
pub fn decode_text(bytes: &[u8], latin1: Latin1) -> io::Result<String> {
    let (utf16, rest) = split_byte_order_mark(bytes);
    match (utf16, latin1) {
        (Some(utf16), _) => utf16.decode(rest).ok_or_else(|| {
            io::Error::other("the file has a UTF-16 byte order mark but is not valid UTF-16")
        }),
        (None, Latin1::Lines) => Ok(rest
            .split_inclusive(|byte| matches!(byte, b'\n' | b'\r'))
            .map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line))
            .map(|line| str::from_utf8(line).map_or_else(|_| decode_latin1(line), Cow::from))
            .collect()),
        (None, Latin1::File) => Ok(match str::from_utf8(rest) {
            Ok(text) => text.to_owned(),
            Err(_) => decode_latin1(rest)
                .replace('\u{80}', "€")
                .replace(|letter| matches!(letter, '\u{81}'..='\u{9f}'), "\u{fffd}"),
        }),
    }
}

/// Returns the UTF-16 that a byte order mark selects, if any, and the bytes after the mark.
pub fn split_byte_order_mark(bytes: &[u8]) -> (Option<Utf16>, &[u8]) {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let utf16 = (encoding != UTF_8).then_some(Utf16(encoding));
    (utf16, &bytes[mark_bytes..])
}

/// UTF-16 in one byte order.
#[derive(Clone, Copy, Debug)]
pub struct Utf16(&'static Encoding);

impl Utf16 {
    /// `None` if the bytes are not valid UTF-16.
    pub fn decode(self, bytes: &[u8]) -> Option<String> {
        let text = self
            .0
            .decode_without_bom_handling_and_without_replacement(bytes);
        text.map(Cow::into_owned)
    }

    pub fn line_feed(self) -> [u8; 2] {
        if self.0 == UTF_16BE {
            *b"\0\n"
        } else {
            *b"\n\0"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "\u{feff}name: Köln";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 5] = [
            "name: Köln".into(),
            text.into(),
            b"name: K\xf6ln".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            for latin1 in [Latin1::Lines, Latin1::File] {
                assert_eq!(
                    decode_text(&file, latin1).unwrap(),
                    "name: Köln",
                    "{file:?}"
                );
            }
        }
    }

    #[test]
    fn properties_keep_javas_latin1_and_a_spreadsheet_keeps_its_euro_sign() {
        let decoded = |latin1| decode_text(b"\xc3\xa9\n\x80\x96", latin1).unwrap();
        assert_eq!(decoded(Latin1::Lines), "é\n\u{80}\u{96}");
        assert_eq!(decoded(Latin1::File), "Ã©\n€\u{fffd}");
    }

    #[test]
    fn invalid_utf16_is_an_error_that_names_the_encoding() {
        for file in [&b"\xff\xfea\0b"[..], b"\xfe\xff\xd8\0"] {
            let error = decode_text(file, Latin1::Lines).unwrap_err();
            assert!(error.to_string().contains("not valid UTF-16"));
        }
    }
}
