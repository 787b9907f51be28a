//! Parses JAAS login configurations: the value of `sasl.jaas.config`, and files with named sections.
//!
//! ```text
//! KafkaServer {                                  // only files have sections
//!     org.example.LoginModule required name="value" other=value;
//! };
//! ```

use std::fmt;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// One login module of a JAAS configuration. `Debug` leaves out the options, which hold passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    pub class: String,
    options: Vec<(String, String)>,
}

impl LoginModule {
    /// As in Java, the last value of a repeated option counts.
    pub fn option(&self, name: &str) -> Option<&str> {
        let found = self.options().filter(|(other, _)| *other == name).last();
        found.map(|(_, value)| value)
    }

    /// Names and values in the order in which they are written.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        let options = self.options.iter();
        options.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The class without its package, such as `PlainLoginModule`.
    pub fn simple_name(&self) -> &str {
        self.class.rsplit('.').next().unwrap_or_default()
    }
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [hidden]", self.class)
    }
}

/// A syntax error in a JAAS configuration. It gives a position and never quotes the text, which holds passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS syntax at line {line}, column {column}: expected {expected}")]
pub struct JaasError {
    line: usize,
    column: usize,
    expected: &'static str,
}

/// Parses a value of `sasl.jaas.config`, which has exactly one login module.
pub fn parse_config(text: &str) -> Result<LoginModule, JaasError> {
    let mut parser = Parser { text, rest: text };
    let module = parser.module()?;
    if !parser.is_at_end()? {
        return Err(parser.expected("the end after one login module"));
    }
    Ok(module)
}

