//! The sets of characters that the character classes of Java's regular expressions match.

use std::fmt;

pub(super) const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Inclusive ranges in any order. They may overlap.
#[derive(Default)]
pub(super) struct CharacterSet(Vec<(char, char)>);

impl CharacterSet {
    pub fn range(first: char, last: char) -> Self {
        Self(vec![(first, last)])
    }

    pub fn of(characters: &[char]) -> Self {
        Self(characters.iter().map(|&only| (only, only)).collect())
    }

    /// A predefined class such as `d`, or a POSIX class such as `Alpha`. In Java all but `h` have only ASCII characters.
    pub fn named(name: &str) -> Option<Self> {
        let is_member: fn(&char) -> bool = match name {
            "d" | "Digit" => char::is_ascii_digit,
            "s" | "Space" => |character| matches!(character, ' ' | '\t'..='\r'),
            "w" => |character| character.is_ascii_alphanumeric() || *character == '_',
            "h" => {
                let mut set = Self::range('\u{2000}', '\u{200a}');
                set.add(Self::of(&[' ', '\t', '\u{a0}', '\u{1680}', '\u{180e}']));
                set.add(Self::of(&['\u{202f}', '\u{205f}', '\u{3000}']));
                return Some(set);
            }
            "ASCII" => char::is_ascii,
            "Alnum" => char::is_ascii_alphanumeric,
            "Alpha" => char::is_ascii_alphabetic,
            "Blank" => |character| matches!(character, ' ' | '\t'),
            "Cntrl" => char::is_ascii_control,
            "Graph" => char::is_ascii_graphic,
            "Lower" => char::is_ascii_lowercase,
            "Print" => |character| matches!(character, ' '..='~'),
            "Punct" => char::is_ascii_punctuation,
            "Upper" => char::is_ascii_uppercase,
            "XDigit" => char::is_ascii_hexdigit,
            _ => return None,
        };
        Some(Self::of(&Vec::from_iter(('\0'..='\x7f').filter(is_member))))
    }

    pub fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Adds the other case of each ASCII letter in the set. Java's `(?i)` flag affects only ASCII letters.
    pub fn in_both_cases(mut self) -> Self {
        for lower in 'a'..='z' {
            let cases = [lower, lower.to_ascii_uppercase()];
            if cases.iter().any(|&case| self.contains(case)) {
                self.add(Self::of(&cases));
            }
        }
        self
    }

    fn contains(&self, character: char) -> bool {
        (self.0.iter()).any(|&(first, last)| (first..=last).contains(&character))
    }

    pub fn complement(&self) -> Self {
        let mut ranges = self.0.clone();
        ranges.sort_unstable();
        let (mut gaps, mut uncovered) = (Vec::new(), Some('\0'));
        for (first, last) in ranges {
            let Some(start) = uncovered else { break };
            gaps.extend((start..first).next_back().map(|end| (start, end)));
            if last >= start {
                uncovered = (last..=char::MAX).nth(1);
            }
        }
        gaps.extend(uncovered.map(|start| (start, char::MAX)));
        Self(gaps)
    }
}

/// Formats the set as a character class in the syntax of the `regex_lite` crate.
impl fmt::Display for CharacterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str(r"[^\x{0}-\x{10ffff}]");
        }
        f.write_str("[")?;
        for &(first, last) in &self.0 {
            write!(f, r"\x{{{:x}}}-\x{{{:x}}}", first as u32, last as u32)?;
        }
        f.write_str("]")
    }
}
