//! The moves between log directories that a command proposes, as text and as JSON.

use std::fmt;

use indicatif::DecimalBytes;
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::reassign::cost::Cost;
use crate::cli::reassign::proposal::{MOVES_SHOWN_MAX, MoveState, write_tables};
use crate::cli::reassign::survey::Survey;
use crate::cli::table::{Align, Table};
use corelog_base::model::{NodeId, counted};
use corelog_client::directories::Directory;
use corelog_client::metadata::TopicPartition;

#[derive(Debug, Default)]
pub(in crate::cli::reassign) struct DiskProposal {
    pub moves: Vec<DiskMove>,
    pub notes: Vec<String>,
    /// The usage before and after the moves, for each online log directory of the brokers that have moves.
    loads: Vec<LoadChange>,
    pub cost: Cost,
}

#[derive(Clone, Debug)]
pub(in crate::cli::reassign) struct DiskMove {
    pub broker: NodeId,
    pub name: TopicPartition,
    pub source: String,
    pub target: String,
    pub size_bytes: u64,
    pub copied_bytes: u64,
    pub state: MoveState,
}

#[derive(Debug, Serialize)]
struct LoadChange {
    broker: i32,
    path: String,
    before: Load,
    after: Load,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Load {
    replicas: usize,
    bytes: u64,
    used_ratio: Option<f64>,
}

impl DiskMove {
    /// Plans a move of the replica `name`, which must be in `source`.
    pub fn new(
        broker: NodeId,
        name: &TopicPartition,
        source: &Directory,
        target: &Directory,
    ) -> Self {
        Self {
            broker,
            name: name.clone(),
            source: source.path.clone(),
            target: target.path.clone(),
            size_bytes: source.replica_sizes[name],
            copied_bytes: 0,
            state: MoveState::Planned,
        }
    }

    /// The moves that a broker with these directories is running.
    pub fn in_progress(broker: NodeId, directories: &[Directory]) -> Vec<Self> {
        let mut moves = Vec::new();
        for target in directories {
            for (name, copied_bytes) in &target.incoming {
                let source = directories
                    .iter()
                    .find(|it| it.replica_sizes.contains_key(name));
                moves.extend(source.map(|source| Self {
                    copied_bytes: *copied_bytes,
                    state: MoveState::InProgress,
                    ..Self::new(broker, name, source, target)
                }));
            }
        }
        moves
    }

    pub fn to_json(&self) -> Value {
        json!({
            "topic": self.name.topic,
            "partition": self.name.partition,
            "broker": self.broker.0,
            "log_dir": self.target,
            "previous_log_dir": self.source,
            "copy_bytes": self.size_bytes,
            "copied_bytes": self.copied_bytes,
            "state": self.state,
        })
    }

    pub fn table(moves: &[Self]) -> Table {
        let mut table = Table::new(&[
            ("PARTITION", Align::Left),
            ("BROKER", Align::Left),
            ("FROM", Align::Left),
            ("TO", Align::Left),
            ("COPY", Align::Right),
        ]);
        for proposed in moves {
            let mut size = DecimalBytes(proposed.size_bytes).to_string();
            if proposed.state == MoveState::InProgress {
                size = format!("{} of {size}", DecimalBytes(proposed.copied_bytes));
            }
            table.push([
                proposed.name.to_string(),
                proposed.broker.to_string(),
                proposed.source.clone(),
                proposed.target.clone(),
                size,
            ]);
        }
        table
    }
}

impl DiskProposal {
    pub fn new(survey: &Survey, moves: Vec<DiskMove>, throttle: Option<u64>) -> Self {
        let mut loads = Vec::new();
        let copy_bytes = moves.iter().map(|proposed| proposed.size_bytes).sum();
        let mut cost = Cost::new(copy_bytes, throttle);
        for (node, broker) in &survey.brokers {
            let own: Vec<_> = moves.iter().filter(|it| it.broker == *node).collect();
            let transfers = own
                .iter()
                .map(|proposed| survey.transfer(&proposed.name, proposed.size_bytes));
            cost.add(transfers.collect());
            let all = &broker.directories;
            let shown = all.iter().filter(|it| !own.is_empty() && !it.is_offline);
            loads.extend(shown.map(|directory| LoadChange::of(*node, directory, all, &own)));
        }
        Self {
            moves,
            notes: Vec::new(),
            loads,
            cost,
        }
    }

