//! Carries out a proposal: sets the throttle, starts the moves, follows them, and cleans up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::cost::Cost;
use super::disks::DiskProposal;
use super::progress::{Progress, ProgressBar};
use super::proposal::{MoveState, Proposal, ProposedMove};
use super::supervision::{Moves, POLL_INTERVAL, allow_outage, supervise, verdict};
use super::throttle::Throttle;
use super::{MoveOptions, WAIT_FOR_MOVES, some_of};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::{print, print_notice, to_json};
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::error::{ClientError, ErrorCode};
use corelog_client::metadata::{ClusterMetadata, TopicPartition};
use corelog_client::outage::Outage;
use corelog_metadata::health::ConnectionFlags;

/// How long a move must look cancelled or replaced by another operation before it is marked `Superseded`. A broker's metadata may lag behind the
/// controller's.
const METADATA_LAG_MAX: Duration = Duration::from_secs(3);

/// Prints the plan. With `--yes`, runs the moves.
pub(super) fn carry_out(
    cluster: &mut Cluster,
    proposal: Proposal,
    options: &MoveOptions,
) -> Result<Outcome, CliError> {
    carry_out_between(cluster, proposal, options, |_| Ok(()), |_| Ok(()))
}

/// Like `carry_out`, but runs `prepare` before the moves, and `verify` after they have completed.
pub(super) fn carry_out_between(
    cluster: &mut Cluster,
    mut proposal: Proposal,
    options: &MoveOptions,
    prepare: impl FnOnce(&mut Cluster) -> Result<(), CliError>,
    verify: impl FnOnce(&mut Cluster) -> Result<(), CliError>,
) -> Result<Outcome, CliError> {
    if !options.json {
        print(&proposal.to_string())?;
    }
    let mut result = Ok(());
    if options.yes {
        result = prepare(cluster).and_then(|()| execute(cluster, &mut proposal, options));
        if result.is_ok() && (!options.no_wait || proposal.moves.is_empty()) {
            result = verify(cluster);
        }
    }
    conclude(&proposal, None, result, options)
}

/// Prints what became of the moves. `disks` is `None` if the command does not concern log directories.
pub(super) fn conclude(
    proposal: &Proposal,
    disks: Option<&DiskProposal>,
    result: Result<(), CliError>,
    options: &MoveOptions,
) -> Result<Outcome, CliError> {
    let count = |state| proposal.count(state) + disks.map_or(0, |disks| disks.count(state));
    let move_count = proposal.moves.len() + disks.map_or(0, |disks| disks.moves.len());
    let status = match &result {
        Err(_) if count(MoveState::Cancelled) > 0 => "cancelled",
        Err(_) => "failed",
        Ok(()) if !options.yes => "planned",
        Ok(()) if count(MoveState::InProgress) > 0 => "started",
        Ok(()) => "completed",
    };
    let moves = counted(move_count, "move");
    if options.json {
        let mut plan = proposal.to_json(status);
        if let Some(disks) = disks {
            disks.add_to_json(&mut plan);
        }
        print(&to_json(&plan))?;
    } else if result.is_ok() && move_count > 0 {
        print(&match status {
            "planned" => "nothing was changed: add --yes to carry out this plan".to_owned(),
            "started" => format!(
                "{moves} started: follow with `{}`",
                options.cluster.flags().command(WAIT_FOR_MOVES)
            ),
            _ => format!("{moves} completed"),
        })?;
    }
    result.map(|()| Outcome::Done)
}

/// With `--json`, the plan is printed only after the moves, which is too late for this warning.
pub(super) fn warn_of_endless(cost: &Cost, options: &MoveOptions) {
    if options.json
        && let Some(warning) = cost.warning()
    {
        print_notice(&warning);
    }
}

pub(super) fn execute(
    cluster: &mut Cluster,
    proposal: &mut Proposal,
    options: &MoveOptions,
) -> Result<(), CliError> {
    if proposal.moves.is_empty() {
        return Ok(());
    }
    warn_of_endless(&proposal.cost, options);
    let throttle = match options.throttle {
        Some(rate) => Throttle::prepare(cluster, proposal, rate)?,
        None => Throttle::default(),
    };
    let mut run = Run::new(cluster, &options.cluster, &mut proposal.moves);
    supervise(&mut run, &throttle, options)?;
    run.elect_preferred_leaders();
    run.verdict()
}

