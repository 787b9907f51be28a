//! Turns the bytes of a key, a value or a header into the text that a page shows. Only this file and `decoding.rs` interpret them.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde::de::IgnoredAny;

use super::kept::Field;

/// JSON that indentation would enlarge more than this many times stays as it is.
const INDENTED_GROWTH_MAX: usize = 8;

/// Valid UTF-8 is still shown as binary if more than one in this many bytes is a control character, as in a big-endian integer.
const BYTES_PER_CONTROL_MIN: usize = 8;

const HEX_ROW_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    Json,
    Text,
    Binary,
}

#[derive(Debug, Serialize)]
pub struct Displayed {
    pub format: Format,
    /// The text to show. It has no control characters except line feeds and tabs, and none that are invisible or change the direction of text.
    pub text: String,
    /// The raw bytes of the key, value or header, in base64. If `truncated` is set, these are only its first bytes.
    pub base64: String,
    pub size_bytes: usize,
    pub truncated: bool,
    /// Set only if the key or value carries a Schema Registry id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<SchemaUse>,
}

#[derive(Debug, Serialize)]
pub struct SchemaUse {
    /// The schema's numeric id or its GUID.
    pub id: String,
    #[serde(rename = "type")]
    pub format: Option<corelog_schema::Format>,
    /// Whether `Displayed::text` is only the start of the decoded JSON.
    pub truncated: bool,
    /// Why decoding failed. `Displayed::text` then shows the raw bytes.
    pub error: Option<String>,
}

pub fn display(field: &Field) -> Displayed {
    let truncated = field.bytes.len() < field.size_bytes;
    let decoded = field
        .decoding
        .as_ref()
        .and_then(|decoding| decoding.result.as_ref().ok());
    let (format, text) = match (decoded, as_text(&field.bytes, truncated)) {
        (Some((_, decoded)), _) => {
            let indented = indented_json(&decoded.json, decoded.is_truncated);
            (
                Format::Json,
                escaped(indented.as_ref().unwrap_or(&decoded.json)),
            )
        }
        (None, None) => (Format::Binary, hex_dump(&field.bytes)),
        (None, Some(text)) => match indented_json(text, truncated) {
            Some(json) => (Format::Json, escaped(&json)),
            None => (Format::Text, escaped(text)),
        },
    };
    Displayed {
        format,
        text,
        base64: STANDARD.encode(&field.bytes),
        size_bytes: field.size_bytes,
        truncated,
        schema: field.decoding.as_ref().map(|decoding| SchemaUse {
            id: decoding.schema.to_string(),
            format: decoded.map(|(format, _)| *format),
            truncated: decoded.is_some_and(|(_, decoded)| decoded.is_truncated),
            error: decoding.result.as_ref().err().map(|reason| escaped(reason)),
        }),
    }
}

/// The text of a schema, indented if it is JSON.
pub fn display_schema(text: &str) -> String {
    escaped(indented_json(text, false).as_deref().unwrap_or(text))
}

fn as_text(bytes: &[u8], truncated: bool) -> Option<&str> {
    let text = match str::from_utf8(bytes) {
        Err(error) if truncated && error.error_len().is_none() => {
            str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        decoded => decoded.ok()?,
    };
    let is_control = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r".contains(byte);
    (text.bytes().filter(is_control).count() * BYTES_PER_CONTROL_MIN <= text.len()).then_some(text)
}

/// Indents a JSON object or array, or returns `None` for other text. Only the white space between tokens changes, so numbers, escapes and
/// duplicate keys stay as written, as does the key order. Nothing here recurses, so deep nesting cannot overflow the stack.
fn indented_json(text: &str, truncated: bool) -> Option<String> {
    if !text.trim_ascii_start().starts_with(['{', '[']) {
        return None;
    }
    if serde_json::from_str::<IgnoredAny>(text).is_err_and(|error| !(truncated && error.is_eof())) {
        return None;
    }
    let new_line = |json: &mut String, depth: usize| {
        json.push('\n');
        json.extend(std::iter::repeat_n("  ", depth));
    };
    let (mut json, mut depth) = (String::new(), 0_usize);
    let (mut is_in_string, mut is_escaped, mut previous) = (false, false, ' ');
    for character in text.chars() {
        if is_in_string {
            json.push(character);
            is_in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
            continue;
        }
        if character.is_ascii_whitespace() {
            continue;
        }
        let (has_opened, closes) = (
            matches!(previous, '{' | '['),
            matches!(character, '}' | ']'),
        );
        depth = (depth + usize::from(has_opened)).saturating_sub(usize::from(closes));
        if has_opened != closes || previous == ',' {
            new_line(&mut json, depth);
        } else if previous == ':' {
            json.push(' ');
        }
        json.push(character);
        (is_in_string, previous) = (character == '"', character);
        if json.len() > INDENTED_GROWTH_MAX * text.len() {
            return None;
        }
    }
    Some(json)
}

/// Escapes control, invisible and text-direction characters. It uses JSON's `\uXXXX` form, so that a JSON string keeps its meaning.
fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if !needs_escape(character) {
            shown.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            let _infallible = write!(shown, "\\u{unit:04x}");
        }
    }
    shown
}

