//! Building blocks for what the user sees: text tables, HTML pages, charts and the progress bar.

pub mod columns;
pub mod page;
pub mod progress;

use std::fmt::Display;

/// A count with its noun: "1 partition", "2 partitions".
pub fn counted(count: impl Display, noun: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}
