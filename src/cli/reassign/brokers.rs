//! `corelog cluster rebalance`, `drain`, `undrain` and `unregister`.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde_json::json;

use super::disks::{self, Undrain};
use super::execution::{carry_out, carry_out_between};
use super::partitions::cancel_moves;
use super::proposal::{Proposal, ProposedMove};
use super::survey::Survey;
use super::{MoveOptions, some_of};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::{print, print_notice, to_json};
use corelog_base::config::CORDONED_LOG_DIRS;
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::configs::{ConfigChange, Resource};
use corelog_client::error::ErrorCode;
use corelog_client::nodes::HEARD_AT_JITTER_MS_MAX;
use corelog_metadata::balance::{self, Goal, Obstacle, Plan};

/// The controller counts a node as running for a moment after its last heartbeat. `unregister` retries for this long.
const STOPPING_MAX: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A node that is only a controller counts as stopped if it sends no heartbeat for this long.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(4);

#[derive(Args, Debug)]
pub(in crate::cli) struct NodeArguments {
    /// The node.id of the node.
    id: i32,
    /// Carry out the plan.
    #[arg(long, short)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

/// What a rebalance evens out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Scope {
    Brokers,
    Disks,
}

pub(in crate::cli) fn rebalance(
    only: Option<Scope>,
    options: &MoveOptions,
) -> Result<Outcome, CliError> {
    let mut cluster = options.cluster.connect()?;
    let survey = Survey::for_plan(&mut cluster, options)?;
    let proposal = if only == Some(Scope::Disks) {
        survey.check_no_conflict(|_| true)?;
        Proposal::new(&survey, Vec::new(), options.throttle)
    } else {
        propose_rebalance(&survey, options.throttle)?
    };
    let has_disks = (survey.brokers.values()).any(|broker| broker.directories.len() > 1);
    if only == Some(Scope::Brokers) || only.is_none() && !has_disks {
        return carry_out(&mut cluster, proposal, options);
    }
    let propose = |survey: &Survey, pending: &[ProposedMove]| {
        disks::propose::rebalance(survey, pending, options.limits())
    };
    disks::carry_out(
        &mut cluster,
        (&survey, proposal),
        options,
        |_| Ok(()),
        propose,
    )
}

fn propose_rebalance(survey: &Survey, throttle: Option<u64>) -> Result<Proposal, CliError> {
    survey.check_no_conflict(|_| true)?;
    let mut notes = Vec::new();
    for (node, broker) in &survey.brokers {
        if broker.is_down && survey.partitions_on(*node).next().is_some() {
            let state = if broker.is_faulty {
                format!(
                    "is faulty: see `{}`",
                    survey.flags.command("cluster health")
                )
            } else {
                "is down: start it".to_owned()
            };
            return Err(CliError::Input(format!(
                "broker {node} {state}, or move its replicas with `{}`",
                survey.flags.command(&format!("cluster drain {node}"))
            )));
        }
        if broker.is_draining {
            notes.push(format!("broker {node} is draining and takes no part"));
        }
    }
    let brokers = survey.planner_brokers(&survey.unregistered());
    let (extras, partitions) = (survey.planner_extras(), survey.planner_partitions());
    let plan = balance::plan_with(&extras, &brokers, &partitions, Goal::Rebalance);
    if let Err(reason) = check_repaired(survey, &plan, &survey.unregistered()) {
        notes.push(format!(
            "some replicas stay on unregistered brokers: {reason}"
        ));
    }
    if plan.lacks_room {
        notes.push("disk space limits this plan: see --max-disk-usage".to_owned());
    }
    let mut proposal = Proposal::new(survey, plan.moves, throttle);
    proposal.notes = notes;
    Ok(proposal)
}

pub(in crate::cli) fn drain(node: NodeId, options: &MoveOptions) -> Result<Outcome, CliError> {
    let mut cluster = options.cluster.connect()?;
    let survey = Survey::for_plan(&mut cluster, options)?;
    let proposal = propose_drain(&survey, node, options.throttle)?;
    let is_registered = survey.brokers.contains_key(&node);
    let cordon = |cluster: &mut Cluster| {
        if !is_registered {
            return Ok(());
        }
        let name = CORDONED_LOG_DIRS.to_owned();
        let value = "*".to_owned();
        configure(cluster, node, ConfigChange::Set { name, value })
    };
    // Check afterwards that the broker is empty. A topic may have been created after the plan was made and before the broker was cordoned.
    let verify = |cluster: &mut Cluster| match replicas_on(cluster, node)? {
        Some(held) => Err(CliError::Input(format!(
            "broker {node} still has {held}: run this command again when these partitions have a leader"
        ))),
        None => Ok(()),
    };
    let outcome = carry_out_between(&mut cluster, proposal, options, cordon, verify)?;
    if options.yes && !options.no_wait {
        print_notice(&format!("broker {node} has no replicas"));
    }
    Ok(outcome)
}

