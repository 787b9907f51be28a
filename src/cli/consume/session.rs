//! The fetch loop of `corelog consume`, with its retries, commits and exit conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use corelog_base::model::Offset;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::fetch::{Fetched, is_out_of_range};
use corelog_client::membership::{AssignmentStatus, Membership};
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;

use super::super::exit::CliError;
use super::super::print_notice;
use super::end::{Ends, Until};
use super::filter::Filter;
use super::output::Output;
use super::retry::{Attempt, retry};
use super::start::Start;

/// How long a fetch waits for records. This is also the longest that a fetch can delay a heartbeat.
pub(super) const FETCH_WAIT: Duration = Duration::from_millis(500);

/// After a signal, how long the last commit may take.
const COMMIT_GRACE: Duration = Duration::from_secs(2);

/// After a signal or an error, how long leaving the group may take.
pub(super) const LEAVE_GRACE: Duration = Duration::from_secs(1);

/// How often offsets are committed. This is Kafka's default for `auto.commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

const NOT_COMMITTED: &str =
    "the last printed records were not committed, so the group will read them again";

/// The conditions under which the command exits without a signal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) records_max: Option<u64>,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) until: Until,
}

/// How long each kind of step may wait for the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// The timeout for one request.
    pub(super) request: Duration,
    /// The timeout for a fetch, heartbeat or offset commit, including all its retries.
    pub(super) outage: Duration,
    /// The timeout for joining the group, including the rebalance.
    pub(super) join: Duration,
}

/// One run of `corelog consume`, from the start position to the exit condition.
pub(super) struct Session {
    start: Start,
    bounds: Bounds,
    filter: Filter,
    output: Output,
    timeouts: Timeouts,
    positions: BTreeMap<TopicPartition, Offset>,
    /// Each partition's position at the last offset commit, or at the start of the current group generation.
    committed: BTreeMap<TopicPartition, Offset>,
    ends: Ends,
    /// The order of the partitions in the next fetch. Partitions that returned records move to the end, so that none starves.
    fetch_order: Vec<TopicPartition>,
    record_count: u64,
    newest: Instant,
}

/// Whether the fetch loop continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Continue,
    End,
}

impl Session {
    pub(super) fn new(
        start: Start,
        bounds: Bounds,
        timeouts: Timeouts,
        filter: Filter,
        output: Output,
    ) -> Self {
        Self {
            start,
            bounds,
            filter,
            output,
            timeouts,
            committed: BTreeMap::new(),
            positions: BTreeMap::new(),
            ends: Ends::new(bounds.until),
            fetch_order: Vec::new(),
            record_count: 0,
            newest: Instant::now(),
        }
    }

    pub(super) fn undecodable_count(&self) -> u64 {
        self.output.undecodable_count()
    }

