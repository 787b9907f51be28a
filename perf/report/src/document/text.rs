//! Renders a document for a terminal or a file.

use super::Block;
use super::columns::{Column, Columns};

pub(super) fn render(blocks: &[Block], columns: Columns) -> String {
    let mut text = String::new();
    for block in blocks {
        let lines = match block {
            Block::Heading(heading) if text.is_empty() || text.ends_with("\n\n") => {
                columns.fit(heading)
            }
            Block::Heading(heading) => format!("\n{}", columns.fit(heading)),
            Block::Line(_, line) | Block::Command(line) => columns.fit(line),
            Block::Blank if text.ends_with("\n\n") => continue,
            Block::Blank => "\n".to_owned(),
            Block::Code(code) => format!("{}\n", code.trim_end()),
            Block::Table(table) => {
                let rows = table.head.iter().chain(&table.rows).cloned();
                columns.table(&table.columns, rows).to_string()
            }
            Block::Facts(facts) => {
                let row = |[name, value, note]: &[String; 3]| {
                    vec![format!("  {name}"), value.clone(), note.clone()]
                };
                columns
                    .table(
                        &[Column::Name, Column::Number, Column::Prose],
                        facts.iter().map(row),
                    )
                    .to_string()
            }
            Block::Chart(_) | Block::Links(..) | Block::Folded(..) => continue,
        };
        text += &lines;
    }
    text
}
