//! Numbers as spreadsheets format them: `1,234.5`, `1.234,5`, `1 234,5`, `1'234.5` or `1.2E+03`.

const MARKS: [char; 2] = ['.', ','];
const GROUP_SEPARATORS: [char; 4] = [' ', '\'', '’', '_'];

/// A cell, split around its first number.
pub struct Split<'a> {
    pub before: &'a str,
    pub digits: &'a str,
    pub after: &'a str,
}

pub fn split(text: &str) -> Option<Split<'_>> {
    let first_digit = text.find(|c: char| c.is_ascii_digit())?;
    let start = first_digit - usize::from(text[..first_digit].ends_with(MARKS));
    let rest = &text[start..];
    let is_part = |(at, c): (usize, char)| {
        let next = &rest[at + c.len_utf8()..];
        let digit_follows = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
        match c {
            '0'..='9' => true,
            'e' | 'E' => digit_follows(next.trim_start_matches(['+', '-'])),
            '+' | '-' => rest[..at].ends_with(['e', 'E']),
            _ => (MARKS.contains(&c) || GROUP_SEPARATORS.contains(&c)) && digit_follows(next),
        }
    };
    let end = rest.char_indices().find(|part| !is_part(*part));
    let (digits, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
    Some(Split {
        before: text[..start].trim(),
        digits,
        after: after.trim(),
    })
}

/// Parses `digits` with `mark` as the decimal mark. None unless all other separators are between groups of three digits.
fn read_with(digits: &str, mark: char) -> Option<f64> {
    let (mantissa, exponent) = digits.split_once(['e', 'E']).unwrap_or((digits, "0"));
    let (whole, fraction) = mantissa.split_once(mark).unwrap_or((mantissa, "0"));
    let groups: Vec<&str> = whole.split(|c: char| !c.is_ascii_digit()).collect();
    let is_grouped_well = groups.len() == 1
        || (matches!(groups[0].len(), 1..=3)
            && !whole.starts_with('0')
            && groups[1..].iter().all(|group| group.len() == 3));
    let plain = format!("0{}.{fraction}e{exponent}", groups.concat());
    plain
        .parse::<f64>()
        .ok()
        .filter(|value| is_grouped_well && value.is_finite())
}

/// Whether a file uses a decimal point or a decimal comma. This matters only for ambiguous numbers such as `1,234`.
#[derive(Clone, Copy)]
pub struct DecimalMark {
    shown_by_other_numbers: Option<char>,
    prefers_point: bool,
}

impl DecimalMark {
    pub fn of<'a>(cells: impl Iterator<Item = &'a str>, prefers_point: bool) -> Self {
        let mut shown = cells.filter_map(split).filter_map(|number| {
            match MARKS.map(|mark| read_with(number.digits, mark)) {
                [Some(_), None] => Some('.'),
                [None, Some(_)] => Some(','),
                _ => None,
            }
        });
        Self {
            shown_by_other_numbers: shown
                .next()
                .filter(|first| shown.all(|mark| mark == *first)),
            prefers_point,
        }
    }

    /// Assumes a decimal point, unless the file's other numbers show that it uses a decimal comma.
    pub fn or_point(self) -> Self {
        Self {
            shown_by_other_numbers: self.shown_by_other_numbers.or(Some('.')),
            ..self
        }
    }

    pub fn read(self, digits: &str) -> Result<f64, String> {
        match MARKS.map(|mark| read_with(digits, mark)) {
            [None, None] => Err(format!("'{digits}' is not a number")),
            [Some(with_point), Some(with_comma)] if with_point != with_comma => {
                match self.shown_by_other_numbers {
                    Some('.') => Ok(with_point),
                    Some(_) => Ok(with_comma),
                    None if self.prefers_point && digits.contains('.') => Ok(with_point),
                    None => Err(format!(
                        "'{digits}' is ambiguous: write {} for thousands, or {digits}0 for a fraction",
                        with_point.max(with_comma)
                    )),
                }
            }
            [Some(value), _] | [_, Some(value)] => Ok(value),
        }
    }
}