fn propose_drain(
    survey: &Survey,
    node: NodeId,
    throttle: Option<u64>,
) -> Result<Proposal, CliError> {
    let is_registered = survey.brokers.contains_key(&node);
    if !is_registered && !survey.unregistered().contains(&node) {
        return Err(CliError::Input(survey.unknown_broker(node)));
    }
    survey.check_no_conflict(|_| true)?;
    let refuse = |reason| CliError::Input(format!("cannot drain broker {node}: {reason}"));
    if !survey
        .brokers
        .iter()
        .any(|(other, broker)| *other != node && broker.is_open())
    {
        return Err(refuse("no other broker accepts replicas".to_owned()));
    }
    // The cluster rejects a target replica list that names an unregistered broker, so replicas on such brokers must move too.
    let mut leaving = survey.unregistered();
    leaving.insert(node);
    let mut partitions = survey.planner_partitions();
    for partition in &mut partitions {
        partition.is_pinned |= !partition.replicas.contains(&node);
    }
    let (extras, brokers) = (survey.planner_extras(), survey.planner_brokers(&leaving));
    let plan = balance::plan_with(&extras, &brokers, &partitions, Goal::Repair);
    check_repaired(survey, &plan, &leaving).map_err(refuse)?;
    let mut proposal = Proposal::new(survey, plan.moves, throttle);
    if is_registered {
        proposal.notes.push(format!(
            "with --yes, broker {node} gets no new replicas until `{}`",
            survey.flags.command(&format!("cluster undrain {node}"))
        ));
    }
    let offline = survey
        .partitions_on(node)
        .filter(|partition| partition.leader.is_none());
    let offline = some_of(offline.map(|partition| &partition.name));
    if !offline.is_empty() {
        proposal.notes.push(format!(
            "these partitions have no leader and cannot move: {offline}"
        ));
    }
    Ok(proposal)
}

/// Returns an error that explains why, if the planner could not place all replicas.
pub(super) fn check_repaired(
    survey: &Survey,
    plan: &Plan,
    leaving: &BTreeSet<NodeId>,
) -> Result<(), String> {
    let with = |wanted| {
        let unrepaired = plan
            .unrepaired
            .iter()
            .filter(move |(_, obstacle)| *obstacle == wanted);
        unrepaired.map(|(partition, _)| &survey.partitions[*partition].name)
    };
    let topics: BTreeSet<_> = with(Obstacle::TooFewBrokers)
        .map(|name| &name.topic)
        .collect();
    if !topics.is_empty() {
        let brokers = survey.brokers.iter();
        let open = brokers.filter(|(node, broker)| broker.is_open() && !leaving.contains(node));
        return Err(format!(
            "too few brokers for the replication factor of {}, with {} running and not draining; add a broker, or choose a lower \
             factor with `{}`",
            some_of(topics),
            counted(open.count(), "broker"),
            survey
                .flags
                .command("topic alter TOPIC --replication-factor N")
        ));
    }
    if with(Obstacle::NoRoom).next().is_some() {
        let names = some_of(with(Obstacle::NoRoom));
        return Err(format!(
            "no broker has disk space for {names} within --max-disk-usage"
        ));
    }
    Ok(())
}

