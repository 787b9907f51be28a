//! The regular expression with which a consumer subscribes to topics (KIP-848).

use regex::bytes::{Regex, RegexBuilder};

use super::answer::GroupError;

/// The length limit of a subscription regex. A longer pattern gets INVALID_REGULAR_EXPRESSION.
const REGEX_BYTES_MAX: usize = 4_096;

/// The size limit of a compiled regex and of its DFA cache, which also bounds the matching time. A larger regex gets INVALID_REGULAR_EXPRESSION.
const COMPILED_REGEX_BYTES_MAX: usize = 512 * 1024;

/// A compiled subscription regex. Compiling and matching can take milliseconds, so do neither on a shard's thread.
#[derive(Clone, Debug)]
pub struct TopicRegex(Regex);

impl TopicRegex {
    /// `pattern` has RE2's syntax.
    pub fn compile(pattern: &str) -> Result<Self, GroupError> {
        check_regex_length(pattern)?;
        let pattern = from_re2(pattern);
        // Try without Unicode first: topic names are ASCII, and ASCII classes compile far smaller. Only a pattern such as `\pL` needs Unicode.
        let compiled = anchored(&pattern, false).or_else(|_| anchored(&pattern, true));
        compiled.map(Self).map_err(|error| {
            GroupError::InvalidRegex(if matches!(error, regex::Error::CompiledTooBig(_)) {
                "takes more than 512 KiB when compiled"
            } else {
                "is not valid RE2 syntax"
            })
        })
    }

    /// Whether the pattern matches the whole name.
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

pub fn check_regex_length(pattern: &str) -> Result<(), GroupError> {
    if pattern.len() > REGEX_BYTES_MAX {
        return Err(GroupError::InvalidRegex("is longer than 4096 bytes"));
    }
    Ok(())
}

fn anchored(pattern: &str, is_unicode: bool) -> Result<Regex, regex::Error> {
    let build = |pattern: &str| {
        RegexBuilder::new(pattern)
            .unicode(is_unicode)
            .size_limit(COMPILED_REGEX_BYTES_MAX)
            .dfa_size_limit(COMPILED_REGEX_BYTES_MAX)
            .build()
    };
    // Validate the pattern on its own first. The parentheses added for anchoring would make an invalid pattern such as `a)(b` compile.
    build(pattern)?;
    build(&format!(r"\A(?:{pattern})\z"))
}

/// Translates an RE2 pattern for the `regex` crate, by escaping what only RE2 treats as literal: the text between `\Q` and `\E`, which Java's
/// `Pattern.quote` produces, and the hyphen in `[\w-.]`.
fn from_re2(pattern: &str) -> String {
    let mut result = String::new();
    let mut rest = pattern;
    while let Some((before, escaped)) = rest.split_once('\\') {
        result.push_str(before);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            result.push_str(&regex::escape(literal));
            rest = after;
        } else {
            let mut characters = escaped.chars();
            result.push('\\');
            result.extend(characters.next());
            rest = characters.as_str();
            if escaped.starts_with(['d', 'D', 's', 'S', 'w', 'W'])
                && let Some(after) = rest.strip_prefix('-')
            {
                result.push_str(r"\-");
                rest = after;
            }
        }
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, topic: &str) -> bool {
        TopicRegex::compile(pattern).unwrap().matches(topic)
    }

    #[test]
    fn a_pattern_must_match_the_whole_name() {
        assert!(matches("orders.*", "orders-eu"));
        assert!(matches("a|ab", "ab"));
        assert!(matches(r"(^a\d+)|(^b\w*$)", "b_1"));
        assert!(matches(r"\pL+", "orders"));
        assert!(!matches("orders", "orders-eu"));
        assert!(!matches("a|b", "ab"));
    }

    #[test]
    fn quoted_text_is_literal() {
        assert!(matches(r"\Qa.b\E-\d", "a.b-1"));
        assert!(!matches(r"\Qa.b", "axb"));
        assert!(!matches(r"\\Qa", "a"));
    }

    #[test]
    fn a_hyphen_after_a_perl_class_is_literal() {
        assert!(matches(r"[\w-.]+", "orders-eu.1"));
        assert!(matches(r"[\d-_]+", "1-2_3"));
        assert!(matches(r"\w-\d-?", "a-1"));
        assert!(!matches(r"[\d-z]", "a"));
    }

    #[test]
    fn an_invalid_long_or_costly_pattern_is_refused_with_its_reason() {
        let reason = |pattern: &str| TopicRegex::compile(pattern).unwrap_err().to_string();
        for pattern in ["(", "a)(b", "[", "(?=a)", r"(a)\1", "a\\"] {
            assert!(reason(pattern).contains("syntax"), "{pattern}");
        }
        assert!(reason(&"a".repeat(REGEX_BYTES_MAX + 1)).contains("longer"));
        assert!(reason("(a{1000}){1000}").contains("compiled"));
        let longest = "a".repeat(REGEX_BYTES_MAX);
        assert!(matches(&longest, &longest));
    }
}
