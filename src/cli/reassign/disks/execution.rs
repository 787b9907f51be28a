//! Starts, follows and cancels moves between log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::proposal::DiskMove;
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::CliError;
use crate::cli::reassign::progress::{Progress, ProgressBar};
use crate::cli::reassign::proposal::MoveState;
use crate::cli::reassign::supervision::{Moves, POLL_INTERVAL, allow_outage, supervise, verdict};
use crate::cli::reassign::throttle::Throttle;
use crate::cli::reassign::{MoveOptions, some_of};
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::directories::Directory;
use corelog_client::error::ClientError;
use corelog_client::metadata::{Broker, TopicPartition};
use corelog_client::outage::Outage;

/// How long a replica may be listed in its source directory without a future replica before its move counts as ended early. The delay is needed
/// because a DescribeLogDirs response is not an atomic view.
const NOT_MOVING_MAX: Duration = Duration::from_secs(3);

/// How long a replica may be listed in no log directory before its move counts as ended early. A replica is closed, and so not listed, while it
/// switches directories and after a restart.
const ABSENT_MAX: Duration = Duration::from_secs(30);

/// The most attempts to cancel a broker's moves. Cancelling means moving back to the source directory, so a move that completes just before its
/// cancellation arrives starts to move back, and must be cancelled again.
const CANCEL_ROUNDS_MAX: usize = 4;

/// Starts the moves between log directories with the throttle in `options`, and waits for them unless `--no-wait` is given.
pub(super) fn execute(
    cluster: &mut Cluster,
    moves: &mut [DiskMove],
    options: &MoveOptions,
) -> Result<(), CliError> {
    if moves.is_empty() {
        return Ok(());
    }
    let brokers: BTreeSet<_> = moves.iter().map(|proposed| proposed.broker).collect();
    let throttle = match options.throttle {
        Some(rate) => Throttle::prepare_for_directories(cluster, &brokers, rate)?,
        None => Throttle::default(),
    };
    let mut run = DiskRun::new(cluster, &options.cluster, moves);
    supervise(&mut run, &throttle, options)?;
    run.verdict()
}

/// The execution of a set of moves between log directories.
pub(in crate::cli::reassign) struct DiskRun<'a> {
    cluster: &'a mut Cluster,
    outage: Outage,
    moves: &'a mut [DiskMove],
    /// The moves that their broker no longer lists as copying: the index in `moves`, and when that was first seen.
    suspects: BTreeMap<usize, Instant>,
    rejections: Vec<ClientError>,
}

/// The state of a move, according to the broker's log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sighting {
    Copying { copied_bytes: u64 },
    Arrived,
    NotMoving,
    Absent,
}

impl Sighting {
    fn of(proposed: &DiskMove, directories: &[Directory]) -> Self {
        let name = &proposed.name;
        let at = |path: &str| directories.iter().find(|directory| directory.path == path);
        let has_replica = |directory: &Directory| directory.replica_sizes.contains_key(name);
        let is_online = |path| at(path).is_some_and(|directory| !directory.is_offline);
        let target = at(&proposed.target);
        if target.is_some_and(has_replica) {
            Self::Arrived
        } else if let Some(&copied_bytes) = target.and_then(|target| target.incoming.get(name)) {
            Self::Copying { copied_bytes }
        } else if directories.iter().any(has_replica)
            || !is_online(&proposed.source)
            || !is_online(&proposed.target)
        {
            Self::NotMoving
        } else {
            Self::Absent
        }
    }
}

impl<'a> DiskRun<'a> {
    pub fn new(
        cluster: &'a mut Cluster,
        arguments: &ClusterArguments,
        moves: &'a mut [DiskMove],
    ) -> Self {
        Self {
            outage: allow_outage(cluster, arguments),
            cluster,
            moves,
            suspects: BTreeMap::new(),
            rejections: Vec::new(),
        }
    }

