//! Formats text tables with aligned columns.

use std::fmt;

pub(super) use comfy_table::CellAlignment as Align;
use comfy_table::presets::NOTHING;

use super::escape::printable;

/// A table without borders, whose cells cannot control the terminal.
#[derive(Clone, Debug)]
pub(super) struct Table(comfy_table::Table);

impl Table {
    pub(super) fn new(columns: &[(&str, Align)]) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING);
        table.set_header(columns.iter().map(|(title, _)| title));
        for (column, (_, align)) in table.column_iter_mut().zip(columns) {
            column.set_padding((0, 2)).set_cell_alignment(*align);
        }
        Self(table)
    }

    /// Adds a row, which must have one cell per column.
    pub(super) fn push<const N: usize>(&mut self, cells: [String; N]) {
        assert_eq!(N, self.0.column_iter().len(), "a cell for each column");
        self.0.add_row(cells.map(|cell| printable(&cell)));
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.trim_fmt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_what_a_terminal_shows() {
        let mut table = Table::new(&[("NAME", Align::Left), ("LAG", Align::Right)]);
        table.push(["日本".to_owned(), "1".to_owned()]);
        table.push(["orders".to_owned(), "12345".to_owned()]);
        let expected = "\
NAME      LAG
日本        1
orders  12345";
        assert_eq!(table.to_string(), expected);
    }

    #[test]
    fn a_row_stays_on_one_line_without_trailing_spaces() {
        let mut table = Table::new(&[("ID", Align::Right), ("NOTE", Align::Left)]);
        assert_eq!(table.to_string(), "ID  NOTE");
        let long = "word ".repeat(100);
        table.push(["1".to_owned(), format!("{long}\n")]);
        table.push(["2".to_owned(), String::new()]);
        assert_eq!(table.to_string(), format!("ID  NOTE\n 1  {long}\\n\n 2"));
    }
}
