//! A machine list as rows of text cells, whatever the format of its file.

/// Where a cell is in its file. Both numbers count from 1.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub line: usize,
    pub column: usize,
}

#[derive(Clone, Debug)]
pub struct Cell {
    /// The column's header, or the YAML key.
    pub header: String,
    pub text: String,
    pub place: Place,
}

impl Cell {
    pub fn is_blank(&self) -> bool {
        ["", "-", "–", "—", "n/a", "na", "null", "none"]
            .iter()
            .any(|blank| self.text.eq_ignore_ascii_case(blank))
    }

    pub fn problem(&self, message: impl std::fmt::Display) -> Problem {
        Problem::at(self.place, format!("{}: {message}", self.header))
    }
}

pub struct Sheet {
    /// The list's title: the first row above a CSV header, or the YAML key `title`.
    pub title: Option<String>,
    /// The top-level YAML keys other than the machine list and its title.
    pub other_keys: Vec<String>,
    /// The rows of cells. No row is empty.
    pub rows: Vec<Vec<Cell>>,
    /// Whether the file's format suggests that the point in `1.234` is a decimal point and not a thousands separator.
    pub prefers_decimal_point: bool,
}

/// What is wrong with a file.
#[derive(Debug)]
pub struct Problem {
    pub place: Option<Place>,
    pub message: String,
}

impl Problem {
    pub fn at(place: Place, message: impl Into<String>) -> Self {
        Self {
            place: Some(place),
            message: message.into(),
        }
    }

    pub fn in_file(&self, file: &str) -> String {
        let position = self
            .place
            .map_or_default(|Place { line, column }| format!(", line {line}, column {column}"));
        format!("{file}{position}: {}", self.message)
    }

    pub fn of_file(message: impl Into<String>) -> Self {
        Self {
            place: None,
            message: message.into(),
        }
    }
}
