//! Parses a Java pattern and writes the same pattern for `regex_lite`.

use super::character_set::{CharacterSet, LINE_TERMINATORS};

/// The deepest allowed nesting of groups or character classes. It bounds the parser's recursion.
const DEPTH_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Translation {
    pub text: String,
    pub group_names: Vec<Option<String>>,
    pub has_dollar: bool,
}

/// Inline flags last until the end of the enclosing group.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    dot_matches_all: bool,
}

/// The properties of a subpattern that decide whether Java and `regex_lite` give the same result when a quantifier repeats it.
#[derive(Clone, Copy, Default)]
struct Shape {
    needs_character: bool,
    /// The subpattern has an alternation or a variable repeat count. Java repeats a group that has neither on a fast path, whose captures differ.
    has_choice: bool,
    /// The subpattern is itself a capturing group.
    is_capture: bool,
    has_inner_capture: bool,
    /// The subpattern contains a capturing group that Java repeats on its fast path (see `has_choice`).
    has_fast_capture: bool,
}

impl Shape {
    fn include(&mut self, part: Self) {
        self.has_choice |= part.has_choice;
        self.has_inner_capture |= part.is_capture || part.has_inner_capture;
        self.has_fast_capture |= part.has_fast_capture;
    }
}

enum Element {
    Character(char),
    Set(CharacterSet),
}

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    output: Translation,
}

impl Translation {
    pub fn of(pattern: &str) -> Result<Self, String> {
        let pattern = without_quotations(pattern);
        let mut parser = Parser {
            rest: &pattern,
            flags: Flags::default(),
            output: Self::default(),
        };
        parser.alternatives(0)?;
        if !parser.rest.is_empty() {
            return Err("a ) closes no group".into());
        }
        Ok(parser.output)
    }
}

/// Replaces each `\Q...\E` with escaped characters, as Java does before it parses.
fn without_quotations(pattern: &str) -> String {
    let (mut plain, mut rest) = (String::new(), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        plain.push_str(before);
        let mut characters = escaped.chars();
        match characters.next() {
            Some('Q') => {
                let opened = characters.as_str();
                let (quoted, after) = opened.split_once(r"\E").unwrap_or((opened, ""));
                plain.extend((quoted.chars()).map(|quoted| format!(r"\x{{{:x}}}", quoted as u32)));
                rest = after;
            }
            other => {
                plain.push('\\');
                plain.extend(other);
                rest = characters.as_str();
            }
        }
    }
    plain + rest
}

impl<'a> Parser<'a> {
    fn skip(&mut self, prefix: &str) -> bool {
        let after = self.rest.strip_prefix(prefix);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn take(&mut self) -> Result<char, String> {
        let mut characters = self.rest.chars();
        let next = characters
            .next()
            .ok_or("it ends inside a class or an escape")?;
        self.rest = characters.as_str();
        Ok(next)
    }

    /// Consumes and returns the text before the next `end`, and also consumes `end`.
    fn take_until(&mut self, end: char) -> Result<&'a str, String> {
        let split = self.rest.split_once(end);
        let (taken, rest) = split.ok_or_else(|| format!("a {end} is missing"))?;
        self.rest = rest;
        Ok(taken)
    }

