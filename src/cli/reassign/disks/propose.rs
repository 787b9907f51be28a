//! Plans the moves between log directories that a rebalance, a drain or a plan file needs, or returns an error that says why they are impossible.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::DecimalBytes;

use super::plan::{self, Disk, Move, Replica};
use super::proposal::{DiskMove, DiskProposal};
use super::share_space;
use crate::cli::exit::CliError;
use crate::cli::reassign::plan_file::Placement;
use crate::cli::reassign::proposal::ProposedMove;
use crate::cli::reassign::survey::{Survey, room_bytes};
use crate::cli::reassign::{CANCEL_MOVES, WAIT_FOR_MOVES, some_of};
use corelog_base::model::{NodeId, counted};
use corelog_client::directories::Directory;
use corelog_client::metadata::TopicPartition;
use corelog_metadata::health::shell_word;

#[derive(Clone, Copy, Debug)]
pub(in crate::cli::reassign) struct Limits {
    pub disk_percent_max: u8,
    pub throttle: Option<u64>,
}

/// One broker, as the planner sees it.
struct Model<'a> {
    node: NodeId,
    directories: &'a [Directory],
    disks: Vec<Disk>,
    replicas: Vec<Replica>,
    /// The partition of each entry in `replicas`.
    names: Vec<&'a TopicPartition>,
}

impl<'a> Model<'a> {
    /// Builds the planner's input for one broker. It omits the replicas in `leaving`, which are about to move to other brokers.
    fn new(
        (node, directories): (NodeId, &'a [Directory]),
        leaving: &BTreeSet<&TopicPartition>,
        limits: Limits,
    ) -> Self {
        let (mut replicas, mut names, mut topics) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (disk, directory) in directories.iter().enumerate() {
            let sizes = directory.replica_sizes.iter();
            for (name, &size_bytes) in sizes.filter(|(name, _)| !leaving.contains(name)) {
                let topic_count = topics.len();
                replicas.push(Replica {
                    topic: *topics.entry(&name.topic).or_insert(topic_count),
                    size_bytes,
                    disk,
                });
                names.push(name);
            }
        }
        let disk = |directory| disk_of(directory, directories, limits.disk_percent_max);
        Self {
            node,
            directories,
            disks: directories.iter().map(disk).collect(),
            replicas,
            names,
        }
    }

    fn proposed(&self, moves: Vec<Move>) -> impl Iterator<Item = DiskMove> {
        moves.into_iter().map(|Move { replica, target }| {
            let source = &self.directories[self.replicas[replica].disk];
            DiskMove::new(
                self.node,
                self.names[replica],
                source,
                &self.directories[target],
            )
        })
    }
}

/// Converts a log directory into the planner's `Disk`. Directories that share a file system get equal parts of its space.
fn disk_of(directory: &Directory, all: &[Directory], percent_max: u8) -> Disk {
    let sharers = all.iter().filter(|other| share_space(other, directory));
    let space = directory.space.unwrap_or_default();
    let log_bytes: u64 = sharers.clone().map(Directory::log_bytes).sum();
    let used_bytes = space.total_bytes.saturating_sub(space.usable_bytes);
    let open_count = sharers.clone().filter(|other| other.is_open()).count();
    let count = sharers.count() as u64;
    Disk {
        capacity_bytes: space.total_bytes / count,
        other_bytes: used_bytes.saturating_sub(log_bytes) / count,
        room_bytes: room_bytes(space, percent_max) / open_count.max(1) as u64,
        is_open: directory.is_open() && directory.space.is_some(),
    }
}

/// Fails if a move between log directories is in progress for which `conflicts` returns true.
fn check_no_conflict(
    survey: &Survey,
    conflicts: impl Fn(&DiskMove) -> bool,
) -> Result<(), CliError> {
    let mut moves = super::in_progress(survey);
    moves.retain(conflicts);
    if moves.is_empty() {
        return Ok(());
    }
    Err(CliError::Input(format!(
        "another operation is moving {} between log directories ({}): wait with `{}`, or stop it with `{}`",
        counted(moves.len(), "replica"),
        some_of(moves.iter().map(|found| &found.name)),
        survey.flags.command(WAIT_FOR_MOVES),
        survey.flags.command(CANCEL_MOVES)
    )))
}

/// Plans the moves that balance each broker's log directories. `pending` are the moves between brokers that will run first.
pub(in crate::cli::reassign) fn rebalance(
    survey: &Survey,
    pending: &[ProposedMove],
    limits: Limits,
) -> Result<DiskProposal, CliError> {
    check_no_conflict(survey, |_| true)?;
    let (mut moves, mut notes) = (Vec::new(), Vec::new());
    for (node, broker) in &survey.brokers {
        if broker.directories.len() < 2 || broker.is_draining {
            continue;
        }
        let leaving = pending.iter().filter(|it| !it.target.contains(node));
        let leaving = leaving.map(|proposed| &proposed.name).collect();
        let mut model = Model::new((*node, &broker.directories), &leaving, limits);
        let planned = plan::rebalance(&model.disks, &model.replicas);
        (model.disks.iter_mut()).for_each(|disk| disk.room_bytes = u64::MAX);
        if plan::rebalance(&model.disks, &model.replicas) != planned {
            notes.push(format!(
                "disk space limits the plan for broker {node}: see --max-disk-usage"
            ));
        }
        moves.extend(model.proposed(planned));
        for closed in broker.directories.iter().filter(|it| !it.is_open()) {
            let state = if closed.is_offline {
                "offline"
            } else {
                "cordoned"
            };
            let path = &closed.path;
            notes.push(format!(
                "{path} of broker {node} is {state} and takes no part"
            ));
        }
    }
    let mut proposal = DiskProposal::new(survey, moves, limits.throttle);
    proposal.notes = notes;
    Ok(proposal)
}

/// Returns all log directories of a running broker, and the indexes of those named in `paths`.
pub(super) fn find<'a>(
    survey: &'a Survey,
    node: NodeId,
    paths: &[String],
) -> Result<(&'a [Directory], Vec<usize>), String> {
    let broker = survey.brokers.get(&node);
    let broker = broker.ok_or_else(|| survey.unknown_broker(node))?;
    if broker.is_down {
        let state = if broker.is_faulty { "faulty" } else { "down" };
        return Err(format!("broker {node} is {state}"));
    }
    let all = &broker.directories;
    let position = |path: &String| {
        let mut found = (0..all.len()).filter(|at| all[*at].has_path(path));
        found
            .next()
            .filter(|_| found.next().is_none())
            .ok_or_else(|| {
                let known: Vec<_> = all.iter().map(|it| it.path.as_str()).collect();
                let known = known.join(", ");
                format!("broker {node} has no log directory {path}; it has {known}")
            })
    };
    let positions: Result<BTreeSet<_>, _> = paths.iter().map(position).collect();
    Ok((all, positions?.into_iter().collect()))
}