    fn cancel_on(&mut self, node: NodeId) -> Result<(), ClientError> {
        let broker = self.retry(|cluster| running_broker(cluster, node))?;
        let own = self.in_progress().filter(|it| it.broker == node);
        let own: BTreeSet<_> = own.map(|proposed| proposed.name.clone()).collect();
        let mut directories = self.retry(|cluster| cluster.directories(&broker))?;
        let running = |directories: &[Directory]| -> Vec<(TopicPartition, String)> {
            let all = DiskMove::in_progress(node, directories).into_iter();
            let running = all.filter(|found| own.contains(&found.name));
            running.map(|found| (found.name, found.source)).collect()
        };
        for _ in 0..CANCEL_ROUNDS_MAX {
            let changes = running(&directories);
            if changes.is_empty() {
                break;
            }
            self.retry(|cluster| cluster.move_to_directories(&broker, &changes))?;
            directories = self.retry(|cluster| cluster.directories(&broker))?;
        }
        for proposed in self.moves.iter_mut() {
            if proposed.broker == node && proposed.state == MoveState::InProgress {
                proposed.state = match Sighting::of(proposed, &directories) {
                    Sighting::Copying { .. } => MoveState::InProgress,
                    Sighting::Arrived => MoveState::Completed,
                    Sighting::NotMoving | Sighting::Absent => MoveState::Cancelled,
                };
            }
        }
        Ok(())
    }

    /// Fails if any move is neither completed nor still in progress.
    pub fn verdict(&self) -> Result<(), CliError> {
        let with = |state| self.moves.iter().filter(move |it| it.state == state);
        let mut problems = Vec::new();
        if let Some(error) = self.rejections.first() {
            let count = counted(self.rejections.len(), "move");
            problems.push(format!("the brokers rejected {count}, first: {error}"));
        }
        let ended = with(MoveState::Superseded);
        let ended = some_of(ended.map(|it| format!("{} on broker {}", it.name, it.broker)));
        if !ended.is_empty() {
            problems.push(format!(
                "the move of {ended} ended early: a directory is full or offline (see the broker's log), or another operation \
                 cancelled the move or removed the replica"
            ));
        }
        let all = counted(self.moves.len(), "move") + " between log directories";
        verdict(&all, |state| with(state).count(), problems)
    }

    fn in_progress(&self) -> impl Iterator<Item = &DiskMove> {
        (self.moves.iter()).filter(|proposed| proposed.state == MoveState::InProgress)
    }

    fn busy_brokers(&self) -> BTreeSet<NodeId> {
        self.in_progress().map(|proposed| proposed.broker).collect()
    }

    fn refresh(&mut self, node: NodeId, directories: &[Directory]) {
        for (position, proposed) in self.moves.iter_mut().enumerate() {
            if proposed.broker != node || proposed.state != MoveState::InProgress {
                continue;
            }
            let patience = match Sighting::of(proposed, directories) {
                Sighting::Copying { copied_bytes } => {
                    proposed.copied_bytes = copied_bytes;
                    self.suspects.remove(&position);
                    continue;
                }
                Sighting::Arrived => {
                    proposed.copied_bytes = proposed.size_bytes;
                    proposed.state = MoveState::Completed;
                    continue;
                }
                Sighting::NotMoving => NOT_MOVING_MAX,
                Sighting::Absent => ABSENT_MAX,
            };
            let since = self.suspects.entry(position).or_insert_with(Instant::now);
            if since.elapsed() >= patience {
                proposed.state = MoveState::Superseded;
            }
        }
    }

    fn progress(&self, awaited: BTreeSet<NodeId>) -> Progress {
        let copy_bytes: u64 = self.moves.iter().map(|it| it.size_bytes).sum();
        let left = (self.in_progress()).map(|it| it.size_bytes.saturating_sub(it.copied_bytes));
        Progress {
            ended_count: self.moves.len() - self.in_progress().count(),
            move_count: self.moves.len(),
            copied_bytes: copy_bytes - left.sum::<u64>(),
            copy_bytes,
            awaited: awaited.into_iter().collect(),
        }
    }
}

