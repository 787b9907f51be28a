//! Moves between the log directories of one broker: the part of `rebalance`, `drain`, `undrain` and `partition` that concerns disks.
//!
//! `propose` turns a `Survey` (the cluster's current state) into a list of moves, using the planner in `plan`, and `execution` carries them out.
//! A command that also moves replicas between brokers does that first, and then plans the moves between log directories again.

mod execution;
pub(in crate::cli) mod list;
mod plan;
mod proposal;
pub(super) mod propose;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::execution::{conclude, execute, warn_of_endless};
use super::plan_file::Placement;
use super::proposal::{MoveState, Proposal, ProposedMove};
use super::supervision::Moves;
use super::survey::Survey;
use super::{MoveOptions, some_of, throttle};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::{print, print_notice};
use corelog_base::config::CORDONED_LOG_DIRS;
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::configs::{ConfigChange, Resource};
use corelog_client::directories::Directory;
use corelog_client::error::ClientError;
use corelog_client::metadata::{ClusterMetadata, TopicPartition};
use execution::running_broker;

pub(super) use execution::DiskRun;
pub(super) use proposal::{DiskMove, DiskProposal};

/// Prints the planned moves between brokers and between log directories. With `--yes`, runs `prepare` and then both kinds of moves, in that order.
///
/// `propose` plans the moves between log directories. It receives the cluster's state, and the moves between brokers that have not run yet.
pub(super) fn carry_out(
    cluster: &mut Cluster,
    (survey, mut proposal): (&Survey, Proposal),
    options: &MoveOptions,
    prepare: impl FnOnce(&mut Cluster) -> Result<(), CliError>,
    propose: impl Fn(&Survey, &[ProposedMove]) -> Result<DiskProposal, CliError>,
) -> Result<Outcome, CliError> {
    let mut disks = propose(survey, &proposal.moves)?;
    let has_two_steps = !proposal.moves.is_empty() && !options.no_wait;
    if has_two_steps && !options.yes {
        let note =
            "the moves between log directories are planned again after the moves between brokers";
        disks.notes.push(note.to_owned());
    }
    let show = |text: String| if options.json { Ok(()) } else { print(&text) };
    if !proposal.moves.is_empty() {
        show(format!("{proposal}\n"))?;
    } else if !proposal.notes.is_empty() {
        show(proposal.notes.join("\n"))?;
    }
    let run = || {
        if options.yes && has_two_steps {
            prepare(cluster)?;
            execute(cluster, &mut proposal, options)?;
            let survey = Survey::for_plan(cluster, options)?;
            disks = propose(&survey, &[])?;
            show(disks.to_string())?;
        } else {
            show(disks.to_string())?;
            if !options.yes {
                return Ok(());
            }
            prepare(cluster)?;
            execute(cluster, &mut proposal, options)?;
        }
        warn_of_endless(&disks.cost, options);
        execution::execute(cluster, &mut disks.moves, options)
    };
    let result = run();
    conclude(&proposal, Some(&disks), result, options)
}

/// `corelog cluster drain ID --log-dir DIR`
pub(in crate::cli) fn drain(
    node: NodeId,
    paths: &[String],
    options: &MoveOptions,
) -> Result<Outcome, CliError> {
    let mut cluster = options.cluster.connect()?;
    let survey = Survey::for_plan(&mut cluster, options)?;
    let mut disks = propose::drain(&survey, node, paths, options.limits())?;
    let (all, sources) = propose::find(&survey, node, paths).map_err(CliError::Input)?;
    if !options.json {
        print(&disks.to_string())?;
    }
    let mut run = || {
        cordon(&mut cluster, node, all, |at| {
            all[at].is_cordoned || sources.contains(&at)
        })?;
        warn_of_endless(&disks.cost, options);
        execution::execute(&mut cluster, &mut disks.moves, options)?;
        if options.no_wait && !disks.moves.is_empty() {
            return Ok(());
        }
        // Check that the drained directories are empty. A replica may have been created after the plan was made and before they were cordoned.
        let broker = running_broker(&mut cluster, node)?;
        let is_source = |found: &&Directory| sources.iter().any(|at| all[*at].path == found.path);
        let (metadata, after) = (
            cluster.metadata(Topics::All)?,
            cluster.directories(&broker)?,
        );
        let unopened = some_of(unopened(&metadata, node, &after).iter());
        if !unopened.is_empty() {
            return Err(CliError::Input(format!(
                "broker {node} has not opened {unopened}, so a drained directory may still hold replicas: see the broker's log, and \
                 run this command again"
            )));
        }
        for drained in after.iter().filter(is_source) {
            let (path, held) = (&drained.path, &drained.replica_sizes);
            if drained.is_offline {
                return Err(CliError::Input(format!(
                    "{path} of broker {node} is offline"
                )));
            } else if !held.is_empty() {
                return Err(CliError::Input(format!(
                    "{path} of broker {node} still has {} ({}): run this command again",
                    counted(held.len(), "replica"),
                    some_of(held.keys())
                )));
            }
            let home_note = if drained.is_home {
                ", but is its home directory and still holds the metadata log. Keep the disk mounted, remove it from log.dirs or change \
                 metadata.log.dir, and restart the broker, which then moves that log"
            } else {
                ""
            };
            print_notice(&format!(
                "{path} of broker {node} has no replicas{home_note}"
            ));
        }
        Ok(())
    };
    let result = if options.yes { run() } else { Ok(()) };
    let none = Proposal::new(&survey, Vec::new(), options.throttle);
    conclude(&none, Some(&disks), result, options)
}

