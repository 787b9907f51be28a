//! Parses Java's `.properties` format, which Kafka's `server.properties` uses:
//!
//! ```text
//! # a comment, ! another          key = value      key: value      key value
//! key = a value that goes on \
//!       in the next line          \t \n \r \f \uHHHH \\ \= \: \# and \! are escapes; other escaped characters stand for themselves
//! ```

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct PropertiesError {
    /// The physical line on which the entry begins, counted from 1.
    pub line: usize,
    pub reason: String,
}

/// One `name=value` of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct PropertiesEntry {
    /// The physical line on which the entry begins, counted from 1.
    pub line: usize,
    pub name: String,
    pub value: String,
}

/// Returns the entries in file order, or the first error. A repeated name is returned each time, and its last value should win.
pub fn parse_properties(text: &str) -> Result<Vec<(String, String)>, PropertiesError> {
    properties_entries(text)
        .map(|entry| entry.map(|entry| (entry.name, entry.value)))
        .collect()
}

/// Yields each entry, or its syntax error, in file order.
pub fn properties_entries(
    text: &str,
) -> impl Iterator<Item = Result<PropertiesEntry, PropertiesError>> {
    // A line ends in LF, CR LF or a lone CR.
    let mut lines = text.lines().flat_map(|line| line.split('\r')).enumerate();
    std::iter::from_fn(move || {
        loop {
            let (index, first) = lines.next()?;
            let mut logical = first.trim_start().to_owned();
            if matches!(logical.as_str(), "" | "\\") || logical.starts_with(['#', '!']) {
                continue;
            }
            while ends_in_continuation(&logical) {
                logical.pop();
                match lines.next() {
                    Some((_, next)) => logical.push_str(next.trim_start()),
                    None => break,
                }
            }
            return Some(parse_entry(index + 1, &logical));
        }
    })
}

fn parse_entry(line: usize, logical: &str) -> Result<PropertiesEntry, PropertiesError> {
    let (name, value) = split_entry(logical);
    let unescaped = |raw| unescape(raw).map_err(|reason| PropertiesError { line, reason });
    Ok(PropertiesEntry {
        line,
        name: unescaped(name)?,
        value: unescaped(value)?.trim().to_owned(),
    })
}

fn ends_in_continuation(line: &str) -> bool {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
    backslashes % 2 == 1
}

/// Splits a line into name and value. The name ends at the first unescaped `=`, `:` or white space. The separator is white space with at
/// most one `=` or `:` in it.
fn split_entry(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .char_indices()
        .find(|&(_, character)| {
            let ends = !escaped && (matches!(character, '=' | ':') || character.is_whitespace());
            escaped = !escaped && character == '\\';
            ends
        })
        .map_or(line.len(), |(position, _)| position);
    let (name, rest) = line.split_at(end);
    let rest = rest.trim_start();
    (
        name,
        rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start(),
    )
}

/// Resolves the backslash escapes in `raw`. `\uHHHH` is a UTF-16 code unit, so two of them may make one character.
fn unescape(raw: &str) -> Result<String, String> {
    let mut units: Vec<u16> = Vec::with_capacity(raw.len());
    let mut characters = raw.chars();
    while let Some(mut character) = characters.next() {
        if character == '\\' {
            character = match characters.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    units.push(code_unit(&characters.by_ref().take(4).collect::<String>())?);
                    continue;
                }
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| "a \\u escape is half of a surrogate pair".to_owned())
}

fn code_unit(digits: &str) -> Result<u16, String> {
    u16::from_str_radix(digits, 16)
        .ok()
        .filter(|_| digits.len() == 4 && !digits.starts_with('+'))
        .ok_or_else(|| format!("\\u{digits}: expected four hexadecimal digits after \\u"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Latin1, decode_text};

    fn parsed(text: &str) -> Vec<(String, String)> {
        parse_properties(text).unwrap()
    }

    fn entry(name: &str, value: &str) -> Vec<(String, String)> {
        vec![(name.into(), value.into())]
    }

    #[test]
    fn the_three_separators_are_equals_colon_and_white_space() {
        for text in [
            "a.b=c d",
            "a.b = c d",
            "a.b:c d",
            "a.b : c d",
            "a.b c d",
            "  a.b\t=\tc d  ",
            "a.b=c d\r\n",
        ] {
            assert_eq!(parsed(text), entry("a.b", "c d"), "{text:?}");
        }
        assert_eq!(parsed("a==b"), entry("a", "=b"));
        assert_eq!(parsed("a"), entry("a", ""));
        assert_eq!(
            parsed("listeners=PLAINTEXT://h:1"),
            entry("listeners", "PLAINTEXT://h:1")
        );
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        assert_eq!(parsed("# x=1\n\n  ! y=2\n \t\nz=3\n"), entry("z", "3"));
        assert_eq!(
            parsed("a=b # not a comment"),
            entry("a", "b # not a comment")
        );
    }

    #[test]
    fn a_trailing_backslash_continues_the_line() {
        assert_eq!(parsed("a=b,\\\n   c,\\\r\n\td"), entry("a", "b,c,d"));
        assert_eq!(
            parsed("a=b\\\\\nc=d").len(),
            2,
            "two backslashes are one escaped backslash"
        );
        assert_eq!(parsed("a=b\\"), entry("a", "b"));
        assert_eq!(
            parsed("a=b\\\n# still the value"),
            entry("a", "b# still the value")
        );
    }

    #[test]
    fn escapes_are_javas() {
        assert_eq!(parsed("a\\=b=c\\:\\u0041\\tz\\q"), entry("a=b", "c:A\tzq"));
        assert_eq!(parsed("a\\ b c"), entry("a b", "c"));
    }

    #[test]
    fn two_escapes_make_a_character_outside_the_basic_plane() {
        assert_eq!(parsed("a=\\ud83d\\ude00"), entry("a", "\u{1f600}"));
    }

    #[test]
    fn a_lone_carriage_return_ends_a_line() {
        assert_eq!(parsed("# comment\ra=b,\\\r c\r"), entry("a", "b,c"));
    }

    #[test]
    fn every_common_encoding_gives_the_same_entries() {
        let text = "\u{feff}a=caf\u{e9}\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 6] = [
            text.into(),
            b"a=caf\xe9\n".into(),
            b"# J\xfcrgen\na=caf\xc3\xa9\n".into(),
            b"\xef\xbb\xbf# J\xfcrgen\n\xef\xbb\xbfa=caf\xc3\xa9".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            let text = decode_text(&file, Latin1::Lines).unwrap();
            assert_eq!(parsed(&text), entry("a", "caf\u{e9}"), "{file:?}");
        }
    }

    #[test]
    fn a_bad_escape_names_its_line() {
        for bad in ["\\u12", "\\u00zz", "\\ud800", "\\u+041"] {
            let error = parse_properties(&format!("# one\na=b\nc={bad}")).unwrap_err();
            assert_eq!(error.line, 3, "{bad}");
        }
    }
}
