//! The template of all HTML reports. A page is one self-contained file with inline SVG charts and no scripts or network requests. It
//! supports light and dark mode and phone screens.
//!
//! This module has the style and the shared components, and knows nothing about a page's content. It runs on the main thread after the
//! measurements.

pub mod bars;
pub mod charts;
pub mod series;

use maud::{DOCTYPE, Html, html};

const STYLE: &str = include_str!("page.css");

/// A whole page; `body` comes below its heading.
pub fn page(heading: &str, body: &Html) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "corelog-perf: " (heading) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                h1 { (heading) }
                (body)
                footer { small { "Written by corelog-perf " (env!("CORELOG_BUILD_VERSION")) } }
            }
        }
    };
    page.into_string()
}

/// Renders the one-sentence result at the top of a page. Exactly one chart follows it.
pub fn answer(sentence: &str) -> Html {
    html! { p class="answer" { (sentence) } }
}

/// Renders the last section of a page: the command lines that produced it.
pub fn command_lines(lines: impl IntoIterator<Item = String>) -> Html {
    html! {
        h2 { "Command lines" }
        @for line in lines { pre class="command" { (line) } }
    }
}

/// A named value with a note below it.
pub fn row(name: &str, value: &str, note: &str) -> Html {
    html! {
        div class="row" {
            span { (name) }
            b { (value) }
            @if !note.is_empty() { small { (note) } }
        }
    }
}

/// Caveats for the values above them.
pub fn remarks(remarks: &[String]) -> Html {
    html! { @for remark in remarks { p class="remark" { (remark) } } }
}

/// Checks the layout rules that all HTML reports follow. The first chart's caption must start with `caption`.
#[cfg(test)]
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
    use super::*;

    #[test]
    fn a_page_is_self_contained_and_supports_phones_and_dark_mode() {
        let page = page("a", &html! { p { "b" } });
        assert!(page.starts_with("<!DOCTYPE html>") && page.ends_with("</html>"));
        assert!(page.contains("prefers-color-scheme: dark") && page.contains("width=device-width"));
        for loads in ["<script", "<link", "src=", "url(", "@import"] {
            assert!(!page.contains(loads), "the page has {loads}");
        }
    }

    #[test]
    fn text_is_never_taken_for_markup() {
        let page = page("a < b", &row("c & d", "<i>", "<script>"));
        assert!(page.contains("<h1>a &lt; b</h1>") && page.contains("c &amp; d"));
        assert!(!page.contains("<i>") && !page.contains("<script>"));
    }
}
