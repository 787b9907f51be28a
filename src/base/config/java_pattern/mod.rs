//! Regular expressions in Java's syntax, as Kafka's configs hold them.
//!
//! Java and `regex_lite` read much of the same text differently, so `regex_lite` never sees a user's text. It runs a translation that
//! spells out every character set. A construct without an exact translation is refused. `tests/formats/principal_rules.rs` compares
//! the results with Java's.

mod character_set;
mod replacement;
mod translation;

use regex_lite::Regex;

use character_set::LINE_TERMINATORS;
pub use replacement::Replacement;
use translation::Translation;

pub struct JavaPattern {
    anywhere: Regex,
    whole: Regex,
    /// One entry for each capturing group, from group 1 on.
    group_names: Vec<Option<String>>,
    has_dollar: bool,
}

/// An input for which Java's match result cannot be reproduced. Patterns are used in security checks, so callers must then deny access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedText {
    /// The input ends in a line terminator and the pattern has a `$`. Java's `$` also matches before a final line terminator, and ours does not.
    #[error("it ends in a line break, and the pattern has a $")]
    FinalLineBreak,
    /// An empty match precedes a character above U+FFFF. Java would continue the search between the two UTF-16 code units of that character.
    #[error("the pattern matches the empty text before a character above U+FFFF")]
    SplitCharacter,
}

impl JavaPattern {
    /// Compiles a pattern in Java's syntax. The error names the construct that is invalid or not supported.
    pub fn compile(pattern: &str) -> Result<Self, String> {
        let translation = Translation::of(pattern)?;
        let compile = |text: &str| Regex::new(text).map_err(|error| error.to_string());
        Ok(Self {
            anywhere: compile(&translation.text)?,
            whole: compile(&format!("^(?:{})$", translation.text))?,
            group_names: translation.group_names,
            has_dollar: translation.has_dollar,
        })
    }

    /// Java's `Matcher.matches`: whether the pattern matches the whole text.
    pub fn matches(&self, text: &str) -> Result<bool, UnsupportedText> {
        if self.has_dollar && text.ends_with(LINE_TERMINATORS) {
            return Err(UnsupportedText::FinalLineBreak);
        }
        Ok(self.whole.is_match(text))
    }

    /// Java's `String.replaceAll`, or `None` unless the pattern [matches](Self::matches) the whole text. The search is not anchored, so
    /// it may find shorter matches, and an empty one at the end.
    pub fn replace_if_matches(
        &self,
        text: &str,
        replacement: &Replacement,
    ) -> Result<Option<String>, UnsupportedText> {
        if !self.matches(text)? {
            return Ok(None);
        }
        let (mut result, mut copied_to, mut search_from) = (String::new(), 0, 0);
        // Search by hand, because the iterators of `regex_lite` skip an empty match that directly follows another match, and Java does not.
        while let Some(groups) = self.anywhere.captures_at(text, search_from) {
            let found = groups.get(0).expect("group 0 is the match").range();
            result.push_str(&text[copied_to..found.start]);
            replacement.append_to(&mut result, &groups);
            (copied_to, search_from) = (found.end, found.end);
            if found.is_empty() {
                match text[found.end..].chars().next() {
                    Some(next) if next.len_utf16() == 1 => search_from += next.len_utf8(),
                    Some(_) => return Err(UnsupportedText::SplitCharacter),
                    None => break,
                }
            }
        }
        Ok(Some(result + &text[copied_to..]))
    }
}
