//! Parses and applies `ssl.principal.mapping.rules` as Kafka's `SslPrincipalMapper` does. A rule is refused if it could produce a different name
//! here than in Kafka.

use corelog_base::config::{JavaPattern, Replacement, UnsupportedText};

/// The whitespace characters that `\s` matches in a Java regex.
const BLANKS: [char; 6] = [' ', '\t', '\n', '\x0b', '\x0c', '\r'];

pub struct PrincipalRules(Vec<Rule>);

enum Rule {
    Default,
    Replace {
        pattern: JavaPattern,
        replacement: Replacement,
        change_case: fn(&str) -> String,
    },
}

impl PrincipalRules {
    /// Parses a comma-separated list of rules, each `DEFAULT` or `RULE:pattern/replacement/[LU]`. Patterns and replacements may contain commas.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|next| next == ',' || BLANKS.contains(&next));
            if rest.is_empty() {
                return Ok(Self(rules));
            }
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => replacing_rule(rest)?,
            };
            rules.push(rule);
            rest = after.trim_start_matches(BLANKS);
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(format!("expected a comma before {rest:?}"));
            }
        }
    }

    /// The user name from the first rule that matches the whole subject.
    pub fn apply(&self, subject: &str) -> Result<Option<String>, UnsupportedText> {
        for rule in &self.0 {
            let Rule::Replace {
                pattern,
                replacement,
                change_case,
            } = rule
            else {
                return Ok(Some(subject.to_owned()));
            };
            if let Some(name) = pattern.replace_if_matches(subject, replacement)? {
                return Ok(Some(change_case(&name)));
            }
        }
        Ok(None)
    }
}

fn replacing_rule(text: &str) -> Result<(Rule, &str), String> {
    let malformed = || format!("{text:?} is neither DEFAULT nor RULE:pattern/replacement/");
    let (pattern, rest) = text
        .strip_prefix("RULE:")
        .and_then(until_slash)
        .ok_or_else(malformed)?;
    let (replacement, rest) = until_slash(rest).ok_or_else(malformed)?;
    let (change_case, rest): (fn(&str) -> String, _) = match rest.split_at_checked(1) {
        Some(("L", rest)) => (str::to_lowercase, rest),
        Some(("U", rest)) => (str::to_uppercase, rest),
        _ => (str::to_owned, rest),
    };
    let pattern = JavaPattern::compile(pattern)
        .map_err(|error| format!("cannot use the pattern {pattern:?}: {error}"))?;
    let replacement = Replacement::parse(replacement, &pattern)
        .map_err(|error| format!("cannot use the replacement {replacement:?}: {error}"))?;
    Ok((
        Rule::Replace {
            pattern,
            replacement,
            change_case,
        },
        rest,
    ))
}

/// Splits at the first slash that has no backslash before it. As in Kafka, a backslash cannot escape a line break.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (index, '/') => return Some((&text[..index], &text[index + 1..])),
            (_, '\\') => match characters.next()? {
                (_, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}') => return None,
                _escaped => {}
            },
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_gives_the_name() {
        let rules = "RULE:^CN=(.*?),OU=Service.*$/$1/, RULE:CN=([^,]*),OU=(\\w+)/$1x@$2/L,\nRULE:O=a\\/(?<n>.)/\\/${n}$7/U";
        let rules = PrincipalRules::parse(rules).unwrap();
        for (subject, name) in [
            ("CN=Duke,OU=ServiceUsers,O=Org", Some("Duke")),
            ("CN=Ann,OU=Ops", Some("annx@ops")),
            ("O=a/b", Some("/B$7")),
            ("CN=Ann,OU=Ops,O=More", None),
        ] {
            assert_eq!(rules.apply(subject).unwrap().as_deref(), name, "{subject}");
        }
        assert_eq!(
            PrincipalRules::parse("RULE:x/y/,DEFAULT")
                .unwrap()
                .apply("CN=a")
                .unwrap()
                .unwrap(),
            "CN=a"
        );
    }

    #[test]
    fn a_malformed_rule_is_refused() {
        for rules in [
            "default",
            "DEFAULT/L",
            "RULE:a/b",
            "RULE:a/b/X",
            "RULE:a)|(b/c/",
            "RULE:(?=a)/b/",
        ] {
            assert!(PrincipalRules::parse(rules).is_err(), "{rules}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(crate::random::test_seed()), ..ProptestConfig::default() })]

        #[test]
        fn rules_that_end_in_default_name_every_subject(
            rules in r"(RULE:[a(.*)é\\|]{0,5}/[$0-9{}é\\]{0,5}/[LUé]?,){0,2}",
            subject in "[aé,=]{0,4}",
        ) {
            if let Ok(parsed) = PrincipalRules::parse(&format!("{rules}DEFAULT")) {
                prop_assert!(parsed.apply(&subject).unwrap().is_some());
            }
        }
    }
}
