//! Parses the query string of a page, builds links from it, and paginates lists.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Serialize;

const ROWS_DEFAULT: usize = 50;
const ROWS_MAX: usize = 1_000;

/// The path of a page, without `/api`, and its parameters.
#[derive(Clone, Debug, Default)]
pub(super) struct Query {
    path: String,
    parameters: BTreeMap<String, String>,
}

/// One page of a list.
#[derive(Debug, Serialize)]
pub(super) struct Paged<T> {
    /// The number of rows on all pages.
    pub(super) total: usize,
    /// The page number, starting at 1.
    pub(super) page: usize,
    pub(super) page_count: usize,
    pub(super) rows: Vec<T>,
}

impl Query {
    pub(super) fn parse(path: &str, query: &str) -> Self {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Self {
            path: path.to_owned(),
            parameters: pairs
                .map(|(name, value)| (decode(name), decode(value)))
                .collect(),
        }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// The value of the query parameter `name`, or an empty string if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        let parameters = self.parameters.iter();
        parameters.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// A test for whether a name contains the search text `q`, ignoring case.
    pub(super) fn search(&self) -> impl Fn(&str) -> bool + use<> {
        let wanted = self.get("q").trim().to_lowercase();
        move |name| wanted.is_empty() || name.to_lowercase().contains(&wanted)
    }

    /// A link to this page with one parameter changed. Any change other than of the page number leads to the first page.
    pub(super) fn link_with(&self, name: &str, value: &str) -> String {
        let kept = self
            .parameters()
            .filter(|(other, _)| ![name, "page"].contains(other));
        link(&self.path, kept.chain([(name, value)]))
    }

    pub(super) fn json_link(&self) -> String {
        let path = if self.path == "/" {
            "/overview"
        } else {
            &self.path
        };
        link(&format!("/api{path}"), self.parameters())
    }

    /// The rows that `page` and `limit` select. A number out of range selects the nearest valid value.
    pub(super) fn page_of<T>(&self, rows: Vec<T>) -> Paged<T> {
        let limit = self
            .get("limit")
            .parse()
            .unwrap_or(ROWS_DEFAULT)
            .clamp(1, ROWS_MAX);
        let page_count = rows.len().div_ceil(limit).max(1);
        let page = self
            .get("page")
            .parse()
            .unwrap_or(1_usize)
            .clamp(1, page_count);
        Paged {
            total: rows.len(),
            page,
            page_count,
            rows: rows
                .into_iter()
                .skip((page - 1) * limit)
                .take(limit)
                .collect(),
        }
    }
}

impl<T> Paged<T> {
    pub(super) fn map<U>(self, convert: impl FnMut(T) -> U) -> Paged<U> {
        Paged {
            total: self.total,
            page: self.page,
            page_count: self.page_count,
            rows: self.rows.into_iter().map(convert).collect(),
        }
    }
}

/// Builds a URL from `path` and percent-encoded query parameters. It leaves out parameters with an empty value.
pub(super) fn link<'a>(
    path: &str,
    parameters: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> String {
    let (mut link, mut separator) = (path.to_owned(), '?');
    for (name, value) in parameters {
        if !value.is_empty() {
            link.push(std::mem::replace(&mut separator, '&'));
            encode(name, &mut link);
            link.push('=');
            encode(value, &mut link);
        }
    }
    link
}

fn encode(text: &str, link: &mut String) {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    link.extend(utf8_percent_encode(text, ESCAPED));
}

/// Percent-decodes a part of a query string. Like a browser, it keeps a `%` that starts no valid escape.
fn decode(text: &str) -> String {
    let text = text.replace('+', " ");
    percent_decode_str(&text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_a_link() {
        let name = "<a href=\"x\">&?#%+ /..é\n";
        let link = link("/group", [("id", name), ("q", "")]);
        assert!(!link.contains(['<', '"', '#', ' ', '&']), "{link}");
        let (path, query) = link.split_once('?').unwrap();
        assert_eq!(Query::parse(path, query).get("id"), name);
    }

    #[test]
    fn malformed_escapes_stay_text() {
        assert_eq!(decode("a+b%2%zz%ff%"), "a b%2%zz\u{fffd}%");
    }

    #[test]
    fn page_numbers_and_limits_out_of_range_select_the_nearest_valid_ones() {
        let page = |query| {
            let paged = Query::parse("/", query).page_of((0..2_010).collect());
            (paged.page, paged.rows[0], paged.rows.len())
        };
        assert_eq!(page("page=2"), (2, 50, 50));
        assert_eq!(page("page=0&limit=0"), (1, 0, 1));
        assert_eq!(page("page=-1&limit=x"), (1, 0, 50));
        assert_eq!(
            page("page=18446744073709551615&limit=99999"),
            (3, 2_000, 10)
        );
    }

    #[test]
    fn a_new_order_keeps_the_search_and_returns_to_the_first_page() {
        let query = Query::parse("/topics", "q=a&page=3&sort=rate");
        assert_eq!(query.link_with("sort", "size"), "/topics?q=a&sort=size");
        assert_eq!(query.link_with("page", "4"), "/topics?q=a&sort=rate&page=4");
    }
}
