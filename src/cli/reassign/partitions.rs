//! `corelog partition`, and `corelog topic alter --replication-factor`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use clap::{Args, Subcommand};
use indicatif::DecimalBytes;
use serde_json::json;

use super::brokers::check_repaired;
use super::disks::{self, DiskMove, DiskRun};
use super::execution::{Run, carry_out};
use super::plan_file::{self, Placement, Targets, Wanted};
use super::proposal::{MoveState, Proposal, ProposedMove};
use super::supervision::Moves;
use super::survey::Survey;
use super::{MOVE_HELP, MoveOptions, node_list, throttle};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use crate::cli::{print, print_notice, to_json};
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::Cluster;
use corelog_client::error::ErrorCode;
use corelog_client::metadata::TopicPartition;
use corelog_metadata::balance::{self, Goal, Move};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum PartitionCommand {
    /// Give one partition, or the partitions of a plan file, other replicas or log directories.
    #[command(after_help = MOVE_HELP)]
    Move(MoveArguments),
    /// List the moves in progress, or wait for them.
    Moves(MovesArguments),
    /// Cancel moves in progress. Their partitions keep the replicas that they had before.
    Cancel(CancelArguments),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct MoveArguments {
    #[arg(required_unless_present = "file", requires_all = ["partition", "to"])]
    topic: Option<String>,
    /// The partition number.
    partition: Option<i32>,
    /// The new replicas, comma-separated. The first one is the preferred leader.
    #[arg(
        long,
        value_name = "ID",
        value_delimiter = ',',
        visible_alias = "replicas"
    )]
    to: Vec<i32>,
    /// The log directory of each replica in --to, comma-separated: an absolute path, or `any`.
    #[arg(long, value_name = "DIR", value_delimiter = ',', requires = "to")]
    log_dirs: Option<Vec<String>>,
    /// A plan in the JSON format of kafka-reassign-partitions.sh.
    #[arg(long, value_name = "FILE.json", conflicts_with_all = ["topic", "to", "log_dirs"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    options: MoveOptions,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct MovesArguments {
    /// Show a progress bar until these moves have ended, and then remove all replication throttles. Ctrl-C ends only the waiting.
    #[arg(long)]
    wait: bool,
    /// Keep the replication throttles.
    #[arg(long, requires = "wait")]
    keep_throttle: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct CancelArguments {
    /// Cancel only the moves of this topic [default: all moves]
    topic: Option<String>,
    /// Cancel only the move of this partition.
    partition: Option<i32>,
    /// Keep the replication throttles. Otherwise they are all removed once no move is left.
    #[arg(long)]
    keep_throttle: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(in crate::cli) fn run(command: PartitionCommand) -> Result<Outcome, CliError> {
    match command {
        PartitionCommand::Move(arguments) => move_partitions(&arguments),
        PartitionCommand::Moves(arguments) => list_moves(&arguments),
        PartitionCommand::Cancel(arguments) => cancel(&arguments),
    }
}

fn move_partitions(arguments: &MoveArguments) -> Result<Outcome, CliError> {
    let wanted = match (&arguments.file, &arguments.topic, arguments.partition) {
        (Some(path), ..) => plan_file::read(path)?,
        (None, Some(topic), Some(partition)) => {
            let name = TopicPartition::new(topic, partition);
            let mut wanted = Wanted::default();
            (wanted.add(name, &arguments.to, arguments.log_dirs.as_deref()))
                .map_err(CliError::Usage)?;
            wanted
        }
        _ => unreachable!("clap requires a file or a partition"),
    };
    let options = &arguments.options;
    let mut cluster = options.cluster.connect()?;
    let survey = Survey::for_plan(&mut cluster, options)?;
    let proposal = propose_targets(&survey, wanted.targets, options.throttle)?;
    let placements = &wanted.placements;
    if placements.is_empty() {
        return carry_out(&mut cluster, proposal, options);
    }
    check_placed(&survey, &proposal, placements)?;
    disks::carry_out(
        &mut cluster,
        (&survey, proposal),
        options,
        |cluster| disks::announce(cluster, &survey, placements),
        |survey, _| disks::propose::placements(survey, placements, options.limits()),
    )
}

/// Fails if the plan names a log directory on a broker that will have no replica of the partition after the moves.
fn check_placed(survey: &Survey, proposal: &Proposal, all: &[Placement]) -> Result<(), CliError> {
    let current = survey.partitions.iter().map(|it| (&it.name, &it.replicas));
    let mut replicas: BTreeMap<_, _> = current.collect();
    replicas.extend(proposal.moves.iter().map(|it| (&it.name, &it.target)));
    for Placement { name, broker, path } in all {
        if replicas
            .get(name)
            .is_some_and(|nodes| !nodes.contains(broker))
        {
            return Err(CliError::Input(format!(
                "cannot move {name} to {path}: broker {broker} has no replica of it"
            )));
        }
    }
    Ok(())
}

fn propose_targets(
    survey: &Survey,
    targets: Targets,
    throttle: Option<u64>,
) -> Result<Proposal, CliError> {
    let named: BTreeSet<_> = targets.iter().map(|(name, _)| name).collect();
    // With --throttle, any other reassignment conflicts too, because a broker has one throttle rate for all its moves.
    survey.check_no_conflict(|name| throttle.is_some() || named.contains(name))?;
    let check = |(name, target): (TopicPartition, Vec<NodeId>)| {
        let partition = check_target(survey, &name, &target)
            .map_err(|reason| CliError::Input(format!("cannot move {name}: {reason}")))?;
        Ok(Move { partition, target })
    };
    let moves = targets
        .into_iter()
        .map(check)
        .collect::<Result<_, CliError>>()?;
    let proposal = Proposal::new(survey, moves, throttle);
    for (node, broker) in &survey.brokers {
        if proposal.received_bytes(*node) > broker.room_bytes {
            return Err(CliError::Input(format!(
                "the plan copies {} to broker {node}, which has room for {} within --max-disk-usage",
                DecimalBytes(proposal.received_bytes(*node)),
                DecimalBytes(broker.room_bytes)
            )));
        }
    }
    Ok(proposal)
}

/// Checks that the partition can move to the brokers in `target`. Returns its index in `survey.partitions`.
fn check_target(
    survey: &Survey,
    name: &TopicPartition,
    target: &[NodeId],
) -> Result<usize, String> {
    let position = survey
        .position(name)
        .ok_or("the partition does not exist")?;
    let partition = &survey.partitions[position];
    for node in target {
        let broker = survey
            .brokers
            .get(node)
            .ok_or_else(|| survey.unknown_broker(*node))?;
        if !partition.replicas.contains(node) && !broker.is_open() {
            let state = if broker.is_down { "down" } else { "draining" };
            return Err(format!("broker {node} is {state}"));
        }
        if !partition.replicas.contains(node) && broker.room_bytes == 0 {
            return Err(format!(
                "the disk of broker {node} is fuller than --max-disk-usage"
            ));
        }
    }
    if partition.leader.is_none() && partition.replicas != target {
        return Err("the partition has no leader".to_owned());
    }
    Ok(position)
}

pub(in crate::cli) fn change_replication_factor(
    topic: &str,
    replication_factor: usize,
    options: &MoveOptions,
) -> Result<Outcome, CliError> {
    let mut cluster = options.cluster.connect()?;
    cluster.topic(topic)?;
    let survey = Survey::for_plan(&mut cluster, options)?;
    let proposal = propose_factor(&survey, topic, replication_factor, options.throttle)?;
    carry_out(&mut cluster, proposal, options)
}

fn propose_factor(
    survey: &Survey,
    topic: &str,
    replication_factor: usize,
    throttle: Option<u64>,
) -> Result<Proposal, CliError> {
    survey.check_no_conflict(|name| throttle.is_some() || name.topic == topic)?;
    let refuse = |reason| {
        CliError::Input(format!(
            "cannot give topic '{topic}' the replication factor {replication_factor}: {reason}"
        ))
    };
    let mut partitions = survey.planner_partitions();
    for (partition, surveyed) in partitions.iter_mut().zip(&survey.partitions) {
        if surveyed.name.topic != topic {
            partition.is_pinned = true;
        } else if surveyed.leader.is_none() {
            return Err(refuse(format!("{} has no leader", surveyed.name)));
        } else {
            partition.replication_factor = replication_factor;
        }
    }
    let leaving = survey.unregistered();
    let plan = balance::plan(&survey.planner_brokers(&leaving), &partitions, Goal::Repair);
    check_repaired(survey, &plan, &leaving).map_err(refuse)?;
    Ok(Proposal::new(survey, plan.moves, throttle))
}

fn list_moves(arguments: &MovesArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let survey = Survey::take(&mut cluster, &arguments.cluster, 100)?;
    let mut moves = Vec::new();
    for (name, listed) in &survey.in_progress {
        let kept = listed
            .target
            .iter()
            .filter(|node| !listed.adding.contains(node));
        let position = survey.position(name);
        moves.push(ProposedMove {
            name: name.clone(),
            current: kept.chain(&listed.removing).copied().collect(),
            target: listed.target.clone(),
            size_bytes: position.map_or(0, |position| survey.partitions[position].size_bytes),
            state: MoveState::InProgress,
        });
    }
    let mut disk_moves = disks::in_progress(&survey);
    if !arguments.json {
        print(&moves_text(&survey, &moves, &disk_moves))?;
    }
    let mut verdict = Ok(());
    if arguments.wait {
        let mut run = Run::new(&mut cluster, &arguments.cluster, &mut moves);
        run.follow(&AtomicBool::new(false))?;
        run.elect_preferred_leaders();
        verdict = run.verdict();
        let mut run = DiskRun::new(&mut cluster, &arguments.cluster, &mut disk_moves);
        run.follow(&AtomicBool::new(false))?;
        verdict = verdict.and(run.verdict());
        if !arguments.keep_throttle {
            remove_idle_throttles(&mut cluster)?;
            disks::remove_idle_throttles(&mut cluster, &arguments.cluster)?;
        }
    }
    let move_count = moves.len() + disk_moves.len();
    if arguments.json {
        let all = moves.iter().map(ProposedMove::to_json);
        let all = all.chain(disk_moves.iter().map(DiskMove::to_json));
        print(&to_json(&all.collect::<Vec<_>>()))?;
    } else if arguments.wait && verdict.is_ok() && move_count > 0 {
        print(&format!("{} completed", counted(move_count, "move")))?;
    }
    verdict.map(|()| Outcome::Done)
}

fn moves_text(survey: &Survey, moves: &[ProposedMove], disk_moves: &[DiskMove]) -> String {
    match (moves, disk_moves) {
        ([], []) => "no moves are in progress".to_owned(),
        (_, []) => moves_table(survey, moves).to_string(),
        ([], _) => DiskMove::table(disk_moves).to_string(),
        _ => format!(
            "{}\n\n{}",
            moves_table(survey, moves),
            DiskMove::table(disk_moves)
        ),
    }
}

fn moves_table(survey: &Survey, moves: &[ProposedMove]) -> Table {
    let titles = ["PARTITION", "TARGET", "ADDING", "REMOVING", "SIZE"];
    let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
    for (listed, proposed) in survey.in_progress.values().zip(moves) {
        table.push([
            proposed.name.to_string(),
            node_list(&listed.target),
            node_list(&listed.adding),
            node_list(&listed.removing),
            DecimalBytes(proposed.size_bytes).to_string(),
        ]);
    }
    table
}

fn cancel(arguments: &CancelArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    if let Some(topic) = &arguments.topic {
        cluster.topic(topic)?;
    }
    let mut names: Vec<_> = cluster.list_reassignments()?.into_keys().collect();
    let is_named = |name: &TopicPartition| {
        arguments
            .topic
            .as_ref()
            .is_none_or(|topic| name.topic == *topic)
            && arguments
                .partition
                .is_none_or(|partition| name.partition == partition)
    };
    names.retain(is_named);
    let cancelled = cancel_moves(&mut cluster, &names, arguments.keep_throttle)?;
    let mut disk_moves = disks::ask_for_moves(&mut cluster, &arguments.cluster)?;
    disk_moves.retain(|found| is_named(&found.name));
    disks::cancel(&mut cluster, &arguments.cluster, &mut disk_moves)?;
    if !arguments.keep_throttle {
        disks::remove_idle_throttles(&mut cluster, &arguments.cluster)?;
    }
    if arguments.json {
        let entry =
            |name: &TopicPartition| json!({"topic": name.topic, "partition": name.partition});
        let all = (cancelled.iter().map(entry)).chain(disk_moves.iter().map(DiskMove::to_json));
        print(&to_json(&all.collect::<Vec<_>>()))?;
    } else {
        let moves = counted(cancelled.len() + disk_moves.len(), "move");
        print(&format!("{moves} cancelled"))?;
    }
    Ok(Outcome::Done)
}

/// Cancels the reassignments of `names`, and returns the partitions for which that worked. The others had completed in the meantime.
pub(super) fn cancel_moves(
    cluster: &mut Cluster,
    names: &[TopicPartition],
    keeps_throttle: bool,
) -> Result<Vec<TopicPartition>, CliError> {
    let changes: Vec<_> = names.iter().map(|name| (name.clone(), None)).collect();
    let mut cancelled: BTreeSet<_> = names.iter().cloned().collect();
    let mut errors = Vec::new();
    for (name, error) in cluster.alter_reassignments(&changes)? {
        cancelled.remove(&name);
        if error.code() != Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS) {
            errors.push(error);
        }
    }
    if !errors.is_empty() {
        return Err(CliError::Refused(errors));
    }
    if !keeps_throttle {
        remove_idle_throttles(cluster)?;
    }
    Ok(cancelled.into_iter().collect())
}