pub(super) fn drain(
    survey: &Survey,
    node: NodeId,
    paths: &[String],
    limits: Limits,
) -> Result<DiskProposal, CliError> {
    let (all, sources) = find(survey, node, paths).map_err(CliError::Input)?;
    check_no_conflict(survey, |found| found.broker == node)?;
    let paths: Vec<_> = sources.iter().map(|at| all[*at].path.as_str()).collect();
    let (names, list) = (paths.join(", "), shell_word(&paths.join(",")));
    let refuse =
        |reason| CliError::Input(format!("cannot drain {names} of broker {node}: {reason}"));
    if let Some(offline) = sources.iter().map(|at| &all[*at]).find(|it| it.is_offline) {
        return Err(refuse(format!(
            "{0} is offline, so its replicas cannot be read. To create them again from other brokers, remove it from log.dirs, or \
             replace the disk and run `corelog log replace-dir {0}`; then restart the broker",
            shell_word(&offline.path)
        )));
    }
    let mut cordoned = all.to_vec();
    (sources.iter()).for_each(|at| cordoned[*at].is_cordoned = true);
    let drain_broker = survey.flags.command(&format!("cluster drain {node}"));
    if !cordoned.iter().any(Directory::is_open) {
        return Err(refuse(format!(
            "no other log directory of the broker accepts replicas; `{drain_broker}` moves them to other brokers"
        )));
    }
    let model = Model::new((node, &cordoned), &BTreeSet::new(), limits);
    let planned = plan::drain(&model.disks, &model.replicas, &sources).map_err(|unplaced| {
        let bytes = unplaced.iter().map(|at| model.replicas[*at].size_bytes).sum();
        refuse(format!(
            "no other log directory of the broker has space for {} ({}) within --max-disk-usage; move replicas to other brokers first",
            some_of(unplaced.iter().map(|at| model.names[*at])),
            DecimalBytes(bytes)
        ))
    })?;
    let mut proposal =
        DiskProposal::new(survey, model.proposed(planned).collect(), limits.throttle);
    let undrain = format!("cluster undrain {node} --log-dir {list}");
    proposal.notes.push(format!(
        "with --yes, broker {node} puts no new replicas in {names} until `{}`",
        survey.flags.command(&undrain)
    ));
    Ok(proposal)
}

/// Plans the moves that put replicas into the log directories in `wanted`. A replica that its broker does not have yet needs no such move.
pub(in crate::cli::reassign) fn placements(
    survey: &Survey,
    wanted: &[Placement],
    limits: Limits,
) -> Result<DiskProposal, CliError> {
    let named: BTreeSet<_> = wanted.iter().map(|it| (it.broker, &it.name)).collect();
    let brokers: BTreeSet<_> = wanted.iter().map(|it| it.broker).collect();
    // With --throttle, any other move on the same broker conflicts too, because a broker has one throttle rate for all its moves.
    check_no_conflict(survey, |found| {
        named.contains(&(found.broker, &found.name))
            || limits.throttle.is_some() && brokers.contains(&found.broker)
    })?;
    let (mut moves, mut received) = (Vec::new(), BTreeMap::<_, u64>::new());
    for Placement { name, broker, path } in wanted {
        let refuse = |reason| CliError::Input(format!("cannot move {name} to {path}: {reason}"));
        let (all, found) = find(survey, *broker, std::slice::from_ref(path)).map_err(refuse)?;
        let partition = survey.position(name).map(|at| &survey.partitions[at]);
        let partition = partition.ok_or_else(|| refuse("the partition does not exist".into()))?;
        let target = &all[found[0]];
        let source = all.iter().find(|it| it.replica_sizes.contains_key(name));
        if source.is_some_and(|source| source.path == target.path) {
            continue;
        } else if !target.is_open() {
            let state = if target.is_offline {
                "offline"
            } else {
                "cordoned"
            };
            return Err(refuse(format!(
                "that directory of broker {broker} is {state}"
            )));
        } else if source.is_none() && partition.replicas.contains(broker) {
            return Err(refuse(format!("its replica on broker {broker} is offline")));
        }
        let bytes = received.entry((broker, &target.path)).or_default();
        *bytes += source.map_or(partition.size_bytes, |source| source.replica_sizes[name]);
        if (target.space).is_some_and(|space| *bytes > room_bytes(space, limits.disk_percent_max)) {
            return Err(refuse(format!(
                "that directory of broker {broker} has no space for it within --max-disk-usage"
            )));
        }
        moves.extend(source.map(|source| DiskMove::new(*broker, name, source, target)));
    }
    Ok(DiskProposal::new(survey, moves, limits.throttle))
}
