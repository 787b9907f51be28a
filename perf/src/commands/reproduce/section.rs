//! One section of the report: a paragraph and a table, for both the text and the page.

use super::report::Window;

/// Ends a cell whose difference exceeds its limit.
pub const MISSED: &str = " MISSED";

pub struct Section<'a> {
    pub title: &'static str,
    pub text: String,
    /// The first row is the heading.
    pub rows: Vec<Vec<String>>,
    /// What the page draws charts of.
    pub window: Option<&'a Window>,
}

impl Section<'_> {
    pub fn new(title: &'static str, text: impl Into<String>, heading: &[&str]) -> Self {
        Self {
            title,
            text: text.into(),
            rows: vec![heading.iter().map(|cell| (*cell).to_owned()).collect()],
            window: None,
        }
    }

    pub fn row(&mut self, name: impl Into<String>, cells: impl IntoIterator<Item = String>) {
        self.rows
            .push(std::iter::once(name.into()).chain(cells).collect());
    }
}