/// The execution of a set of moves between brokers (partition reassignments).
pub(super) struct Run<'a> {
    cluster: &'a mut Cluster,
    flags: ConnectionFlags,
    outage: Outage,
    moves: &'a mut [ProposedMove],
    /// The moves that another operation seems to have cancelled or replaced, and when that was first seen.
    suspects: BTreeMap<TopicPartition, Instant>,
    rejections: Vec<ClientError>,
}

impl<'a> Run<'a> {
    pub fn new(
        cluster: &'a mut Cluster,
        arguments: &ClusterArguments,
        moves: &'a mut [ProposedMove],
    ) -> Self {
        Self {
            outage: allow_outage(cluster, arguments),
            cluster,
            flags: arguments.flags(),
            moves,
            suspects: BTreeMap::new(),
            rejections: Vec::new(),
        }
    }

    /// Elects the preferred leaders of the moved partitions, because a reassignment keeps the current leader if it can. A failure is only
    /// reported: it merely delays the change of leader.
    pub fn elect_preferred_leaders(&mut self) {
        let completed = self
            .moves
            .iter()
            .filter(|proposed| proposed.state == MoveState::Completed);
        let names: Vec<_> = completed.map(|proposed| proposed.name.clone()).collect();
        match self.retry(|cluster| cluster.elect_preferred_leaders(&names)) {
            Ok(outcomes) if outcomes.iter().all(Result::is_ok) => {}
            _ => print_notice(&format!(
                "not every preferred leader could take over: run `{}` later",
                self.flags.command("cluster elect")
            )),
        }
    }

    /// Fails if any move is neither completed nor still in progress.
    pub fn verdict(&self) -> Result<(), CliError> {
        let with = |state| {
            self.moves
                .iter()
                .filter(move |proposed| proposed.state == state)
        };
        let mut problems = Vec::new();
        if let Some(error) = self.rejections.first() {
            let requests = counted(self.rejections.len(), "change");
            problems.push(format!("the cluster rejected {requests}, first: {error}"));
        }
        if with(MoveState::Superseded).next().is_some() {
            let names = some_of(with(MoveState::Superseded).map(|proposed| &proposed.name));
            problems.push(format!(
                "another operation cancelled or replaced the move of {names}"
            ));
        }
        let all = counted(self.moves.len(), "move");
        verdict(&all, |state| with(state).count(), problems)
    }

    fn in_progress(&self) -> impl Iterator<Item = &ProposedMove> {
        let moves = self.moves.iter();
        moves.filter(|proposed| proposed.state == MoveState::InProgress)
    }

    /// Updates the state of each move.
    fn refresh(&mut self) -> Result<ClusterMetadata, ClientError> {
        let listed = self.retry(Cluster::list_reassignments)?;
        let metadata = self.retry(|cluster| cluster.metadata(Topics::All))?;
        for proposed in self.moves.iter_mut() {
            if proposed.state != MoveState::InProgress {
                continue;
            }
            let listed = listed.get(&proposed.name).map(|listed| &listed.target);
            if listed == Some(&proposed.target) {
                self.suspects.remove(&proposed.name);
            } else if listed.is_none()
                && replicas_of(&metadata, &proposed.name) == Some(&proposed.target)
            {
                proposed.state = MoveState::Completed;
            } else {
                let suspect = self.suspects.entry(proposed.name.clone());
                if suspect.or_insert_with(Instant::now).elapsed() >= METADATA_LAG_MAX {
                    proposed.state = MoveState::Superseded;
                }
            }
        }
        Ok(metadata)
    }