    pub fn count(&self, state: MoveState) -> usize {
        self.moves.iter().filter(|it| it.state == state).count()
    }

    /// Adds these moves to the JSON of the moves between brokers.
    pub fn add_to_json(&self, plan: &mut Value) {
        plan["log_dir_moves"] = self.moves.iter().map(DiskMove::to_json).collect();
        plan["log_dirs"] = json!(self.loads);
        let cost = &self.cost;
        let needed = &mut plan["needed_throttle_bytes_per_second"];
        *needed = json!(needed.as_u64().max(cost.needed_throttle()));
        for (total, added) in [
            ("copy_bytes", cost.copy_bytes),
            ("estimated_seconds", cost.estimated_seconds()),
        ] {
            plan[total] = json!(plan[total].as_u64().unwrap_or(0) + added);
        }
        if let Some(notes) = plan["notes"].as_array_mut() {
            notes.extend(self.notes.iter().map(|note| json!(note)));
        }
    }

    fn loads_table(&self) -> Table {
        let titles = ["BROKER", "DIRECTORY", "REPLICAS", "BYTES", "USED"];
        let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
        for load in &self.loads {
            let change =
                |text: fn(Load) -> String| format!("{} -> {}", text(load.before), text(load.after));
            table.push([
                load.broker.to_string(),
                load.path.clone(),
                change(|load| load.replicas.to_string()),
                change(|load| DecimalBytes(load.bytes).to_string()),
                change(|load| percent(load.used_ratio)),
            ]);
        }
        table
    }
}

impl LoadChange {
    /// Computes the usage of `directory` before and after the moves. `all` and `moves` are the log directories and the moves of its broker.
    fn of(node: NodeId, directory: &Directory, all: &[Directory], moves: &[&DiskMove]) -> Self {
        let before = Load {
            replicas: directory.replica_sizes.len(),
            bytes: directory.log_bytes(),
            used_ratio: directory.used_ratio(),
        };
        let shares_space = |path: &str| {
            (all.iter()).any(|other| other.path == path && super::share_space(other, directory))
        };
        let (mut after, mut added_bytes) = (before, 0.0);
        for proposed in moves {
            if proposed.target == directory.path {
                after.replicas += 1;
                after.bytes += proposed.size_bytes;
            } else if proposed.source == directory.path {
                after.replicas -= 1;
                after.bytes -= proposed.size_bytes;
            }
            let [gains, loses] = [&proposed.target, &proposed.source].map(|it| shares_space(it));
            added_bytes += proposed.size_bytes as f64 * (f64::from(gains) - f64::from(loses));
        }
        let total_bytes = directory.space.map_or(0, |space| space.total_bytes).max(1);
        let added_ratio = added_bytes / total_bytes as f64;
        after.used_ratio = (before.used_ratio).map(|ratio| (ratio + added_ratio).max(0.0));
        Self {
            broker: node.0,
            path: directory.path.clone(),
            before,
            after,
        }
    }
}

pub(super) fn percent(ratio: Option<f64>) -> String {
    ratio.map_or("-".to_owned(), |ratio| format!("{:.0} %", ratio * 100.0))
}

impl fmt::Display for DiskProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            f.write_str("no replica needs to move between log directories")?;
        } else {
            let shown = DiskMove::table(&self.moves[..self.moves.len().min(MOVES_SHOWN_MAX)]);
            write_tables(f, &shown, self.moves.len(), &self.loads_table())?;
            let moves = counted(self.moves.len(), "move");
            write!(f, "{moves} between log directories, {}", self.cost)?;
        }
        self.notes.iter().try_for_each(|note| write!(f, "\n{note}"))
    }
}
