//! Parses and applies `ssl.principal.mapping.rules`.

use regex_lite::{Captures, Regex};

pub(super) struct PrincipalRules(Vec<Rule>);

enum Rule {
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        change_case: fn(&str) -> String,
    },
}

impl PrincipalRules {
    /// `DEFAULT` or `RULE:pattern/replacement/[LU]`, separated by commas. Patterns and replacements may contain commas.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => replacing_rule(rest)?,
            };
            rules.push(rule);
            rest = match after.trim_start() {
                "" => "",
                after => after
                    .strip_prefix(',')
                    .ok_or_else(|| format!("expected a comma before {after:?}"))?
                    .trim_start(),
            };
        }
        Ok(Self(rules))
    }

    /// The user name from the first rule that matches the whole subject.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                pattern,
                replacement,
                change_case,
            } => Some(change_case(&expand(
                replacement,
                &pattern.captures(subject)?,
            ))),
        })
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
    // The pattern is compiled alone first, so that a stray parenthesis cannot escape the anchors.
    let anchored = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    let rule = Rule::Replace {
        pattern: anchored
            .map_err(|error| format!("the pattern {pattern:?} is not supported: {error}"))?,
        replacement: replacement.into(),
        change_case,
    };
    Ok((rule, rest))
}

/// Splits at the first slash that has no backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (index, '/') => return Some((&text[..index], &text[index + 1..])),
            (_, '\\') => drop(characters.next()),
            _ => {}
        }
    }
}

/// Java's syntax: `$1`, `${name}`, and a backslash before a literal character. A reference to a missing group stays as text.
fn expand(replacement: &str, groups: &Captures<'_>) -> String {
    let mut name = String::new();
    let mut characters = replacement.chars();
    while let Some(character) = characters.next() {
        match (character, group(characters.as_str(), groups)) {
            ('\\', _) => name.extend(characters.next()),
            ('$', Some((text, rest))) => {
                name.push_str(text);
                characters = rest.chars();
            }
            _ => name.push(character),
        }
    }
    name
}

/// The text of the group that `reference` starts with, and the rest of `reference`. As many digits count as name a group.
fn group<'g, 'r>(reference: &'r str, groups: &Captures<'g>) -> Option<(&'g str, &'r str)> {
    if let Some((name, rest)) = reference
        .strip_prefix('{')
        .and_then(|named| named.split_once('}'))
    {
        return Some((groups.name(name)?.as_str(), rest));
    }
    let digit_count = reference.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digit_count).rev().find_map(|count| {
        let index = reference[..count]
            .parse()
            .ok()
            .filter(|index| *index < groups.len())?;
        Some((
            groups.get(index).map_or("", |found| found.as_str()),
            &reference[count..],
        ))
    })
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
            assert_eq!(rules.apply(subject).as_deref(), name, "{subject}");
        }
        assert_eq!(
            PrincipalRules::parse("RULE:x/y/,DEFAULT")
                .unwrap()
                .apply("CN=a")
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
                prop_assert!(parsed.apply(&subject).is_some());
            }
        }
    }
}
