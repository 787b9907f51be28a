//! Tables, with their search form, filters and links to further pages.

use maud::{Html, html};

use super::units;
use crate::console::query::{Paged, Query};

/// The heading of a column. The caller must give the cells of a `Number` or `Sorted` column the CSS class `n`.
#[derive(Clone, Copy)]
pub enum Column<'a> {
    Text(&'a str),
    Number(&'a str),
    /// A number column whose heading links to this page with the given value of `sort`.
    Sorted(&'a str, &'a Query, &'a str),
}

/// Renders a table. `cells` renders the `td` elements of one row. If there are no rows, the text `empty` is shown instead.
pub fn table<T>(
    columns: &[Column<'_>],
    rows: &[T],
    empty: &str,
    cells: impl Fn(&T) -> Html,
) -> Html {
    html! {
        @if rows.is_empty() {
            p.empty { (empty) }
        } @else {
            div.scroll tabindex="0" { table {
                thead { tr { @for column in columns { (heading(*column)) } } }
                tbody { @for row in rows { tr { (cells(row)) } } }
            } }
        }
    }
}

fn heading(column: Column<'_>) -> Html {
    html! {
        @match column {
            Column::Text(label) => th { (label) },
            Column::Number(label) => th.n { (label) },
            Column::Sorted(label, query, order) => {
                @if query.get("sort") == order {
                    th.n aria-sort="descending" { a href=(query.link_with("sort", "")) { (label) " ↓" } }
                } @else {
                    th.n { a href=(query.link_with("sort", order)) { (label) } }
                }
            }
        }
    }
}

/// Renders a search form that sets the query parameter `q`, returns to the first page and keeps the other parameters.
pub fn search(query: &Query, placeholder: &str) -> Html {
    let kept = query
        .parameters()
        .filter(|(name, _)| !["q", "page"].contains(name));
    html! {
        form action=(query.path()) role="search" {
            @for (name, value) in kept { input type="hidden" name=(name) value=(value); }
            input type="search" name="q" value=(query.get("q")) placeholder=(placeholder) aria-label=(placeholder);
            button { "Search" }
        }
    }
}

/// Renders a row of tabs. Each links to this page with the query `parameter` set to one value. `choices` has their labels and values.
pub fn tabs(query: &Query, parameter: &str, choices: &[(&str, &str)]) -> Html {
    html! {
        div.tabs {
            @for (label, value) in choices {
                @let is_current = query.get(parameter) == *value;
                a href=(query.link_with(parameter, value)) aria-current=[is_current.then_some("true")] { (label) }
            }
        }
    }
}

pub fn pager<T>(query: &Query, paged: &Paged<T>) -> Html {
    let to = |page: usize| query.link_with("page", &page.to_string());
    html! {
        @if paged.page_count > 1 {
            div.pager {
                span { (units::length(paged.total)) " rows · page " (paged.page) " of " (paged.page_count) }
                @if paged.page > 1 {
                    a href=(to(1)) { "First" }
                    a href=(to(paged.page - 1)) rel="prev" { "Previous" }
                }
                @if paged.page < paged.page_count {
                    a href=(to(paged.page + 1)) rel="next" { "Next" }
                    a href=(to(paged.page_count)) { "Last" }
                }
            }
        }
    }
}
