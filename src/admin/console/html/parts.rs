//! Small pieces of markup: names, badges, tiles and bars.

use std::borrow::Cow;

use maud::{Html, ToHtml, html};

use super::units;
use corelog_base::model::TopicName;

/// Longer names are shortened in HTML, because a client may choose names of 32 kB. The JSON has them in full.
const NAME_CHARS_MAX: usize = 250;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    Warn,
    Bad,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }

    /// This tone if `condition` holds, otherwise the plain tone.
    pub fn when(self, condition: bool) -> Self {
        if condition { self } else { Self::Plain }
    }
}

pub fn shortened(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(NAME_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// Renders a name that a client chose. `bdi` keeps any Unicode direction marks in it from reordering the text around it.
pub fn name(text: &str) -> Html {
    html! { bdi { (shortened(text)) } }
}

/// Renders a link to a topic's page, or plain text if the name is not a valid topic name: a group's assignment can name any text as a topic.
/// Valid names need no URL encoding.
pub fn topic_link(topic: &str) -> Html {
    if TopicName::new(topic).is_err() {
        return name(topic);
    }
    html! { a href={ "/topics/" (topic) } { (name(topic)) } }
}

pub fn badge(tone: Tone, text: &str) -> Html {
    html! { span class={ "badge " (tone.class()) } { (text) } }
}

/// One entry of a `dl.tiles` or a `dl.facts`.
pub fn fact(label: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (label) } dd { (value) } } }
}

pub fn toned_fact(tone: Tone, label: &str, value: impl ToHtml) -> Html {
    html! { div class=(tone.class()) { dt { (label) } dd { (value) } } }
}

/// A bar and its percentage. `ratio` is from 0 to 1.
pub fn share(tone: Tone, ratio: f64) -> Html {
    html! {
        span class={ "share " (tone.class()) } {
            svg viewBox="0 0 100 1" preserveAspectRatio="none" aria-hidden="true" {
                rect width=(format!("{:.1}", ratio.clamp(0.0, 1.0) * 100.0)) height="1" {}
            }
            span { (units::percent(ratio)) }
        }
    }
}

pub fn ids(nodes: &[i32]) -> String {
    let ids: Vec<_> = nodes.iter().map(i32::to_string).collect();
    ids.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_escaped_and_shortened_between_characters() {
        assert_eq!(
            name("<b>&\"").into_string(),
            "<bdi>&lt;b&gt;&amp;&quot;</bdi>"
        );
        assert_eq!(
            shortened(&"é".repeat(999)),
            "é".repeat(NAME_CHARS_MAX) + "…"
        );
        assert_eq!(topic_link("../x").into_string(), "<bdi>../x</bdi>");
    }
}
