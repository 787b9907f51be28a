//! The comparison as text.

use std::fmt::Write;

use super::comparison::{Cell, Comparison};
use crate::output::columns::{Column, Columns};
use crate::results::report::{number, promise};

pub fn text(comparison: &Comparison, columns: Columns) -> String {
    let mut head = String::new();
    write_head(&mut head, comparison).expect("writing to a string does not fail");
    let first = [Column::Name, Column::Name, Column::Range];
    let other = [Column::Range, Column::Number, Column::Prose];
    let others = comparison.sides.iter().skip(1).flat_map(|_| other);
    let laid_out: Vec<Column> = first.into_iter().chain(others).collect();
    let table = columns.table(&laid_out, rows(comparison));
    format!("{}{table}", columns.fit(&head))
}

fn write_head(out: &mut String, comparison: &Comparison) -> std::fmt::Result {
    for (number, side) in comparison.sides.iter().enumerate() {
        let runs = match side.runs {
            0 => "no valid run".to_owned(),
            1 => "one run".to_owned(),
            count => format!("median of {count} runs, with minimum and maximum"),
        };
        writeln!(out, "{}: {} ({runs})", letter(number), side.name)?;
        if !side.io_backends.is_empty() {
            writeln!(out, "  I/O backend: {}", side.io_backends.join(", "))?;
        }
        if let Some(is_synced) = side.synced_before_ack {
            writeln!(out, "  {}", promise(is_synced))?;
        }
        for checks in &side.checks {
            writeln!(out, "  {}", checks.in_words())?;
        }
    }
    for left_out in comparison.sides.iter().flat_map(|side| &side.left_out) {
        writeln!(out, "excluded: {left_out}")?;
    }
    for lagged in comparison.sides.iter().flat_map(|side| &side.lagged) {
        writeln!(out, "upper bound: {lagged}")?;
    }
    for differing in &comparison.differing {
        writeln!(out, "conditions differ: {differing}")?;
    }
    writeln!(out)
}

/// Each step or read gets a heading, then a row per metric: the first side's value, and each other side's value, ratio and verdict.
fn rows(comparison: &Comparison) -> Vec<Vec<String>> {
    let mut head = vec![String::new(), "unit".to_owned(), letter(0)];
    for side in 1..comparison.sides.len() {
        head.extend([letter(side), format!("{}/A", letter(side)), String::new()]);
    }
    let mut rows = vec![head];
    let mut last = None;
    for row in &comparison.rows {
        if last.replace(&row.phase) != Some(&row.phase) {
            rows.push(vec![row.phase.clone()]);
        }
        let mut line = vec![format!("  {}", row.metric), row.unit.to_owned()];
        for (side, cell) in row.cells.iter().enumerate() {
            line.push(value(cell));
            if side > 0 {
                line.extend(against_first(cell));
            }
        }
        rows.push(line);
    }
    rows
}

fn value(cell: &Option<Cell>) -> String {
    match cell {
        None => "-".to_owned(),
        Some(cell) if cell.values.len() == 1 => number(cell.median),
        Some(cell) => format!(
            "{} ({}-{})",
            number(cell.median),
            number(cell.min),
            number(cell.max)
        ),
    }
}

/// The two table cells that compare a value with the first side: the ratio and the verdict.
fn against_first(cell: &Option<Cell>) -> [String; 2] {
    match cell.as_ref().and_then(|cell| cell.against_first) {
        None => Default::default(),
        Some(difference) => [difference.shown_ratio(), difference.in_words()],
    }
}

/// Labels the sides A, B, C and so on, and with numbers after Z.
pub fn letter(side: usize) -> String {
    match u8::try_from(side).ok().filter(|side| *side < 26) {
        Some(side) => char::from(b'A' + side).to_string(),
        None => side.to_string(),
    }
}
