//! A document: lines, tables and charts, which render as text or as a page.
//!
//! This module knows nothing about a report's content. A [`View`] lays its report out once. The page
//! shows all that the text shows, and adds the charts and details that do not fit a terminal.

pub mod bars;
pub mod charts;
pub mod columns;
pub mod curves;
mod html;
pub mod ratios;
pub mod series;
mod text;

use self::charts::Chart;
use self::columns::{Column, Columns};

#[cfg(any(test, feature = "testing"))]
pub use self::html::assert_layout;

pub trait View {
    /// The heading of the page.
    fn title(&self) -> String;

    fn lay_out(&self, out: &mut Document);

    fn text(&self, columns: Columns) -> String {
        Document::text(columns, |out| self.lay_out(out))
    }

    /// A self-contained page, whose footer names this version of `corelog-perf`.
    fn html(&self, version: &str) -> String {
        let mut document = Document::new(Medium::Page);
        self.lay_out(&mut document);
        html::page(&self.title(), &document.blocks, version)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Medium {
    Text,
    Page,
}

/// How the page shows a line. The text shows all lines alike.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tone {
    Answer,
    Plain,
    Note,
    Remark,
    Bad,
    /// The page moves these lines to its top, just below the answer.
    Failure,
}

enum Block {
    Heading(String),
    /// A line that begins with two spaces or a dash is an item of a list.
    Line(Tone, String),
    Blank,
    /// Lines that are never wrapped.
    Code(String),
    Command(String),
    Table(Table),
    /// Rows of a name, a value and a note.
    Facts(Vec<[String; 3]>),
    Chart(Chart),
    /// A text, followed by links with their labels and targets.
    Links(String, Vec<(String, String)>),
    Folded(String, Vec<Block>),
}

/// A row with a single cell is a heading for the rows below it.
pub struct Table {
    columns: Vec<Column>,
    head: Option<Vec<String>>,
    rows: Vec<Vec<String>>,
    is_bad: fn(&str) -> bool,
}

impl Table {
    /// A table without a head.
    pub fn new(columns: &[Column]) -> Self {
        Self {
            columns: columns.to_vec(),
            head: None,
            rows: Vec::new(),
            is_bad: |_| false,
        }
    }

    /// A column of names, followed by columns of numbers.
    pub fn of_numbers(head: impl IntoIterator<Item = impl ToString>) -> Self {
        let table = Self::new(&[]).head(head);
        let numbers = table.head.iter().flatten().skip(1).map(|_| Column::Number);
        Self {
            columns: [Column::Name].into_iter().chain(numbers).collect(),
            ..table
        }
    }

    pub fn head(self, head: impl IntoIterator<Item = impl ToString>) -> Self {
        Self {
            head: Some(head.into_iter().map(|cell| cell.to_string()).collect()),
            ..self
        }
    }

    pub fn with_column(mut self, index: usize, column: Column) -> Self {
        self.columns[index] = column;
        self
    }

    /// The page highlights the cells for which `is_bad` holds.
    pub fn marking(self, is_bad: fn(&str) -> bool) -> Self {
        Self { is_bad, ..self }
    }

    pub fn rows(mut self, rows: impl IntoIterator<Item = Vec<String>>) -> Self {
        self.rows.extend(rows);
        self
    }

    pub fn row(&mut self, name: impl ToString, cells: impl IntoIterator<Item = String>) {
        self.rows
            .push([name.to_string()].into_iter().chain(cells).collect());
    }
}

/// The blocks of one rendering, in order.
pub struct Document {
    medium: Medium,
    blocks: Vec<Block>,
}

impl Document {
    fn new(medium: Medium) -> Self {
        Self {
            medium,
            blocks: Vec::new(),
        }
    }

    /// The text of what `lay_out` adds.
    pub fn text(columns: Columns, lay_out: impl FnOnce(&mut Self)) -> String {
        let mut document = Self::new(Medium::Text);
        lay_out(&mut document);
        text::render(&document.blocks, columns)
    }

    pub fn on_page(&mut self, lay_out: impl FnOnce(&mut Self)) {
        if self.medium == Medium::Page {
            lay_out(self);
        }
    }

    /// For what stands in for a chart, or repeats the page's title.
    pub fn in_text(&mut self, lay_out: impl FnOnce(&mut Self)) {
        if self.medium == Medium::Text {
            lay_out(self);
        }
    }

    /// Details that the page shows on a click.
    pub fn folded(&mut self, title: &str, lay_out: impl FnOnce(&mut Self)) {
        self.on_page(|out| {
            let mut inner = Self::new(Medium::Page);
            lay_out(&mut inner);
            out.blocks
                .push(Block::Folded(title.to_owned(), inner.blocks));
        });
    }

    pub fn heading(&mut self, text: impl ToString) {
        self.blocks.push(Block::Heading(text.to_string()));
    }

    /// A heading that the text does without.
    pub fn page_heading(&mut self, text: impl ToString) {
        self.on_page(|out| out.heading(text));
    }

    /// The result in one sentence, with which a page opens.
    pub fn answer(&mut self, text: impl ToString) {
        self.add_lines(Tone::Answer, &text.to_string());
    }

    pub fn line(&mut self, text: impl ToString) {
        self.add_lines(Tone::Plain, &text.to_string());
    }

    /// A line of little weight.
    pub fn note(&mut self, text: impl ToString) {
        self.add_lines(Tone::Note, &text.to_string());
    }

    /// A caveat.
    pub fn remark(&mut self, text: impl ToString) {
        self.add_lines(Tone::Remark, &text.to_string());
    }

    /// A problem that needs its context.
    pub fn bad(&mut self, text: impl ToString) {
        self.add_lines(Tone::Bad, &text.to_string());
    }

    /// A problem that puts the answer in doubt.
    pub fn failure(&mut self, text: impl ToString) {
        self.add_lines(Tone::Failure, &text.to_string());
    }

    fn add_lines(&mut self, tone: Tone, text: &str) {
        self.blocks
            .extend(text.lines().map(|line| Block::Line(tone, line.to_owned())));
    }

    /// An empty line of the text.
    pub fn blank(&mut self) {
        self.blocks.push(Block::Blank);
    }

    pub fn code(&mut self, text: impl ToString) {
        self.blocks.push(Block::Code(text.to_string()));
    }

    /// The last section of a report: the commands that produced it.
    pub fn command_lines(&mut self, lines: impl IntoIterator<Item = String>) {
        self.heading("Command lines");
        self.blocks.extend(lines.into_iter().map(Block::Command));
    }

    /// A table without rows is left out.
    pub fn table(&mut self, table: Table) {
        if !table.rows.is_empty() {
            self.blocks.push(Block::Table(table));
        }
    }

    /// Named values, each with a note that may be empty.
    pub fn facts(&mut self, rows: impl IntoIterator<Item = (impl ToString, String, String)>) {
        let rows = rows
            .into_iter()
            .map(|(name, value, note)| [name.to_string(), value, note]);
        self.blocks.push(Block::Facts(rows.collect()));
    }

    /// Only a page draws its charts.
    pub fn chart(&mut self, draw: impl FnOnce() -> Option<Chart>) {
        self.on_page(|out| out.blocks.extend(draw().map(Block::Chart)));
    }

    /// Only a page has links. Each has a label and a target.
    pub fn links(&mut self, text: String, links: impl IntoIterator<Item = (String, String)>) {
        self.on_page(|out| {
            out.blocks
                .push(Block::Links(text, links.into_iter().collect()))
        });
    }
}
