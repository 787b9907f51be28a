//! The HTML that the pages share: the document around them, tables, charts and units.
//!
//! Owns: the markup and the style sheet. All text passes through `maud`, which escapes it.
//! Must never know: where the data comes from.
//! Runs on: the console's worker thread, and the admin thread for error pages.
//! After a crash: nothing survives.

pub(super) mod chart;
pub(super) mod parts;
pub(super) mod table;
pub(super) mod units;

use axum::http::StatusCode;
use maud::{DOCTYPE, Html, html};

use super::pages::{Context, Page};
use super::survey::Coverage;
use corelog_base::model::Principal;
use corelog_mirror::STATE_TOPIC;

pub(super) const STYLE: &str = include_str!("style.css");
pub(crate) const STYLE_PATH: &str = "/console.css";

const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E\
    %3Cpath d='M2 3h12M2 8h12M2 13h7' stroke='%234f6bed' stroke-width='3' stroke-linecap='round'/%3E%3C/svg%3E";

/// The path of the Schemas section, which is shown only on a node with a schema registry.
const SCHEMAS_PATH: &str = "/subjects";

/// The path of the Mirrors section, which is shown once a mirror has run.
const MIRRORS_PATH: &str = "/mirrors";

/// The sections that need Describe on the cluster.
pub(super) const CLUSTER_PATHS: [&str; 3] = ["/brokers", "/moves", "/node"];

/// The label and the path of each section, and the prefix of the paths that belong to it.
const SECTIONS: [(&str, &str, &str); 9] = [
    ("Overview", "/", "/overview"),
    ("Brokers", "/brokers", "/brokers"),
    ("Topics", "/topics", "/topics"),
    ("Partitions", "/partitions", "/partitions"),
    ("Groups", "/groups", "/group"),
    ("Schemas", SCHEMAS_PATH, "/subject"),
    ("Mirrors", MIRRORS_PATH, MIRRORS_PATH),
    ("Moves", "/moves", "/moves"),
    ("This node", "/node", "/node"),
];

/// A page that is still waiting for its survey (the queries to other brokers) reloads after this time.
const PENDING_RELOAD_SECONDS: u32 = 2;

/// A page that the node refuses only for now, as during its start, reloads after this time.
const REFUSED_RELOAD_SECONDS: u32 = 10;

pub(super) fn document(context: &Context, page: &impl Page) -> Html {
    let (path, node) = (context.query.path(), &context.console.node);
    let is_pending = page
        .coverage()
        .is_some_and(|coverage| coverage.age_seconds.is_none());
    let reload_seconds = is_pending
        .then_some(PENDING_RELOAD_SECONDS)
        .or(page.reload_seconds());
    let sees_cluster = context.viewer.sees_cluster();
    let is_shown = |section| match section {
        SCHEMAS_PATH => node.registry.is_some(),
        MIRRORS_PATH => context
            .view
            .as_ref()
            .is_some_and(|view| view.image.topic(STATE_TOPIC).is_some()),
        _ => sees_cluster || !CLUSTER_PATHS.contains(&section),
    };
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(&page.title(), reload_seconds))
            body {
                aside {
                    a.brand href="/" { img src=(ICON) alt="" width="20" height="20"; "Corelog" }
                    nav {
                        @for (label, target, prefix) in SECTIONS {
                            @let is_current = path == target || path.starts_with(prefix);
                            @if is_shown(target) {
                                a href=(target) aria-current=[is_current.then_some("page")] { (label) }
                            }
                        }
                    }
                    p.about {
                        span { "node " (node.config.node_id) " · " (node.readiness.phase()) }
                        span { "version " (env!("CARGO_PKG_VERSION")) }
                        span { "commit " (crate::commit::short_commit()) }
                    }
                }
                main {
                    header {
                        h1 { (parts::name(&page.title())) }
                        span.links {
                            (signed_in(context.viewer.user()))
                            @if !page.is_error() { a href=(context.query.json_link()) { "JSON" } }
                            @if sees_cluster { a href="/metrics" { "Metrics" } }
                        }
                    }
                    (page.headline())
                    @if let Some(coverage) = page.coverage() { (gaps(coverage)) }
                    (page.body(&context.query))
                    @if let Some(age) = page.coverage().and_then(|coverage| coverage.age_seconds) {
                        footer { "The brokers were last asked " (units::duration(age.floor())) " ago. A dash means that the value is unknown." }
                    }
                }
            }
        }
    }
}

/// A page without sections or facts about the node, for a request that is not admitted.
pub(super) fn refusal(status: StatusCode, reason: &str, user: Option<&Principal>) -> Html {
    let title = status.canonical_reason().unwrap_or_default();
    let is_temporary = status == StatusCode::SERVICE_UNAVAILABLE;
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(title, is_temporary.then_some(REFUSED_RELOAD_SECONDS)))
            body {
                aside { span.brand { img src=(ICON) alt="" width="20" height="20"; "Corelog" } }
                main {
                    header { h1 { (title) } span.links { (signed_in(user)) } }
                    p.empty { (reason) }
                }
            }
        }
    }
}

fn head(title: &str, reload_seconds: Option<u32>) -> Html {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            @if let Some(seconds) = reload_seconds { meta http-equiv="refresh" content=(seconds); }
            title { (parts::shortened(title)) " · Corelog" }
            link rel="icon" href=(ICON);
            link rel="stylesheet" href=(STYLE_PATH);
        }
    }
}

fn signed_in(user: Option<&Principal>) -> Html {
    html! {
        small { @if let Some(user) = user { "Signed in as " (parts::name(&user.to_string())) } @else { "Not signed in" } }
    }
}

fn gaps(coverage: &Coverage) -> Html {
    html! {
        @if coverage.age_seconds.is_none() {
            p.notice { "The brokers have not answered yet. This page reloads by itself." }
        }
        @for silent in &coverage.silent_brokers {
            p.notice.warn { strong { "Broker " (silent.broker) " did not answer" } ", so some values are missing: " (parts::name(&silent.error)) }
        }
    }
}