/// Parses a JAAS file and returns the login modules of one section. The list is empty if the file has no such section.
pub fn parse_section(text: &str, section: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut parser = Parser { text, rest: text };
    let mut modules = Vec::new();
    while !parser.is_at_end()? {
        let name = parser.word("a section name")?;
        parser.require('{', "{ after the section name")?;
        while !parser.skip('}')? {
            let start = parser;
            let module = parser.module()?;
            if name != section {
                continue;
            }
            // Reject `${...}`, for which Java would substitute a system property. Taken literally, the placeholder would become the password.
            if module.options().any(|(_, value)| value.contains("${")) {
                return Err(start.expected("a login module without ${...} placeholders"));
            }
            modules.push(module);
        }
        parser.require(';', "; after the section")?;
    }
    Ok(modules)
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn module(&mut self) -> Result<LoginModule, JaasError> {
        const FLAG: &str = "required, requisite, sufficient or optional after the class name";
        let class = self.word("the class name of a login module")?;
        let before_flag = *self;
        if !CONTROL_FLAGS.contains(&self.word(FLAG)?.to_ascii_lowercase().as_str()) {
            return Err(before_flag.expected(FLAG));
        }
        let mut options = Vec::new();
        while !self.skip(';')? {
            let name = self.word("an option, or ; at the end of the login module")?;
            self.require('=', "= after the option name")?;
            options.push((name, self.word("the option's value in double quotes")?));
        }
        Ok(LoginModule { class, options })
    }

    /// A quoted string or a bare word.
    fn word(&mut self, expected: &'static str) -> Result<String, JaasError> {
        self.skip_blanks()?;
        if let Some(quote @ ('"' | '\'')) = self.rest.chars().next() {
            return self.quoted(quote);
        }
        let is_end = |c: char| c.is_whitespace() || "=;{}\"'/".contains(c);
        let end = self.rest.find(is_end).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        if word.is_empty() {
            return Err(self.expected(expected));
        }
        self.rest = rest;
        Ok(word.to_owned())
    }

    /// Parses a quoted string, with the escapes of Java's `StreamTokenizer`.
    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut value = String::new();
        let mut characters = self.rest[1..].chars();
        while let Some(character) = characters.next().filter(|c| !matches!(c, '\n' | '\r')) {
            if character == quote {
                self.rest = characters.as_str();
                return Ok(value);
            }
            if character != '\\' {
                value.push(character);
                continue;
            }
            value.push(match characters.next() {
                None => break,
                Some('a') => '\x07',
                Some('b') => '\x08',
                Some('f') => '\x0c',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('v') => '\x0b',
                Some(first @ '0'..='7') => {
                    let mut code = first as u8 - b'0';
                    for _ in 0..if first <= '3' { 2 } else { 1 } {
                        let Some(digit @ '0'..='7') = characters.clone().next() else {
                            break;
                        };
                        characters.next();
                        code = code * 8 + (digit as u8 - b'0');
                    }
                    char::from(code)
                }
                Some(other) => other,
            });
        }
        Err(self.expected("a closing quote on the same line"))
    }

    fn skip(&mut self, mark: char) -> Result<bool, JaasError> {
        self.skip_blanks()?;
        let rest = self.rest.strip_prefix(mark);
        self.rest = rest.unwrap_or(self.rest);
        Ok(rest.is_some())
    }

    fn require(&mut self, mark: char, expected: &'static str) -> Result<(), JaasError> {
        let is_there = self.skip(mark)?;
        is_there
            .then_some(())
            .ok_or_else(|| self.expected(expected))
    }

    fn is_at_end(&mut self) -> Result<bool, JaasError> {
        self.skip_blanks()?;
        Ok(self.rest.is_empty())
    }

    fn skip_blanks(&mut self) -> Result<(), JaasError> {
        loop {
            self.rest = self.rest.trim_start();
            if let Some(comment) = self.rest.strip_prefix("//") {
                self.rest = comment.split_once('\n').map_or("", |(_, rest)| rest);
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let end = comment.split_once("*/");
                self.rest = end.ok_or_else(|| self.expected("*/ to end the comment"))?.1;
            } else {
                return Ok(());
            }
        }
    }

    fn expected(&self, expected: &'static str) -> JaasError {
        let before = &self.text[..self.text.len() - self.rest.trim_start().len()];
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        JaasError {
            line: before.matches('\n').count() + 1,
            column: last_line.chars().count() + 1,
            expected,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_has_a_class_a_flag_and_options() {
        let text = r#"a.b.PlainLoginModule REQUIRED username = bob /* x */ "user_a b"='p;"' password="q\"\\\101\t";"#;
        let module = parse_config(text).unwrap();
        assert_eq!(module.simple_name(), "PlainLoginModule");
        assert_eq!(
            module.options().collect::<Vec<_>>(),
            [
                ("username", "bob"),
                ("user_a b", "p;\""),
                ("password", "q\"\\A\t")
            ]
        );
        assert!(!format!("{module:?}").contains("bob"));
    }

    #[test]
    fn an_error_names_the_place_and_never_quotes_the_text() {
        for (text, expected) in [
            ("", "class name"),
            ("M hunter2;", "column 3: expected required"),
            ("M required password=\"hunter2\"", "or ; at the end"),
            ("M required password=\"hunter2;", "closing quote"),
            ("M required\n hunter2;", "line 2, column 9: expected ="),
            ("M required a=;", "value"),
            ("M required; N required;", "one login module"),
            ("M required /* hunter2", "*/"),
        ] {
            let error = parse_config(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_file_yields_the_modules_of_the_named_section() {
        let text = "// users\nKafkaServer {\n A required x=\"1\";\n B optional;\n};\nout.KafkaServer { C required y=\"${z}\"; };";
        let modules = parse_section(text, "KafkaServer").unwrap();
        assert_eq!((modules.len(), modules[0].option("x")), (2, Some("1")));
        assert_eq!(parse_section(text, "KafkaClient"), Ok(Vec::new()));
        let error = parse_section(text, "out.KafkaServer").unwrap_err();
        assert!(error.to_string().contains("placeholders"), "{error}");
        assert!(parse_section("KafkaServer { A required; }", "KafkaServer").is_err());
    }
}