/// Removes all replication throttles, unless a reassignment is still adding a replica.
fn remove_idle_throttles(cluster: &mut Cluster) -> Result<(), CliError> {
    let listed = cluster.list_reassignments()?;
    if listed.values().all(|listed| listed.adding.is_empty()) && throttle::remove_all(cluster)? {
        print_notice("removed the replication throttles");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_that_cannot_be_reached_is_refused_with_the_reason() {
        let mut survey = Survey::example(6, &[&[1, 3]]);
        survey.broker_mut(6).room_bytes = 0;
        survey.broker_mut(3).is_draining = true;
        survey.broker_mut(2).is_draining = true;
        survey.broker_mut(4).is_down = true;
        survey.broker_mut(5).room_bytes = 1_000;
        let propose = |partition, ids: [i32; 2]| {
            let targets = vec![(
                TopicPartition::new("t", partition),
                ids.map(NodeId).to_vec(),
            )];
            propose_targets(&survey, targets, None)
        };
        assert!(
            propose(0, [3, 1]).is_ok(),
            "a draining broker may keep its replica"
        );
        for (partition, ids, reason) in [
            (1, [1, 3], "cannot move t-1: the partition does not exist"),
            (0, [1, 9], "the cluster has no broker 9"),
            (0, [1, 2], "broker 2 is draining"),
            (0, [1, 4], "broker 4 is down"),
            (0, [1, 6], "the disk of broker 6 is fuller"),
            (
                0,
                [1, 5],
                "copies 1.00 GB to broker 5, which has room for 1.00 kB",
            ),
        ] {
            let error = propose(partition, ids).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_higher_replication_factor_spreads_the_leaders_and_needs_enough_brokers() {
        let survey = Survey::example(3, &[&[1], &[1], &[1]]);
        let moves = propose_factor(&survey, "t", 3, None).unwrap().moves;
        let leaders: BTreeSet<_> = moves.iter().map(|proposed| proposed.target[0]).collect();
        assert_eq!(leaders.len(), 3);
        let error = propose_factor(&survey, "t", 4, None)
            .unwrap_err()
            .to_string();
        assert!(error.contains("too few brokers"), "{error}");
    }
}