/// The replicas assigned to `node` that none of its log directories lists. Returns none if a directory is offline, because an offline directory
/// does not list its replicas.
fn unopened(metadata: &ClusterMetadata, node: NodeId, all: &[Directory]) -> Vec<TopicPartition> {
    if all.iter().any(|directory| directory.is_offline) {
        return Vec::new();
    }
    let assigned = metadata.topics.iter().flat_map(|topic| {
        let own = (topic.partitions.iter()).filter(|partition| partition.replicas.contains(&node));
        own.map(|partition| TopicPartition::new(&topic.name, partition.index))
    });
    let is_listed =
        |name: &_| (all.iter()).any(|directory| directory.replica_sizes.contains_key(name));
    assigned.filter(|name| !is_listed(name)).collect()
}

/// The changes that `corelog cluster undrain` makes to the log directories of a running broker.
pub(super) struct Undrain<'a> {
    node: NodeId,
    all: &'a [Directory],
    /// The indexes in `all` of the directories to uncordon.
    lifted: Vec<usize>,
    /// The moves in progress out of the `lifted` directories. They will be cancelled.
    moves: Vec<DiskMove>,
}

impl<'a> Undrain<'a> {
    /// Plans to uncordon the directories in `paths`, or all directories of the broker if `paths` is empty.
    pub fn new(survey: &'a Survey, node: NodeId, paths: &[String]) -> Result<Self, CliError> {
        let (all, mut lifted) = propose::find(survey, node, paths).map_err(CliError::Input)?;
        if paths.is_empty() {
            lifted.extend(0..all.len());
        }
        lifted.retain(|at| all[*at].is_cordoned);
        let mut moves = DiskMove::in_progress(node, all);
        moves.retain(|found| lifted.iter().any(|at| all[*at].path == found.source));
        Ok(Self {
            node,
            all,
            lifted,
            moves,
        })
    }

    pub fn steps(&self) -> Vec<String> {
        let paths: Vec<_> = (self.lifted.iter().map(|at| self.all[*at].path.as_str())).collect();
        let (node, paths) = (self.node, paths.join(", "));
        let mut steps = Vec::new();
        if !paths.is_empty() {
            steps.push(format!("allow new replicas in {paths} of broker {node}"));
        }
        if !self.moves.is_empty() {
            let moves = counted(self.moves.len(), "move");
            steps.push(format!("cancel {moves} out of {paths}"));
        }
        steps
    }

    pub fn perform(
        mut self,
        cluster: &mut Cluster,
        arguments: &ClusterArguments,
    ) -> Result<(), CliError> {
        let stays = |at: usize| self.all[at].is_cordoned && !self.lifted.contains(&at);
        cordon(cluster, self.node, self.all, stays)?;
        if !self.moves.is_empty() {
            cancel(cluster, arguments, &mut self.moves)?;
            remove_idle_throttles(cluster, arguments)?;
        }
        Ok(())
    }
}

/// Sets `cordoned.log.dirs` to exactly those directories of `all` for whose index `is_cordoned` returns true.
fn cordon(
    cluster: &mut Cluster,
    node: NodeId,
    all: &[Directory],
    is_cordoned: impl Fn(usize) -> bool,
) -> Result<(), ClientError> {
    let positions = (0..all.len()).filter(|at| is_cordoned(*at));
    let paths: Vec<_> = positions.map(|at| all[at].path.as_str()).collect();
    let (name, value) = (CORDONED_LOG_DIRS.to_owned(), paths.join(","));
    let change = if paths.is_empty() {
        lifting_all_cordons(cluster, node)?
    } else {
        ConfigChange::Set { name, value }
    };
    cluster.alter_many_configs(&[(Resource::Broker(node), vec![change])])
}