    /// Translates a sequence of alternatives separated by `|`. Stops at a `)` or at the end of the pattern.
    fn alternatives(&mut self, depth: usize) -> Result<Shape, String> {
        let (mut shape, mut all_need_character) = (Shape::default(), true);
        loop {
            let mut needs_character = false;
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                if let Some(atom) = self.atom(depth)? {
                    let part = self.repetition(atom)?;
                    needs_character |= part.needs_character;
                    shape.include(part);
                }
            }
            all_need_character &= needs_character;
            if !self.skip("|") {
                shape.needs_character = all_need_character;
                return Ok(shape);
            }
            self.output.text.push('|');
            shape.has_choice = true;
        }
    }

    /// Translates one character, class, group or anchor. Returns `None` for an anchor or inline flags, after which no quantifier is accepted.
    fn atom(&mut self, depth: usize) -> Result<Option<Shape>, String> {
        for (java, own) in [("^", '^'), (r"\A", '^'), (r"\z", '$')] {
            if self.skip(java) {
                self.output.text.push(own);
                return Ok(None);
            }
        }
        if self.skip("$") || self.skip(r"\Z") {
            self.output.has_dollar = true;
            self.output.text.push('$');
            return Ok(None);
        }
        let set = match self.take()? {
            '(' => return self.group(depth + 1),
            '[' => self.class(depth + 1)?,
            '.' if self.flags.dot_matches_all => CharacterSet::default().complement(),
            '.' => CharacterSet::of(&LINE_TERMINATORS).complement(),
            quantifier @ ('*' | '+' | '?' | '{') => {
                return Err(format!(
                    "a {quantifier} follows nothing that can be repeated"
                ));
            }
            first => match self.element(first)? {
                Element::Character(only) => self.cased(CharacterSet::of(&[only])),
                Element::Set(set) => set,
            },
        };
        self.output.text += &set.to_string();
        Ok(Some(Shape {
            needs_character: true,
            ..Shape::default()
        }))
    }

    fn group(&mut self, depth: usize) -> Result<Option<Shape>, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} deep"));
        }
        for start in ["?=", "?!", "?<=", "?<!", "?>"] {
            if self.skip(start) {
                return Err(format!(
                    "look-around and atomic groups, such as ({start}...), are not supported"
                ));
            }
        }
        let (outer_flags, mut is_capture) = (self.flags, true);
        if self.skip("?<") {
            let name = Some(self.take_until('>')?.to_owned()).filter(|name| {
                name.starts_with(|first: char| first.is_ascii_alphabetic())
                    && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
            });
            if name.is_none() || self.output.group_names.contains(&name) {
                return Err("a group needs a unique name of letters and digits".into());
            }
            self.output.group_names.push(name);
        } else if self.skip("?") {
            self.read_flags();
            if self.skip(")") {
                return Ok(None);
            }
            if !self.skip(":") {
                return Err("only the flags (?i) and (?s) are supported".into());
            }
            is_capture = false;
        } else {
            self.output.group_names.push(None);
        }
        self.output.text += if is_capture { "(" } else { "(?:" };
        let shape = self.alternatives(depth)?;
        if !self.skip(")") {
            return Err("a ) is missing".into());
        }
        self.output.text.push(')');
        self.flags = outer_flags;
        Ok(Some(Shape {
            is_capture,
            ..shape
        }))
    }

    fn read_flags(&mut self) {
        let mut is_on = true;
        loop {
            if self.skip("i") {
                self.flags.ignores_case = is_on;
            } else if self.skip("s") {
                self.flags.dot_matches_all = is_on;
            } else if is_on && self.skip("-") {
                is_on = false;
            } else {
                return;
            }
        }
    }

    /// Translates the quantifier after `atom`, if there is one.
    fn repetition(&mut self, mut atom: Shape) -> Result<Shape, String> {
        let is_optional = self.skip("?");
        let (min, max) = if is_optional {
            (0, Some(1))
        } else if self.skip("*") {
            (0, None)
        } else if self.skip("+") {
            (1, None)
        } else if self.skip("{") {
            let counts = self.take_until('}')?;
            parse_counts(counts)
                .ok_or_else(|| format!("the count {{{counts}}} is not supported"))?
        } else {
            return Ok(atom);
        };
        if self.skip("+") {
            return Err("possessive quantifiers, such as *+, are not supported".into());
        }
        if !is_optional {
            if !atom.needs_character {
                return Err("a repeated group must match at least one character".into());
            }
            // Reject these patterns: Java would keep the text captured in a backtracked or an earlier repetition, and `regex_lite` would not.
            if atom.has_fast_capture || (atom.has_inner_capture && !atom.has_choice) {
                return Err("a capturing group of fixed length inside a repeated group is not supported; write (?:...)".into());
            }
            atom.has_fast_capture = atom.is_capture && !atom.has_choice;
        }
        let max_text = max.map(|max| max.to_string()).unwrap_or_default();
        self.output.text += &format!("{{{min},{max_text}}}");
        if self.skip("?") {
            self.output.text.push('?');
        }
        atom.needs_character &= min > 0;
        atom.has_choice |= max != Some(min);
        Ok(atom)
    }

    /// Parses a character class, starting after its `[`. A `-` is a range only between two characters, and a `[` always opens a nested class.
    fn class(&mut self, depth: usize) -> Result<CharacterSet, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} deep"));
        }
        let (is_negated, mut set, mut is_first) = (self.skip("^"), CharacterSet::default(), true);
        while std::mem::take(&mut is_first) || !self.skip("]") {
            if self.skip("&&") {
                return Err("the intersection && is not supported".into());
            }
            set.add(match self.take()? {
                '[' => self.class(depth + 1)?,
                first => match self.element(first)? {
                    Element::Character(first) => self.range(first)?,
                    Element::Set(set) => set,
                },
            });
        }
        Ok(if is_negated { set.complement() } else { set })
    }

    fn range(&mut self, first: char) -> Result<CharacterSet, String> {
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.skip("-") {
            return Ok(self.cased(CharacterSet::of(&[first])));
        }
        let next = self.take()?;
        match self.element(next)? {
            Element::Character(last) if first <= last => {
                Ok(self.cased(CharacterSet::range(first, last)))
            }
            _ => Err(format!("the range that starts at {first:?} is invalid")),
        }
    }

    /// Parses the literal character `first` or, if `first` is a backslash, the escape sequence that it starts.
    fn element(&mut self, first: char) -> Result<Element, String> {
        if first != '\\' {
            return Ok(Element::Character(first));
        }
        Ok(Element::Character(match self.take()? {
            'a' => '\x07',
            'e' => '\x1b',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'x' if self.skip("{") => code_point(Some(self.take_until('}')?))?,
            letter @ ('x' | 'u') => {
                let split = self
                    .rest
                    .split_at_checked(if letter == 'x' { 2 } else { 4 });
                self.rest = split.map_or("", |(_, rest)| rest);
                code_point(split.map(|(digits, _)| digits))?
            }
            letter if letter.is_ascii_alphanumeric() => {
                return self.named_set(letter).map(Element::Set);
            }
            literal => literal,
        }))
    }

    fn named_set(&mut self, letter: char) -> Result<CharacterSet, String> {
        let set = if matches!(letter, 'p' | 'P') && self.skip("{") {
            let name = self.take_until('}')?;
            let set = CharacterSet::named(name).filter(|_| name.len() > 1);
            set.ok_or_else(|| format!(r"\{letter}{{{name}}} is not supported: use a POSIX class such as \p{{Alpha}}, or [^,]"))?
        } else {
            let set = CharacterSet::named(&letter.to_ascii_lowercase().to_string());
            set.ok_or_else(|| format!(r"\{letter} is not supported"))?
        };
        let (set, is_negated) = (self.cased(set), letter.is_ascii_uppercase());
        Ok(if is_negated { set.complement() } else { set })
    }

    fn cased(&self, set: CharacterSet) -> CharacterSet {
        if self.flags.ignores_case {
            set.in_both_cases()
        } else {
            set
        }
    }
}

/// Parses the inside of a `{...}` quantifier (`N`, `N,` or `N,M`) into its minimum and maximum. A maximum must be at least 1.
fn parse_counts(counts: &str) -> Option<(u32, Option<u32>)> {
    let number = |digits: &str| digits.parse().ok().filter(|_| !digits.starts_with('+'));
    let (min, max) = counts.split_once(',').unwrap_or((counts, counts));
    let min: u32 = number(min)?;
    if max.is_empty() {
        return Some((min, None));
    }
    let max = number(max)?;
    (max >= min.max(1)).then_some((min, Some(max)))
}

fn code_point(digits: Option<&str>) -> Result<char, String> {
    digits
        .filter(|digits| !digits.starts_with('+'))
        .and_then(|digits| char::from_u32(u32::from_str_radix(digits, 16).ok()?))
        .ok_or_else(|| r"a \x or \u names no character".into())
}