/// `corelog cluster undrain`: uncordons the log directories in `paths`, or the broker and all its log directories if `paths` is empty.
pub(in crate::cli) fn undrain(
    arguments: &NodeArguments,
    paths: &[String],
) -> Result<Outcome, CliError> {
    let node = NodeId(arguments.id);
    let mut cluster = arguments.cluster.connect()?;
    let survey = Survey::take(&mut cluster, &arguments.cluster, 100)?;
    let broker = survey.brokers.get(&node);
    let broker = broker.ok_or_else(|| CliError::Input(survey.unknown_broker(node)))?;
    let is_partly_cordoned =
        !broker.is_draining && (broker.directories.iter()).any(|directory| directory.is_cordoned);
    if !paths.is_empty() || is_partly_cordoned {
        let undrain = Undrain::new(&survey, node, paths)?;
        let result = match paths {
            [] => format!("broker {node} is not draining"),
            _ => format!("broker {node} is not draining {}", paths.join(", ")),
        };
        return arguments.perform(&undrain.steps(), &result, || {
            undrain.perform(&mut cluster, &arguments.cluster)
        });
    }
    let mut steps = Vec::new();
    let mut leaving = Vec::new();
    if broker.is_draining || broker.is_down {
        steps.push(format!("allow new replicas on broker {node}"));
    } else {
        let configs = cluster.describe_configs(&Resource::Broker(node))?;
        let cordon = configs.iter().find(|entry| entry.name == CORDONED_LOG_DIRS);
        let paths = cordon.and_then(|entry| entry.value.as_deref());
        steps.extend(paths.filter(|paths| !paths.is_empty()).map(|paths| {
            format!("remove the cordon of {paths}, which broker {node} no longer has")
        }));
    }
    // Cancel the moves away from the broker only if it is running. Moves away from a broker that is down restore redundancy, so they continue.
    if broker.is_draining {
        let moves = survey.in_progress.iter();
        let moves = moves.filter(|(_, reassignment)| reassignment.removing.contains(&node));
        leaving.extend(moves.map(|(name, _)| name.clone()));
    }
    if !leaving.is_empty() {
        let moves = counted(leaving.len(), "move");
        steps.push(format!("cancel {moves} away from broker {node}"));
    }
    arguments.perform(&steps, &format!("broker {node} is not draining"), || {
        let change = if broker.is_down {
            let name = CORDONED_LOG_DIRS.to_owned();
            ConfigChange::Delete { name }
        } else {
            disks::lifting_all_cordons(&mut cluster, node)?
        };
        configure(&mut cluster, node, change)?;
        if !leaving.is_empty() {
            cancel_moves(&mut cluster, &leaving, false)?;
        }
        Ok(())
    })
}

pub(in crate::cli) fn unregister(arguments: &NodeArguments) -> Result<Outcome, CliError> {
    let node = NodeId(arguments.id);
    let mut cluster = arguments.cluster.connect()?;
    let refuse = |reason| {
        Err(CliError::Input(format!(
            "cannot unregister node {node}: {reason}"
        )))
    };
    let nodes = cluster.describe()?.nodes;
    let Some(described) = nodes.iter().find(|described| described.id == node.0) else {
        let known = some_of(nodes.iter().map(|described| described.id));
        return refuse(format!("the cluster has no such node; it has {known}"));
    };
    if let Some(held) = replicas_on(&mut cluster, node)? {
        return refuse(format!(
            "it still has {held}; move them with `{}`",
            arguments
                .cluster
                .flags()
                .command(&format!("cluster drain {node}"))
        ));
    }
    let is_running = match described.client {
        Some(_) => !described.fenced,
        None => is_heard_from(&mut cluster, node)?,
    };
    if is_running {
        return refuse(if described.voter {
            format!(
                "it is still running; run `{}`, and then stop it",
                arguments
                    .cluster
                    .flags()
                    .command(&format!("cluster voter remove {node}"))
            )
        } else {
            "it is still running; stop it first".to_owned()
        });
    }
    let mut steps = Vec::new();
    steps.extend(
        described
            .voter
            .then(|| format!("remove node {node} from the voters")),
    );
    steps.push(format!("unregister node {node}"));
    arguments.perform(&steps, &format!("node {node} is unregistered"), || {
        if described.voter {
            cluster.remove_voter(node)?;
        }
        let deadline = Instant::now() + STOPPING_MAX;
        loop {
            match cluster.unregister_broker(node) {
                Err(error)
                    if error.code() == Some(ErrorCode::INVALID_REQUEST)
                        && Instant::now() < deadline =>
                {
                    thread::sleep(RETRY_INTERVAL)
                }
                result => return Ok(result?),
            }
        }
    })
}

/// Whether a node that is only a controller is running. Such a node is never fenced, so this watches its heartbeats for a moment.
fn is_heard_from(cluster: &mut Cluster, node: NodeId) -> Result<bool, CliError> {
    if cluster.describe()?.controller == Some(node.0) {
        return Ok(true);
    }
    let deadline = Instant::now() + HEARTBEAT_WAIT_MAX;
    let mut first = None;
    while Instant::now() < deadline {
        if let Some(last) = cluster.last_heard_from(node)?
            && last.0.saturating_sub(first.get_or_insert(last).0) > HEARD_AT_JITTER_MS_MAX
        {
            return Ok(true);
        }
        thread::sleep(RETRY_INTERVAL);
    }
    Ok(false)
}