/// Returns the config change that uncordons all log directories of a running broker. If its properties file sets `cordoned.log.dirs`, deleting
/// the dynamic config is not enough, so the change overrides it with an empty value.
pub(super) fn lifting_all_cordons(
    cluster: &mut Cluster,
    node: NodeId,
) -> Result<ConfigChange, ClientError> {
    let (name, value) = (CORDONED_LOG_DIRS.to_owned(), String::new());
    let inherited = cluster.inherited_config(&Resource::Broker(node), &name)?;
    Ok(if inherited.is_some_and(|(_, list)| !list.is_empty()) {
        ConfigChange::Set { name, value }
    } else {
        ConfigChange::Delete { name }
    })
}

/// Tells each broker in advance in which log directory to create a replica that it does not have yet. Otherwise the replica would be copied
/// twice: to the broker, and then to that directory.
pub(super) fn announce(
    cluster: &mut Cluster,
    survey: &Survey,
    wanted: &[Placement],
) -> Result<(), CliError> {
    let mut changes: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for Placement { name, broker, path } in wanted {
        let found = propose::find(survey, *broker, std::slice::from_ref(path));
        let (all, found) = found.map_err(CliError::Input)?;
        if !all.iter().any(|it| it.replica_sizes.contains_key(name)) {
            let change = (name.clone(), all[found[0]].path.clone());
            changes.entry(*broker).or_default().push(change);
        }
    }
    for (node, changes) in changes {
        let broker = running_broker(cluster, node)?;
        // Ignore the per-partition errors: the broker answers REPLICA_NOT_AVAILABLE, but remembers the directory.
        cluster.move_to_directories(&broker, &changes)?;
    }
    Ok(())
}

pub(super) fn in_progress(survey: &Survey) -> Vec<DiskMove> {
    let brokers = survey.brokers.iter();
    let moves =
        brokers.flat_map(|(node, broker)| DiskMove::in_progress(*node, &broker.directories));
    moves.collect()
}

/// Lists the moves in progress between log directories, like `in_progress`. It needs no `Survey`, which would fail if one broker does not answer.
pub(super) fn ask_for_moves(
    cluster: &mut Cluster,
    arguments: &ClusterArguments,
) -> Result<Vec<DiskMove>, ClientError> {
    let listing = list::ask_running_brokers(cluster, arguments, Cluster::directories)?;
    let moves = (listing.iter()).flat_map(|(node, all)| DiskMove::in_progress(*node, all));
    Ok(moves.collect())
}

/// Cancels `moves`, and keeps only the cancelled ones in the list. The removed ones had completed in the meantime.
pub(super) fn cancel(
    cluster: &mut Cluster,
    arguments: &ClusterArguments,
    moves: &mut Vec<DiskMove>,
) -> Result<(), CliError> {
    DiskRun::new(cluster, arguments, moves).cancel()?;
    let running = moves.iter().filter(|it| it.state == MoveState::InProgress);
    let running = some_of(running.map(|found| &found.name));
    moves.retain(|found| found.state == MoveState::Cancelled);
    if running.is_empty() {
        return Ok(());
    }
    Err(CliError::Input(format!(
        "cannot cancel the move of {running} between log directories"
    )))
}

/// Removes `replica.alter.log.dirs.io.max.bytes.per.second` from each broker that has several log directories and no move between them.
pub(super) fn remove_idle_throttles(
    cluster: &mut Cluster,
    arguments: &ClusterArguments,
) -> Result<(), CliError> {
    let listing = list::ask_running_brokers(cluster, arguments, Cluster::directories)?;
    let is_idle = |all: &[Directory]| all.len() > 1 && all.iter().all(|it| it.incoming.is_empty());
    let idle = listing.iter().filter(|(_, all)| is_idle(all));
    let idle: BTreeSet<_> = idle.map(|(node, _)| *node).collect();
    if throttle::remove_for_directories(cluster, &idle)? {
        print_notice("removed the throttles of moves between log directories");
    }
    Ok(())
}

/// Whether two directories of one broker are the same, or on the same file system.
fn share_space(one: &Directory, other: &Directory) -> bool {
    one.path == other.path || one.file_system.is_some() && one.file_system == other.file_system
}
