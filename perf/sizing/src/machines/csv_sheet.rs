//! Reads a machine list from CSV. It detects the separator and the header row by picking those that yield the most known column names.
//!
//! `csv-nose` 2.0 finds the separator, but goes by the shape of the rows. It takes a title for the
//! header if the title has as many cells, as in a spreadsheet's export, or if a note follows.

use std::cmp::Reverse;

use super::field::Header;
use super::sheet::{Cell, Place, Problem, Sheet};

const SEPARATORS: [u8; 4] = *b",;\t|";

/// The header row must have at least this many known column names. A row with fewer is taken for a title.
const KNOWN_HEADERS_MIN: usize = 2;

/// The header row must be among this many rows at the start of the file.
const TITLE_ROWS_MAX: usize = 50;

struct Record {
    line: usize,
    cells: Vec<String>,
}

impl Record {
    fn place(&self, column: usize) -> Place {
        Place {
            line: self.line,
            column,
        }
    }

    fn is_comment(&self) -> bool {
        self.cells[0].starts_with('#') && self.cells[0] != "#"
    }

    fn known_header_count(&self) -> usize {
        let known = self.cells.iter().filter_map(|cell| Header::parse(cell));
        known.count()
    }
}

/// Parses the CSV text, whose line endings must already be normalized to `\n`.
pub fn parse(text: &str) -> Result<Sheet, Problem> {
    let declared = declared_separator(text);
    let separators = declared.map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
    let mut best: Option<(usize, usize, u8, Vec<Record>)> = None;
    for separator in separators {
        let mut records = records(text, separator)?;
        records.retain(|record| declared.is_none() || record.line > 1);
        let counts = records
            .iter()
            .take(TITLE_ROWS_MAX)
            .map(Record::known_header_count);
        if let Some((index, count)) = counts.enumerate().min_by_key(|(_, count)| Reverse(*count))
            && count >= KNOWN_HEADERS_MIN
            && best.as_ref().is_none_or(|(most, ..)| count > *most)
        {
            best = Some((count, index, separator, records));
        }
    }
    let Some((_, index, separator, records)) = best else {
        return Err(Problem::of_file(
            "found no header row; expected one such as: name,cores,memory,disk_space,disk_rate,nic,price_per_month",
        ));
    };
    let (header, body) = (&records[index], &records[index + 1..]);
    let mut body: Vec<&Record> = body
        .iter()
        .filter(|record| !record.is_comment() && record.cells != header.cells)
        .collect();
    check_widths(header, &body)?;
    let with_units = body.first().and_then(|first| with_units(header, first));
    if with_units.is_some() {
        body.remove(0);
    }
    let header = with_units.as_ref().unwrap_or(header);
    Ok(Sheet {
        other_keys: Vec::new(),
        title: title(&records[..index]),
        rows: body.iter().map(|record| cells(header, record)).collect(),
        prefers_decimal_point: separator == b',',
    })
}

/// The separator that a first line such as `sep=;` declares, which is Excel's convention.
fn declared_separator(text: &str) -> Option<u8> {
    let line = text.lines().next()?.trim_matches('"');
    let (key, rest) = line.split_at_checked("sep=".len())?;
    rest.bytes()
        .next()
        .filter(|_| key.eq_ignore_ascii_case("sep="))
}

/// Splits the text into rows of cells, and drops the rows without any text.
fn records(text: &str, separator: u8) -> Result<Vec<Record>, Problem> {
    let reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut records = Vec::new();
    for record in reader.into_records() {
        let record = record.map_err(|error| Problem::of_file(error.to_string()))?;
        let position = record.position().expect("the reader sets positions");
        // Add the empty lines before this row to its line number, because the `csv` crate reports the position before it skipped them.
        let after = text.as_bytes()[position.byte() as usize..].iter();
        let line = position.line() as usize + after.take_while(|byte| **byte == b'\n').count();
        let cells: Vec<String> = record.iter().map(clean).collect();
        if cells.iter().any(|cell| !cell.is_empty()) {
            records.push(Record { line, cells });
        }
    }
    Ok(records)
}

/// Strips the quotes and collapses the whitespace of a cell. The `csv` crate keeps quotes that follow a space, and line breaks in a cell.
fn clean(cell: &str) -> String {
    let words: Vec<&str> = cell.trim().trim_matches('"').split_whitespace().collect();
    words.join(" ")
}

/// If `next`, the row after the header, holds units, returns the header row with those units appended to its names.
fn with_units(header: &Record, next: &Record) -> Option<Record> {
    let joined = |(index, name): (usize, &String)| {
        let unit = next.cells.get(index).filter(|unit| !unit.is_empty());
        unit.map(|unit| format!("{name} ({unit})"))
            .filter(|joined| Header::parse(joined).is_some())
            .unwrap_or_else(|| name.clone())
    };
    let cells: Vec<String> = header.cells.iter().enumerate().map(joined).collect();
    let has_number = next.cells.concat().contains(|c: char| c.is_ascii_digit());
    (!has_number && cells != header.cells).then_some(Record {
        line: header.line,
        cells,
    })
}

/// Rejects a row with more cells than the header. An unquoted decimal comma adds a cell, and shifts later cells under the wrong headers.
fn check_widths(header: &Record, body: &[&Record]) -> Result<(), Problem> {
    let filled = |record: &Record| record.cells.iter().rposition(|cell| !cell.is_empty());
    let narrowest = body.iter().map(|record| record.cells.len()).min();
    let width_max = header.cells.len().max(narrowest.unwrap_or(0));
    let is_too_wide =
        |record: &Record| filled(record) > filled(header) || record.cells.len() > width_max;
    match body.iter().find(|record| is_too_wide(record)) {
        Some(record) => Err(Problem::at(
            record.place(filled(header).unwrap_or(0) + 2),
            "this column has no header; if a value contains the separator, put it in double quotes",
        )),
        None => Ok(()),
    }
}

fn title(records: &[Record]) -> Option<String> {
    let cells = records.first()?.cells.iter().map(String::as_str);
    let words: Vec<&str> = cells.filter(|cell| !cell.is_empty()).collect();
    Some(words.join(", ").trim_start_matches(['#', ' ']).to_owned())
}

fn cells(header: &Record, record: &Record) -> Vec<Cell> {
    let named = header
        .cells
        .iter()
        .enumerate()
        .filter(|(_, name)| !name.is_empty());
    named
        .map(|(index, name)| Cell {
            header: name.clone(),
            text: record.cells.get(index).cloned().unwrap_or_default(),
            place: record.place(index + 1),
        })
        .collect()
}