    /// Asks the target brokers how much they have copied.
    fn measure(&mut self, metadata: &ClusterMetadata) -> Progress {
        let mut targets: BTreeSet<_> = self.in_progress().flat_map(ProposedMove::adding).collect();
        let mut sizes = BTreeMap::new();
        for broker in metadata
            .brokers
            .iter()
            .filter(|broker| targets.remove(&broker.node))
        {
            // Ignore errors: a broker that does not answer is about to be fenced, and a later poll then shows it as down.
            if let Ok(dirs) = self.cluster.describe_log_dirs(broker) {
                sizes.insert(broker.node, dirs.replica_sizes);
            }
        }
        let mut progress = Progress {
            move_count: self.moves.len(),
            awaited: targets.into_iter().collect(),
            ..Progress::default()
        };
        for proposed in self.moves.iter() {
            progress.copy_bytes += proposed.copy_bytes();
            if proposed.state == MoveState::InProgress {
                let copied = proposed
                    .adding()
                    .filter_map(|node| sizes.get(&node)?.get(&proposed.name));
                progress.copied_bytes += copied
                    .map(|bytes| proposed.size_bytes.min(*bytes))
                    .sum::<u64>();
            } else {
                progress.ended_count += 1;
                progress.copied_bytes += proposed.copy_bytes();
            }
        }
        progress
    }
}

impl Moves for Run<'_> {
    fn start(&mut self) -> Result<(), ClientError> {
        let mut changes = Vec::new();
        for proposed in self.moves.iter_mut() {
            proposed.state = MoveState::InProgress;
            changes.push((proposed.name.clone(), Some(proposed.target.clone())));
        }
        let rejected = self.retry(|cluster| cluster.start_reassignments(&changes))?;
        let mut rejected: BTreeMap<_, _> = rejected.into_iter().collect();
        for proposed in self.moves.iter_mut() {
            if let Some(error) = rejected.remove(&proposed.name) {
                proposed.state = MoveState::Rejected;
                self.rejections.push(error);
            }
        }
        Ok(())
    }

    fn follow(&mut self, is_interrupted: &AtomicBool) -> Result<(), ClientError> {
        let mut bar = ProgressBar::new();
        while !is_interrupted.load(Ordering::Relaxed) {
            let metadata = self.refresh()?;
            if !self.is_in_progress() {
                break;
            }
            bar.update(&self.measure(&metadata));
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Cancels the moves that still have the target that this command gave them.
    fn cancel(&mut self) -> Result<(), ClientError> {
        let listed = self.retry(Cluster::list_reassignments)?;
        let own = self.in_progress().filter(|proposed| {
            let listed = listed.get(&proposed.name);
            listed.is_some_and(|listed| listed.target == proposed.target)
        });
        let changes: Vec<_> = own.map(|proposed| (proposed.name.clone(), None)).collect();
        let rejected = self.retry(|cluster| cluster.alter_reassignments(&changes))?;
        let mut continuing = BTreeSet::new();
        for (name, error) in rejected {
            if error.code() != Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS) {
                continuing.insert(name);
                self.rejections.push(error);
            }
        }
        self.refresh()?;
        for proposed in self.moves.iter_mut() {
            if proposed.state == MoveState::InProgress && !continuing.contains(&proposed.name) {
                proposed.state = MoveState::Cancelled;
            }
        }
        Ok(())
    }

    fn has_met_conflict(&self) -> bool {
        let mut codes = self.rejections.iter().map(ClientError::code);
        codes.any(|code| code == Some(ErrorCode::REASSIGNMENT_IN_PROGRESS))
    }

    fn is_in_progress(&self) -> bool {
        self.in_progress().next().is_some()
    }

    fn connection(&mut self) -> (&mut Cluster, &mut Outage) {
        (self.cluster, &mut self.outage)
    }
}

fn replicas_of<'a>(
    metadata: &'a ClusterMetadata,
    name: &TopicPartition,
) -> Option<&'a Vec<NodeId>> {
    let topics = &metadata.topics;
    let topic = topics
        .binary_search_by(|topic| topic.name.cmp(&name.topic))
        .ok()?;
    let partitions = &topics[topic].partitions;
    let position = partitions.binary_search_by_key(&name.partition, |partition| partition.index);
    Some(&partitions[position.ok()?].replicas)
}