    pub(super) fn run_alone(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<(), CliError> {
        let begun = self.retry_through_outage(cluster, |session, cluster| {
            let positions = session.start.positions(cluster, partitions)?;
            Ok(session.begin(cluster, positions)?)
        })?;
        if begun.is_some() {
            while self.retry_through_outage(cluster, Self::poll_once)? == Some(Flow::Continue) {}
        }
        Ok(())
    }

    /// Consumes the partitions that the group assigns, and commits the printed records. After a kill, uncommitted records are delivered again.
    pub(super) fn run_as_member(
        &mut self,
        cluster: &mut Cluster,
        mut membership: Membership,
    ) -> Result<(), CliError> {
        let ended = self
            .generations(cluster, &mut membership)
            .and_then(|()| self.commit(cluster, &mut membership, COMMIT_GRACE));
        // Leave after an error too, so that the other members need not wait for the session timeout.
        let limit = if ended.is_ok() {
            self.timeouts.request
        } else {
            LEAVE_GRACE
        };
        cluster.wait().restart(limit, LEAVE_GRACE);
        let left = membership.leave(cluster);
        if !ended? {
            print_notice(NOT_COMMITTED);
        }
        match left {
            Err(error) if cluster.wait().is_interrupted() => {
                print_notice(&format!("stopped without leaving the group: {error}"));
                Ok(())
            }
            left => Ok(left?),
        }
    }

    /// Joins the group and consumes, rejoining after each rebalance, until an exit condition or a signal. The caller does the last offset commit.
    fn generations(
        &mut self,
        cluster: &mut Cluster,
        membership: &mut Membership,
    ) -> Result<(), CliError> {
        // The first join is not retried as an outage: a cluster that is unavailable from the start is an error, as for every other command.
        cluster.wait().restart(self.timeouts.join, Duration::ZERO);
        let joined = membership.rejoin(cluster);
        if cluster.wait().is_interrupted() {
            return Ok(());
        }
        joined?;
        loop {
            let begun = self.retry_through_outage(cluster, |session, cluster| {
                let positions = session.committed(cluster, membership)?;
                Ok(session.begin(cluster, positions)?)
            })?;
            if begun.is_none() || self.generation(cluster, membership)? == Flow::End {
                return Ok(());
            }
            cluster.wait().restart(self.timeouts.join, Duration::ZERO);
            if self
                .retry(cluster, |_, cluster| Ok(membership.rejoin(cluster)?))?
                .is_none()
            {
                return Ok(());
            }
        }
    }

    /// Consumes during one group generation. Returns `Flow::End` at an exit condition or a signal, and `Flow::Continue` if the member must rejoin.
    fn generation(
        &mut self,
        cluster: &mut Cluster,
        membership: &mut Membership,
    ) -> Result<Flow, CliError> {
        if self.positions.is_empty() && !self.is_at_end() {
            let group = membership.group();
            print_notice(&format!(
                "group '{group}' assigned no partition to this member; waiting for a rebalance"
            ));
        }
        let mut commit_at = Instant::now() + COMMIT_INTERVAL;
        loop {
            if self.retry_through_outage(cluster, Self::poll_once)? != Some(Flow::Continue) {
                return Ok(Flow::End);
            }
            let Some(standing) = self
                .retry_through_outage(cluster, |_, cluster| Ok(membership.heartbeat(cluster)?))?
            else {
                return Ok(Flow::End);
            };
            if standing == AssignmentStatus::Holds && Instant::now() < commit_at {
                continue;
            }
            let is_committed = self.commit(cluster, membership, Duration::ZERO)?;
            if cluster.wait().is_interrupted() {
                return Ok(Flow::End);
            }
            if !is_committed {
                print_notice(NOT_COMMITTED);
            }
            self.committed.clone_from(&self.positions);
            if !is_committed || standing == AssignmentStatus::MustRejoin {
                return Ok(Flow::Continue);
            }
            commit_at = Instant::now() + COMMIT_INTERVAL;
        }
    }

    /// Commits the offsets of the records printed since the last commit. After a signal, the commit may still take `grace`. Returns false if it
    /// did not finish in that time, or if the member must rejoin.
    fn commit(
        &mut self,
        cluster: &mut Cluster,
        membership: &mut Membership,
        grace: Duration,
    ) -> Result<bool, CliError> {
        let moved = self.moved_since(&self.committed);
        if moved.is_empty() {
            return Ok(true);
        }
        cluster.wait().restart(self.timeouts.outage, grace);
        let standing = self.retry(
            cluster,
            |_, cluster| Ok(membership.commit(cluster, &moved)?),
        )?;
        Ok(standing == Some(AssignmentStatus::Holds))
    }

    /// Retries a step until the outage timeout expires. Returns `None` after a signal.
    fn retry_through_outage<T>(
        &mut self,
        cluster: &mut Cluster,
        step: impl FnMut(&mut Self, &mut Cluster) -> Result<T, CliError>,
    ) -> Result<Option<T>, CliError> {
        cluster.wait().restart(self.timeouts.outage, Duration::ZERO);
        self.retry(cluster, step)
    }

    /// Like `retry_through_outage`, but keeps the time limit that the caller has set on `cluster.wait()`. Returns `None` after a signal.
    fn retry<T>(
        &mut self,
        cluster: &mut Cluster,
        mut step: impl FnMut(&mut Self, &mut Cluster) -> Result<T, CliError>,
    ) -> Result<Option<T>, CliError> {
        retry(cluster, self.timeouts.outage, |cluster, attempt| {
            if attempt == Attempt::Retry {
                // An outage does not count towards the idle timeout.
                self.newest = Instant::now();
            }
            step(self, cluster)
        })
    }

    /// The committed offset of each assigned partition, or the start position if the group has not committed an offset.
    fn committed(
        &self,
        cluster: &mut Cluster,
        membership: &Membership,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let assigned = membership.assigned();
        let committed = cluster.committed_for(membership.group(), assigned)?;
        let mut positions = self.start.positions(cluster, assigned)?;
        for (at, position) in &mut positions {
            if let Some(offset) = committed.get(at) {
                *position = *offset;
            }
        }
        Ok(positions)
    }

    fn begin(
        &mut self,
        cluster: &mut Cluster,
        positions: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.fetch_order = positions.keys().cloned().collect();
        self.ends.begin(cluster, &self.fetch_order)?;
        self.committed.clone_from(&positions);
        self.positions = positions;
        self.newest = Instant::now();
        Ok(())
    }

    fn moved_since(
        &self,
        before: &BTreeMap<TopicPartition, Offset>,
    ) -> BTreeMap<TopicPartition, Offset> {
        let moved = |(at, position): &(&TopicPartition, &Offset)| before.get(at) != Some(position);
        self.positions
            .iter()
            .filter(moved)
            .map(|(at, position)| (at.clone(), *position))
            .collect()
    }

    fn is_at_end(&self) -> bool {
        let is_full = self
            .bounds
            .records_max
            .is_some_and(|max| self.record_count >= max);
        let is_behind_ends = self.ends.are_all_reached(&self.positions);
        let is_idle = self
            .bounds
            .idle_timeout
            .is_some_and(|timeout| self.newest.elapsed() >= timeout);
        is_full || is_behind_ends || is_idle || self.output.is_abandoned()
    }

    /// Fetches once and prints the records.
    fn poll_once(&mut self, cluster: &mut Cluster) -> Result<Flow, CliError> {
        self.ends.resolve_time(cluster, &self.fetch_order)?;
        if self.is_at_end() || cluster.wait().is_interrupted() {
            return Ok(Flow::End);
        }
        if self.positions.is_empty() {
            // A member without partitions waits for the group to change.
            std::thread::sleep(FETCH_WAIT);
            return Ok(Flow::Continue);
        }
        // Stop fetching partitions that have reached their end offset. They would answer every fetch at once with the same records.
        self.fetch_order
            .retain(|at| !self.ends.is_reached(at, self.positions[at]));
        let wait = FETCH_WAIT
            .min(self.timeouts.request / 2)
            .min(self.bounds.idle_timeout.unwrap_or(FETCH_WAIT));
        let fetched = match cluster.fetch_with_delay(&self.positions, &self.fetch_order, wait) {
            Err(error) if is_out_of_range(&error) => {
                self.move_into_range(cluster, error)?;
                return Ok(Flow::Continue);
            }
            // An error of some partitions counts as an outage only if the other partitions return no records.
            Ok((fetched, Some(delay))) if fetched.iter().all(Fetched::is_empty) => {
                return Err(delay.into());
            }
            fetched => fetched?.0,
        };
        let gave: BTreeSet<TopicPartition> = fetched
            .iter()
            .filter(|part| !part.is_empty())
            .map(|part| part.at.clone())
            .collect();
        // The sort is stable, so the partitions without records keep their order.
        self.fetch_order.sort_by_key(|at| gave.contains(at));
        let mut reached = Vec::new();
        for part in fetched {
            let (ends, filter) = (&mut self.ends, &self.filter);
            let (output, bounds) = (&mut self.output, &self.bounds);
            let (record_count, newest) = (&mut self.record_count, &mut self.newest);
            let mut is_over = false;
            let position = part.records(|record, timestamp_type| {
                is_over = ends.excludes(&part.at, record.offset, record.timestamp)
                    || bounds.records_max.is_some_and(|max| *record_count >= max);
                if is_over {
                    return ControlFlow::Break(());
                }
                *newest = Instant::now();
                if !filter.accepts(record) {
                    return ControlFlow::Continue(());
                }
                *record_count += 1;
                match output.write(&part.at, record, timestamp_type) {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            })?;
            // If a record was beyond `--max-messages` or an `--until-*` limit, it was not printed, so the position must not move past it.
            let position = match is_over {
                true => Offset(position.0 - 1),
                false => position,
            };
            reached.push((part.at, position));
        }
        if !self.output.flush()? {
            return Ok(Flow::End);
        }
        // Advance the positions only after stdout is flushed, so that the offsets of unprinted records are never committed.
        self.positions.extend(reached);
        Ok(Flow::Continue)
    }

    /// Handles OFFSET_OUT_OF_RANGE: moves each position that is outside its partition's log to the nearest valid offset.
    fn move_into_range(
        &mut self,
        cluster: &mut Cluster,
        error: ClientError,
    ) -> Result<(), CliError> {
        let partitions: Vec<_> = self.positions.keys().cloned().collect();
        let starts = cluster.offsets(&partitions, OffsetAt::Earliest)?;
        let ends = cluster.high_watermarks(&partitions)?;
        let mut moved = false;
        for (at, position) in &mut self.positions {
            let start = starts[at].unwrap_or(Offset::ZERO);
            let end = ends[at].unwrap_or(start);
            let nearest = (*position).clamp(start, end.max(start));
            if nearest != *position {
                print_notice(&format!(
                    "{at} has no offset {position}; continuing at offset {nearest}"
                ));
                *position = nearest;
                moved = true;
            }
        }
        match moved {
            true => Ok(()),
            false => Err(error.into()),
        }
    }
}
