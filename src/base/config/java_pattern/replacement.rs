//! The replacement text of a principal mapping rule: `$1`, `${name}`, and a backslash before a literal character.

use regex_lite::Captures;

use super::JavaPattern;

/// The most digits allowed after a `$`. Kafka parses all of them as one Java `int`, which more digits could overflow.
const REFERENCE_DIGITS_MAX: usize = 9;

pub struct Replacement(Vec<Piece>);

enum Piece {
    Literal(char),
    Group(usize),
}

impl Replacement {
    /// Parses a replacement text. Rejects every text for which Kafka would throw an exception once the rule matches.
    ///
    /// Kafka treats a reference to a capturing group that does not exist as literal text, by escaping its `$` with a backslash. That works only
    /// if the pattern has at least one group, and only for one such reference, which must not be escaped already.
    pub fn parse(text: &str, pattern: &JavaPattern) -> Result<Self, String> {
        let group_count = pattern.group_names.len();
        let mut keeps_missing_group = group_count > 0;
        let (mut pieces, mut characters) = (Vec::new(), text.chars());
        while let Some(mut character) = characters.next() {
            let is_escaped = character == '\\';
            if is_escaped {
                character = characters.next().ok_or("it ends in a backslash")?;
            }
            let rest = characters.as_str();
            let digits = &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()];
            // As in Java, take the longest prefix of the digits that is a valid group number. Any further digits are literal text.
            let numbered = (1..=digits.len()).rev().find_map(|length| {
                let group: usize = digits[..length].parse().ok()?;
                (group <= group_count).then_some((group, length))
            });
            if character != '$' || (is_escaped && group_count == 0) {
                pieces.push(Piece::Literal(character));
            } else if digits.len() > REFERENCE_DIGITS_MAX {
                return Err(format!("the number in ${digits} is too long"));
            } else if !digits.is_empty() && numbered.is_none() {
                if is_escaped || !std::mem::take(&mut keeps_missing_group) {
                    return Err(format!("the pattern has no group ${digits}"));
                }
                pieces.push(Piece::Literal('$'));
            } else if is_escaped {
                pieces.push(Piece::Literal('$'));
            } else {
                let (group, length) = numbered
                    .or_else(|| named_group(rest, pattern))
                    .ok_or(r"a $ names no group of the pattern; write \$ for a dollar sign")?;
                pieces.push(Piece::Group(group));
                characters = rest[length..].chars();
            }
        }
        Ok(Self(pieces))
    }

    pub(super) fn append_to(&self, result: &mut String, groups: &Captures<'_>) {
        for piece in &self.0 {
            match *piece {
                Piece::Literal(character) => result.push(character),
                Piece::Group(group) => result.extend(groups.get(group).map(|found| found.as_str())),
            }
        }
    }
}

/// The number of the group whose `{name}` starts `text`, and the length of that reference.
fn named_group(text: &str, pattern: &JavaPattern) -> Option<(usize, usize)> {
    let (name, _) = text.strip_prefix('{')?.split_once('}')?;
    let mut names = pattern.group_names.iter();
    let index = names.position(|own| own.as_deref() == Some(name))?;
    Some((index + 1, name.len() + 2))
}
