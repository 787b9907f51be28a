//! Renders a document as one self-contained page, with inline SVG charts and no scripts or network
//! requests. It supports light and dark mode and phone screens.

use maud::{DOCTYPE, Html, html};

use super::charts::Chart;
use super::columns::Column;
use super::{Block, Table, Tone};

const STYLE: &str = include_str!("page.css");

pub(super) fn page(title: &str, blocks: &[Block], version: &str) -> String {
    let is_failure = |block: &&Block| matches!(block, Block::Line(Tone::Failure, _));
    let (failures, mut blocks): (Vec<_>, Vec<_>) = blocks.iter().partition(is_failure);
    let below_answer = usize::from(matches!(blocks.first(), Some(Block::Line(Tone::Answer, _))));
    blocks.splice(below_answer..below_answer, failures);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "corelog-perf: " (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                h1 { (title) }
                (body(&blocks))
                footer { small { "Written by corelog-perf " (version) } }
            }
        }
    };
    page.into_string()
}

/// Neighbouring items form one list, and neighbouring charts one grid.
fn body(blocks: &[&Block]) -> Html {
    let belong_together = |one: &&Block, next: &&Block| {
        matches!((one, next), (Block::Chart(_), Block::Chart(_)))
            || item(one).and(item(next)).is_some()
    };
    html! {
        @for group in blocks.chunk_by(belong_together) {
            @if item(group[0]).is_some() {
                ul { @for (tone, text) in group.iter().filter_map(|block| item(block)) { li class=[class(tone)] { (text) } } }
            } @else if let [only] = group {
                (block(only))
            } @else {
                div class="charts" { @for chart in group { (block(chart)) } }
            }
        }
    }
}

fn item(block: &Block) -> Option<(Tone, &str)> {
    let Block::Line(tone, text) = block else {
        return None;
    };
    Some((*tone, text.strip_prefix("  ").or(text.strip_prefix("- "))?))
}

fn class(tone: Tone) -> Option<&'static str> {
    match tone {
        Tone::Answer => Some("answer"),
        Tone::Plain => None,
        Tone::Note => Some("soft"),
        Tone::Remark => Some("remark"),
        Tone::Bad | Tone::Failure => Some("bad"),
    }
}

fn block(block: &Block) -> Html {
    html! {
        @match block {
            Block::Heading(text) => h2 { (text) },
            Block::Line(tone, text) => p class=[class(*tone)] { (text) },
            Block::Blank => {},
            Block::Code(text) => pre { (text) },
            Block::Command(text) => pre class="command" { (text) },
            Block::Table(content) => div class="wide" { (table(content)) },
            Block::Facts(facts) => @for [name, value, note] in facts {
                div class="row" { span { (name) } b { (value) } @if !note.is_empty() { small { (note) } } }
            },
            Block::Chart(chart) => (figure(chart)),
            Block::Links(text, links) => p class="soft" {
                (text) @for (label, target) in links { " " a href=(target) { (label) } }
            },
            Block::Folded(title, blocks) => details { summary { (title) } (body(&Vec::from_iter(blocks))) },
        }
    }
}

fn table(table: &Table) -> Html {
    let is_number = |column: &Column| matches!(column, Column::Number | Column::Range);
    html! {
        table {
            @if let Some(head) = &table.head {
                tr { @for (name, column) in head.iter().zip(&table.columns) { th class=[is_number(column).then_some("number")] { (name.trim()) } } }
            }
            @for row in &table.rows {
                tr {
                    @if let [heading] = &row[..] {
                        td class="step" colspan=(table.columns.len()) { (heading) }
                    } @else {
                        @for (cell, column) in row.iter().zip(&table.columns) { (table_cell(cell, *column, (table.is_bad)(cell))) }
                    }
                }
            }
        }
    }
}

fn table_cell(text: &str, column: Column, is_bad: bool) -> Html {
    let kind = match column {
        Column::Name if text.starts_with(' ') => "inner",
        Column::Name => "name",
        Column::Number => "number",
        Column::Range => "range",
        Column::Prose => "prose",
    };
    html! { td class={ (kind) @if is_bad { " bad" } } { (text.trim()) } }
}

fn figure(chart: &Chart) -> Html {
    html! {
        figure {
            h3 { (chart.caption) }
            (Html::from_already_escaped(chart.svg.clone()))
            figcaption {
                @for series in &chart.key {
                    span class="key" { i style={ "background: " (series.css_colour()) } {} (series.name) }
                }
            }
        }
    }
}

/// Checks the layout rules that all HTML reports follow. The first chart's caption must start with `caption`.
#[cfg(any(test, feature = "testing"))]
#[track_caller]
pub fn assert_layout(page: &str, caption: &str) {
    let (_, body) = page.split_once("</h1>").expect("a heading");
    assert!(body.starts_with("<p class=\"answer\">"), "{body}");
    let opening = body.split("<h2").next().expect("a first part");
    assert_eq!(opening.matches("<figure>").count(), 1, "{opening}");
    assert!(
        opening.contains(&format!("<figure><h3>{caption}")),
        "{opening}"
    );
    assert!(!opening.contains("<table"), "{opening}");
    if let Some((_, after)) = body.split_once("<pre class=\"command\">") {
        assert!(
            !after.contains("<h2") && !after.contains("<figure>"),
            "{after}"
        );
    }
    let mut colours = std::collections::BTreeMap::new();
    for key in body.split("<span class=\"key\">").skip(1) {
        let (colour, rest) = key.split_once("</i>").expect("a colour");
        let (name, _) = rest.split_once("</span>").expect("a name");
        assert_eq!(*colours.entry(name).or_insert(colour), colour, "{name}");
    }
}

#[cfg(test)]
mod tests {

    use crate::document::columns::Columns;
    use crate::document::{Document, Table, View};

    struct Sample;

    impl View for Sample {
        fn title(&self) -> String {
            "<title>".to_owned()
        }

        fn lay_out(&self, out: &mut Document) {
            out.answer("It works.");
            out.heading("Rates");
            out.table(
                Table::of_numbers(["", "MB/s"]).rows([vec!["<max>".to_owned(), "12".to_owned()]]),
            );
            out.failure("A <broker> stopped.");
            out.on_page(|out| out.note("A detail."));
        }
    }

    #[test]
    fn the_text_has_the_blocks_in_order_without_the_details_of_the_page() {
        let expected = "It works.\n\nRates\n       MB/s\n<max>    12\nA <broker> stopped.\n";
        assert_eq!(Sample.text(Columns::OF_A_FILE), expected);
    }

    #[test]
    fn the_page_escapes_all_text_and_shows_failures_below_the_answer() {
        let page = Sample.html("1.2.3");
        let opening = "<h1>&lt;title&gt;</h1><p class=\"answer\">It works.</p><p class=\"bad\">A &lt;broker&gt; stopped.</p><h2>";
        for part in [
            opening,
            "&lt;max&gt;",
            "A detail.",
            "Written by corelog-perf 1.2.3",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