impl Moves for DiskRun<'_> {
    fn start(&mut self) -> Result<(), ClientError> {
        let nodes: BTreeSet<_> = self.moves.iter().map(|proposed| proposed.broker).collect();
        for node in nodes {
            let broker = self.retry(|cluster| running_broker(cluster, node))?;
            let mut changes = Vec::new();
            for proposed in self.moves.iter_mut().filter(|it| it.broker == node) {
                proposed.state = MoveState::InProgress;
                changes.push((proposed.name.clone(), proposed.target.clone()));
            }
            let rejected = self.retry(|cluster| cluster.move_to_directories(&broker, &changes))?;
            let mut rejected: BTreeMap<_, _> = rejected.into_iter().collect();
            for proposed in self.moves.iter_mut().filter(|it| it.broker == node) {
                if let Some(error) = rejected.remove(&proposed.name) {
                    proposed.state = MoveState::Rejected;
                    self.rejections.push(error);
                }
            }
        }
        Ok(())
    }

    /// Polls the brokers until all moves have ended. Keeps waiting for a broker that is down, because it resumes its moves after a restart.
    fn follow(&mut self, is_interrupted: &AtomicBool) -> Result<(), ClientError> {
        let mut bar = ProgressBar::new();
        while !is_interrupted.load(Ordering::Relaxed) {
            let mut awaited = self.busy_brokers();
            let metadata = self.retry(|cluster| cluster.metadata(Topics::None))?;
            for broker in &metadata.brokers {
                if awaited.contains(&broker.node) {
                    match self.cluster.directories(broker) {
                        Ok(directories) => self.refresh(broker.node, &directories),
                        Err(error) if error.is_final() => return Err(error),
                        Err(_) => continue,
                    }
                    awaited.remove(&broker.node);
                }
            }
            if !self.is_in_progress() {
                break;
            }
            bar.update(&self.progress(awaited));
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Cancels the moves that are still in progress. If one broker is down, the moves on the other brokers are still cancelled.
    fn cancel(&mut self) -> Result<(), ClientError> {
        let nodes = self.busy_brokers().into_iter();
        let results: Vec<_> = nodes.map(|node| self.cancel_on(node)).collect();
        results.into_iter().collect()
    }

    fn is_in_progress(&self) -> bool {
        self.in_progress().next().is_some()
    }

    fn connection(&mut self) -> (&mut Cluster, &mut Outage) {
        (self.cluster, &mut self.outage)
    }
}

pub(super) fn running_broker(cluster: &mut Cluster, node: NodeId) -> Result<Broker, ClientError> {
    let brokers = cluster.brokers()?;
    let found = brokers.iter().find(|broker| broker.node == node);
    found.cloned().ok_or_else(|| ClientError::UnknownNode {
        node,
        known: brokers.iter().map(|broker| broker.node).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::reassign::disks::tests::directory;

    #[test]
    fn a_move_is_followed_from_its_copy_through_the_switch_to_its_arrival() {
        let name = TopicPartition::new("t", 0);
        let mut both = [directory("/a", 1, &[0]), directory("/b", 2, &[])];
        let proposed = DiskMove::new(NodeId(1), &name, &both[0], &both[1]);
        assert_eq!(Sighting::of(&proposed, &both), Sighting::NotMoving);
        both[1].incoming.insert(name.clone(), 5);
        let copying = Sighting::Copying { copied_bytes: 5 };
        assert_eq!(Sighting::of(&proposed, &both), copying);
        both = [directory("/a", 1, &[]), directory("/b", 2, &[])];
        assert_eq!(Sighting::of(&proposed, &both), Sighting::Absent);
        both[0].is_offline = true;
        assert_eq!(Sighting::of(&proposed, &both), Sighting::NotMoving);
        both[1].replica_sizes.insert(name, 9);
        assert_eq!(Sighting::of(&proposed, &both), Sighting::Arrived);
    }
}
