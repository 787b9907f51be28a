//! The log directories of a broker, on `/brokers` and `/node`.

use maud::{Html, html};
use serde::Serialize;

use super::Context;
use crate::console::html::parts::{self, Tone, badge};
use crate::console::html::table::Column::{self, Number, Text};
use crate::console::html::table::table;
use crate::console::html::units::{self, UNKNOWN, known, length};
use crate::console::lock;
use crate::log_dirs;
use corelog_client::directories::Directory;
use corelog_metadata::health::NEARLY_FULL_RATIO;

const COLUMNS: [Column<'_>; 4] = [
    Text("Directory"),
    Text("State"),
    Text("Used"),
    Number("Free space"),
];

#[derive(Clone, Serialize)]
pub(super) struct LogDirRow {
    path: String,
    pub state: State,
    /// Whether the directory holds the metadata log.
    is_home: bool,
    /// As `df` counts it: the blocks that the file system reserves are neither used nor free. `null` if the directory is offline.
    pub used_ratio: Option<f64>,
    pub free_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Online,
    Cordoned,
    Full,
    Offline,
}

/// A log directory of this node, with the details that are not available for other brokers.
#[derive(Serialize)]
pub(super) struct OwnLogDirRow {
    #[serde(flatten)]
    pub row: LogDirRow,
    /// Why the directory is offline.
    failure: Option<String>,
    replica_count: usize,
    incoming_count: usize,
    /// The estimated time until the directory is full. `null` if it does not grow, or is offline.
    seconds_until_full: Option<f64>,
}

impl State {
    fn of(is_offline: bool, is_full: bool, is_cordoned: bool) -> Self {
        if is_offline {
            Self::Offline
        } else if is_full {
            Self::Full
        } else if is_cordoned {
            Self::Cordoned
        } else {
            Self::Online
        }
    }
}

impl LogDirRow {
    pub fn reported(directory: &Directory) -> Self {
        let space = directory.space.filter(|_| !directory.is_offline);
        let free_bytes = space.map(|space| space.usable_bytes);
        Self {
            path: directory.path.clone(),
            is_home: directory.is_home,
            state: State::of(
                directory.is_offline,
                free_bytes == Some(0),
                directory.is_cordoned,
            ),
            used_ratio: directory.used_ratio(),
            free_bytes,
        }
    }

    fn cells(&self) -> Html {
        let (tone, state) = match self.state {
            State::Online => (Tone::Good, "online"),
            State::Cordoned => (Tone::Plain, "cordoned"),
            State::Full => (Tone::Bad, "full"),
            State::Offline => (Tone::Bad, "offline"),
        };
        html! {
            td { (parts::name(&self.path)) @if self.is_home { " " (badge(Tone::Plain, "home")) } }
            td { (badge(tone, state)) }
            td {
                @match self.used_ratio {
                    Some(ratio) => (parts::share(Tone::Warn.when(ratio >= NEARLY_FULL_RATIO), ratio)),
                    None => (UNKNOWN),
                }
            }
            td.n { (known(self.free_bytes, units::size)) }
        }
    }
}

pub(super) fn own_rows(context: &Context) -> Vec<OwnLogDirRow> {
    let node = &context.console.node;
    let growth = lock(&node.growth);
    let mut rows = Vec::new();
    for status in log_dirs::statuses(&node.metrics) {
        let space = log_dirs::space(&status);
        let is_full = status.space.guard_level > 0;
        rows.push(OwnLogDirRow {
            failure: status.failure.as_deref().map(str::to_owned),
            replica_count: status.replica_count,
            incoming_count: status.incoming_count,
            seconds_until_full: (growth.seconds_until_full_in(&status)).filter(|it| it.is_finite()),
            row: LogDirRow {
                state: State::of(status.failure.is_some(), is_full, status.is_cordoned),
                path: status.path,
                is_home: status.is_home,
                used_ratio: space.map(|space| space.used_ratio()),
                free_bytes: space.map(|space| space.free_bytes),
            },
        });
    }
    rows
}

/// Renders the log directories of all brokers. Each of `rows` is a node id and one of its directories.
pub(super) fn cluster_table(rows: &[(i32, &LogDirRow)]) -> Html {
    let columns = [&[Text("Node")], &COLUMNS[..]].concat();
    table(
        &columns,
        rows,
        "",
        |(node, row)| html! { td { "Node " (node) } (row.cells()) },
    )
}

pub(super) fn own_table(rows: &[OwnLogDirRow]) -> Html {
    let own = ["Replicas", "Moving in", "Time until full"].map(Number);
    html! {
        (table(&[&COLUMNS[..], &own].concat(), rows, "", |own| html! {
            (own.row.cells())
            td.n { (length(own.replica_count)) }
            td.n { (length(own.incoming_count)) }
            td.n { (known(own.seconds_until_full, units::duration)) }
        }))
        @for own in rows {
            @if let Some(why) = &own.failure { p.hint { (parts::name(&own.row.path)) " is offline: " (parts::name(why)) } }
        }
    }
}
