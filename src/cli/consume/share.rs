//! The fetch loop of `corelog consume --share-group`. A record is accepted only after it was written to stdout.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use corelog_client::cluster::Cluster;
use corelog_client::share::{Delivery, ShareConsumer};

use super::super::exit::CliError;
use super::super::print_notice;
use super::output::Output;
use super::retry::{Attempt, retry};
use super::session::{Bounds, FETCH_WAIT, LEAVE_GRACE, Timeouts};

/// How long a fetch in flight may still take after a signal. Dropping its connection would waste a delivery attempt of the records that it acquired.
const FETCH_GRACE: Duration = Duration::from_secs(1);

/// After a signal, how long the last acknowledgement may take.
const ACKNOWLEDGE_GRACE: Duration = Duration::from_millis(1500);

pub(super) struct ShareSession<'a> {
    consumer: ShareConsumer,
    timeouts: Timeouts,
    idle_timeout: Option<Duration>,
    output: &'a mut Output,
    /// How many more records may be printed.
    left_count: u64,
    idle_since: Instant,
}

impl<'a> ShareSession<'a> {
    pub(super) fn new(
        consumer: ShareConsumer,
        bounds: Bounds,
        timeouts: Timeouts,
        output: &'a mut Output,
    ) -> Self {
        Self {
            consumer,
            timeouts,
            idle_timeout: bounds.idle_timeout,
            output,
            left_count: bounds.records_max.unwrap_or(u64::MAX),
            idle_since: Instant::now(),
        }
    }

    pub(super) fn run(mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        let ended = self.consume(cluster);
        // Leave the group after an error too. Its offsets can be reset only while it has no members.
        let limit = if ended.is_ok() {
            self.timeouts.request
        } else {
            LEAVE_GRACE
        };
        cluster.wait().restart(limit, LEAVE_GRACE);
        let left = self.consumer.leave(cluster);
        ended?;
        // A failure to leave is not an error: no records remain to be acknowledged, and the coordinator removes the member after its session timeout.
        if let Err(error) = left {
            print_notice(&format!("stopped without leaving the group: {error}"));
        }
        Ok(())
    }

    fn consume(&mut self, cluster: &mut Cluster) -> Result<(), CliError> {
        // The first join does not wait out an outage: a cluster that is unavailable from the start is an error, as for every other command.
        cluster.wait().restart(self.timeouts.join, FETCH_GRACE);
        let joined = self.consumer.join(cluster);
        if cluster.wait().is_interrupted() {
            return Ok(());
        }
        joined?;
        let joined_at = Instant::now();
        self.idle_since = joined_at;
        while self.left_count > 0 && !self.output.is_abandoned() && !cluster.wait().is_interrupted()
        {
            // Kafka assigns partitions only a few heartbeats after the join. That wait does not count towards the idle timeout.
            let is_joining =
                !self.consumer.has_partitions() && joined_at.elapsed() < self.timeouts.join;
            match self.fetch(cluster)? {
                Some(delivery) => {
                    if !self.print(cluster, delivery)? {
                        break;
                    }
                    self.idle_since = Instant::now();
                }
                None if is_joining => self.idle_since = Instant::now(),
                None if self.is_idle() => break,
                None => {}
            }
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        self.consumer.is_drained()
            && self
                .idle_timeout
                .is_some_and(|timeout| self.idle_since.elapsed() >= timeout)
    }

    /// Fetches records, and retries during an outage. Returns `None` if there were no records, or if a signal interrupted the fetch.
    fn fetch(&mut self, cluster: &mut Cluster) -> Result<Option<Delivery>, CliError> {
        let wait = FETCH_WAIT
            .min(self.timeouts.request / 2)
            .min(self.idle_timeout.unwrap_or(FETCH_WAIT));
        cluster.wait().restart(self.timeouts.outage, FETCH_GRACE);
        let fetched = retry(cluster, self.timeouts.outage, |cluster, attempt| {
            if attempt == Attempt::Retry {
                // An outage does not count towards the idle timeout.
                self.idle_since = Instant::now();
            }
            Ok(self.consumer.fetch(cluster, self.left_count, wait)?)
        });
        Ok(fetched?.flatten())
    }

    /// Prints the delivered records, accepts those that were printed, and releases the others. Returns false if the reader has closed stdout.
    fn print(&mut self, cluster: &mut Cluster, mut delivery: Delivery) -> Result<bool, CliError> {
        let decoded = delivery.accept_while(|partition, record, timestamp_type| {
            if self.left_count == 0 || !self.output.write(partition, record, timestamp_type) {
                return ControlFlow::Break(());
            }
            self.left_count -= 1;
            ControlFlow::Continue(())
        });
        let flushed = self.output.flush();
        if !matches!(flushed, Ok(true)) {
            delivery.release_all();
        }
        cluster
            .wait()
            .restart(self.timeouts.request, ACKNOWLEDGE_GRACE);
        if let Err(error) = self.consumer.acknowledge(cluster, delivery) {
            print_notice(&format!(
                "the group may deliver the last printed records again: {error}"
            ));
        }
        decoded?;
        flushed
    }
}