impl NodeArguments {
    /// Prints `steps`. With `--yes`, runs `action` and then prints `result`. Without steps, only prints `result`.
    fn perform(
        &self,
        steps: &[String],
        result: &str,
        action: impl FnOnce() -> Result<(), CliError>,
    ) -> Result<Outcome, CliError> {
        if !self.json && !steps.is_empty() {
            print(&format!("plan: {}", steps.join(", then ")))?;
        }
        if self.yes && !steps.is_empty() {
            action()?;
        }
        let (status, text) = if self.yes || steps.is_empty() {
            ("completed", result)
        } else {
            (
                "planned",
                "nothing was changed: add --yes to carry out this plan",
            )
        };
        if self.json {
            print(&to_json(
                &json!({"id": self.id, "status": status, "steps": steps}),
            ))?;
        } else {
            print(text)?;
        }
        Ok(Outcome::Done)
    }
}

fn configure(cluster: &mut Cluster, node: NodeId, change: ConfigChange) -> Result<(), CliError> {
    Ok(cluster.alter_many_configs(&[(Resource::Broker(node), vec![change])])?)
}

/// Describes the replicas on `node`, if it has any.
fn replicas_on(cluster: &mut Cluster, node: NodeId) -> Result<Option<String>, CliError> {
    let mut names = Vec::new();
    for topic in cluster.metadata(Topics::All)?.topics {
        let held = topic
            .partitions
            .iter()
            .filter(|partition| partition.replicas.contains(&node));
        names.extend(held.map(|partition| format!("{}-{}", topic.name, partition.index)));
    }
    let describe = || format!("{} ({})", counted(names.len(), "replica"), some_of(&names));
    Ok((!names.is_empty()).then(describe))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_client::metadata::TopicPartition;
    use corelog_client::reassignments::Reassignment;

    fn drain_error(survey: &Survey, id: i32) -> String {
        propose_drain(survey, NodeId(id), None)
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_drain_is_refused_without_enough_brokers_or_disk_space() {
        let mut survey = Survey::example(4, &[&[1, 2, 3]]);
        assert!(drain_error(&survey, 9).contains("no broker 9; it has 1, 2, 3, 4"));
        survey.broker_mut(4).room_bytes = 1;
        assert!(drain_error(&survey, 1).contains("no broker has disk space for t-0"));
        survey.broker_mut(4).is_draining = true;
        assert!(
            drain_error(&survey, 1)
                .contains("too few brokers for the replication factor of t, with 2 brokers")
        );
        assert!(drain_error(&Survey::example(1, &[]), 1).contains("no other broker"));
    }

    #[test]
    fn drain_and_rebalance_are_refused_while_another_operation_moves_replicas() {
        let mut survey = Survey::example(4, &[&[1, 2, 3]]);
        let reassignment = Reassignment {
            target: vec![NodeId(1)],
            adding: Vec::new(),
            removing: vec![NodeId(2), NodeId(3)],
        };
        survey
            .in_progress
            .insert(TopicPartition::new("t", 0), reassignment);
        assert!(drain_error(&survey, 1).contains("another operation is moving 1 partition (t-0)"));
        assert!(propose_rebalance(&survey, None).is_err());
    }

    #[test]
    fn the_replicas_of_an_unregistered_broker_are_replaced() {
        let survey = Survey::example(3, &[&[1, 2, 7]]);
        for proposal in [
            propose_drain(&survey, NodeId(7), None),
            propose_rebalance(&survey, None),
        ] {
            assert_eq!(proposal.unwrap().moves[0].target, [1, 2, 3].map(NodeId));
        }
    }

    #[test]
    fn a_rebalance_is_refused_while_a_broker_with_replicas_is_down() {
        let mut survey = Survey::example(3, &[&[1, 2]]);
        survey.broker_mut(3).is_down = true;
        assert!(propose_rebalance(&survey, None).is_ok());
        survey.broker_mut(2).is_down = true;
        let error = propose_rebalance(&survey, None).unwrap_err().to_string();
        assert!(error.contains("broker 2 is down"), "{error}");
    }
}
