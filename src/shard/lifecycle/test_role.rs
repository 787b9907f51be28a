//! A replica role for the simulation: a leader whose follower has gone silent. The leader appends, rolls and checkpoints, but commits
//! nothing. Then it resigns and truncates to a random offset at or above its high watermark, as it would under a new leader. A release
//! build never starts this role.

use std::rc::Rc;
use std::time::Duration;

use corelog_io::{executor, random};

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::roles::Roles;
use crate::lifecycle::truncator::{NotTruncated, Truncator};
use crate::partition_error::PartitionError;
use corelog_base::model::NodeId;
use corelog_metadata::LogEnd;
use corelog_partition::recovery::removal::{self, Cause};
use corelog_storage::recovery::truncation_error::TruncationError;

/// The longest time for which a replica keeps this role.
const ROLE_MS_MAX: u64 = 2_000;

const SILENT_FOLLOWER: NodeId = NodeId(i32::MAX);

pub struct TestRole {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    roles: Rc<Roles>,
    hosting: Rc<Hosting>,
    truncator: Rc<Truncator>,
}

impl TestRole {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        roles: &Rc<Roles>,
        hosting: &Rc<Hosting>,
        truncator: &Rc<Truncator>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            roles: roles.clone(),
            hosting: hosting.clone(),
            truncator: truncator.clone(),
        })
    }

    /// Gives the role to a random partition about once per `interval`, until the shard stops.
    pub async fn run(self: Rc<Self>, interval: Duration) {
        while !self.context.is_stopping() {
            executor::sleep(Duration::from_millis(random::up_to(
                2 * interval.as_millis() as u64,
            )))
            .await;
            if let Some(partition) = self.begin().await {
                executor::sleep(Duration::from_millis(random::up_to(ROLE_MS_MAX))).await;
                self.end(&partition).await;
            }
        }
    }

    async fn begin(&self) -> Option<Rc<HostedPartition>> {
        let _lock = self.hosting.lock().await;
        let mut all = self.table.all();
        let last = all.len().checked_sub(1)?;
        let partition = all.swap_remove(random::up_to(last as u64) as usize);
        // Records with `acks=1` can be acknowledged while the high watermark waits for a sync.
        if partition.replica().high_watermark() < partition.replica().durable_end() {
            return None;
        }
        let mut state = self
            .context
            .newest_image()
            .partition(partition.id())?
            .clone();
        state.isr.push(SILENT_FOLLOWER);
        self.roles.assume(&partition, &state);
        Some(partition)
    }

    async fn end(&self, partition: &Rc<HostedPartition>) {
        let lock = self.hosting.lock().await;
        if partition.is_gone() {
            return;
        }
        self.roles.resign(partition, &PartitionError::NotLeader);
        let end_of = |it: &HostedPartition| it.replica().log().end().offset;
        let committed = partition.replica().high_watermark();
        let to = committed.plus(random::up_to(end_of(partition).since(committed) as u64) as i64);
        let epoch = partition.replica().log_end().epoch;
        let cause = Cause::Diverged(LogEnd { epoch, offset: to });
        let removal = partition.decide(&self.context, |facts, metadata| {
            removal::plan(cause, facts, metadata)
        });
        let truncated = match removal.filter(|_| to < end_of(partition)) {
            Some(removal) => self.truncator.remove(partition, removal, &lock).await,
            None => Ok(to),
        };
        match truncated {
            Ok(end) => {
                assert!(
                    (committed..=to).contains(&end),
                    "a log truncated to {to}, above {committed}, ends at {end}"
                );
            }
            Err(NotTruncated::Refused(_) | NotTruncated::Failed(TruncationError::File(_))) => {}
            Err(error) => panic!("cannot truncate an intact log: {error}"),
        }
        if !partition.is_gone() {
            self.roles.follow_image(partition);
        }
    }
}