/// Whether a character is a control, invisible or text-direction character. U+200C and U+200D are exempt: emoji and several scripts need them.
fn needs_escape(character: char) -> bool {
    let is_directional = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{206f}'
    );
    let is_invisible = matches!(
        character,
        '\u{ad}' | '\u{180e}' | '\u{200b}' | '\u{2028}' | '\u{2029}' | '\u{2060}'..='\u{2064}' | '\u{feff}'
            | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}'
    );
    is_directional || is_invisible || (character.is_control() && !matches!(character, '\n' | '\t'))
}

/// Formats a hex dump. Each row has its byte offset, its bytes in hexadecimal, and those of them that are printable ASCII.
fn hex_dump(bytes: &[u8]) -> String {
    let width = 3 * bytes.len().min(HEX_ROW_BYTES);
    let rows = bytes.chunks(HEX_ROW_BYTES).enumerate().map(|(index, row)| {
        let (mut hex, mut ascii) = (String::new(), String::new());
        for byte in row {
            let _infallible = write!(hex, "{byte:02x} ");
            let is_printable = matches!(byte, b' '..=b'~');
            ascii.push(if is_printable { char::from(*byte) } else { '.' });
        }
        format!("{:05x}  {hex:width$} |{ascii}|", index * HEX_ROW_BYTES)
    });
    rows.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: impl AsRef<[u8]>, mut room_bytes: usize) -> (Format, String) {
        let displayed = display(&Field::take(bytes.as_ref(), &mut room_bytes));
        (displayed.format, displayed.text)
    }

    #[test]
    fn json_keeps_its_numbers_its_escapes_and_the_order_of_its_keys() {
        let json = r#" {"z":123456789012345678901234567890, "a":[1.10,1e999,{ },[]],"z":"\\\"{,: \u00e9\\"}"#;
        let expected = r#"{
  "z": 123456789012345678901234567890,
  "a": [
    1.10,
    1e999,
    {},
    []
  ],
  "z": "\\\"{,: \u00e9\\"
}"#;
        assert_eq!(shown(json, 999), (Format::Json, expected.to_owned()));
    }

    #[test]
    fn malformed_or_deeply_nested_json_stays_as_it_is() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        for text in ["{a: 1}", "[1] [2]", "[1, 2", "12", "", &deep] {
            assert!(shown(text, usize::MAX) == (Format::Text, text.to_owned()));
        }
    }

    #[test]
    fn truncation_inside_a_character_does_not_change_the_format() {
        assert_eq!(shown("aé", 2), (Format::Text, "a".to_owned()));
        assert_eq!(shown("[\"aé\"]", 4), (Format::Json, "[\n  \"a".to_owned()));
    }

    #[test]
    fn control_directional_and_invisible_characters_become_escapes() {
        let (_, text) = shown("a\u{202e}b\u{1b}[2J\r\n\t\u{9b}\u{e0041}ü", 99);
        assert_eq!(text, "a\\u202eb\\u001b[2J\\u000d\n\t\\u009b\\udb40\\udc41ü");
    }

    #[test]
    fn integers_and_invalid_utf8_become_a_hex_dump() {
        let dump = |text: &str| (Format::Binary, text.to_owned());
        assert_eq!(shown([0, 0, 0, 65], 99), dump("00000  00 00 00 41  |...A|"));
        assert_eq!(shown(b"caf\xe9", 99), dump("00000  63 61 66 e9  |caf.|"));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_give_safe_text_and_their_exact_base64(bytes: Vec<u8>, text: String, room_bytes in 0..200_usize) {
            for bytes in [bytes, format!("[{text:?}]").into_bytes(), text.into_bytes()] {
                let displayed = display(&Field::take(&bytes, &mut { room_bytes }));
                assert!(!displayed.text.contains(needs_escape));
                assert_eq!(STANDARD.decode(displayed.base64).unwrap(), bytes[..bytes.len().min(room_bytes)]);
            }
        }
    }
}
