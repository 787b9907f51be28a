//! Escapes text for the terminal. Group ids, client ids and error messages come from the network, and may hold any character.

use std::fmt::Write;

/// Whether `letter` must be escaped for a terminal: a control character, a line separator, or a character that reorders bidirectional text.
pub(super) fn controls_terminal(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes every character that could control the terminal, including line feeds. Use it for a name or a message that must stay on one line.
pub(super) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        if controls_terminal(letter) {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    shown
}

/// Like [`printable`], but keeps line feeds. So names from the network must pass through [`printable`] before they are put into `text`.
pub(super) fn printable_lines(text: &str) -> String {
    text.split('\n')
        .map(printable)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Escapes a field of a record, which need not be UTF-8. Keeps line feeds and tabs, because values
/// are often text of several lines.
pub(super) fn printable_bytes(bytes: &[u8]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            if controls_terminal(letter) && !matches!(letter, '\n' | '\t') {
                shown.extend(letter.escape_default());
            } else {
                shown.push(letter);
            }
        }
        shown.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    shown
}

/// Escapes the characters in `json` that could control the terminal, as `\uXXXX`. JSON itself requires escapes only below U+0020. The value
/// stays the same, because the other such characters can occur only inside JSON strings.
pub(super) fn printable_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for letter in json.chars() {
        if letter != '\n' && controls_terminal(letter) {
            // Writing to a `String` cannot fail.
            let _ = write!(shown, "\\u{:04x}", u32::from(letter));
        } else {
            shown.push(letter);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "a\u{1b}[2J\r\n\u{7f}\u{9b}\u{202e}ü";

    #[test]
    fn control_characters_are_escaped_and_letters_are_kept() {
        assert_eq!(printable(NAME), r"a\u{1b}[2J\r\n\u{7f}\u{9b}\u{202e}ü");
        assert_eq!(printable_lines("a\r\nb\n"), "a\\r\nb\n");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let json = printable_json(&serde_json::to_string_pretty(&[NAME]).unwrap());
        assert_eq!(printable_lines(&json), json);
        assert_eq!(serde_json::from_str::<Vec<String>>(&json).unwrap(), [NAME]);
    }
}
