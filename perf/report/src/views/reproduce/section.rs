//! One section of the report: a paragraph and a table.

use crate::model::reproduce::Window;

/// The suffix of a table cell whose measured value differs from the prediction by more than the tolerance.
pub const MISSED: &str = " MISSED";

pub struct Section<'a> {
    pub title: &'static str,
    pub text: String,
    /// The table's rows. The first row holds the column headings.
    pub rows: Vec<Vec<String>>,
    /// The measurements from which the HTML page draws this section's charts, if any.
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
