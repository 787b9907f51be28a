//! The task that loads a share partition's state from the group's coordinator, and then stores each change there. At most one call is in
//! flight, and the changes that arrive meanwhile are stored together by the next call.

use std::rc::Rc;
use std::time::Duration;

use super::leadership::common_end;
use super::share_partition::SharePartition;
use crate::command::{ListOffsetsItem, OffsetAt};
use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::read::lookups::Lookups;
use crate::read_item::ReadClient;
use crate::share_command::ShareError;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::config::share_settings::OffsetReset;
use corelog_base::model::share_state::{
    LoadId, ShareSnapshot, StateAction, StateRequest, StateResponse,
};
use corelog_base::model::{IsolationLevel, Offset, TimestampMs};
use corelog_io::{executor, random};
use corelog_partition::share_window::ShareWindow;

/// The pause after a failed call. It doubles with each failure in a row.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

pub struct Persister {
    context: Rc<ShardContext>,
    calls: TransactionCalls,
    lookups: Rc<Lookups>,
    share: Rc<SharePartition>,
    load: LoadId,
    pause: Duration,
}

impl Persister {
    pub fn new(
        context: &Rc<ShardContext>,
        calls: &TransactionCalls,
        lookups: &Rc<Lookups>,
        share: &Rc<SharePartition>,
    ) -> Self {
        Self {
            context: context.clone(),
            calls: calls.clone(),
            lookups: lookups.clone(),
            share: share.clone(),
            load: LoadId(0),
            pause: RETRY_PAUSE_MIN,
        }
    }

    pub async fn run(mut self) {
        let why = match self.load().await {
            Ok(()) => self.keep_stored().await,
            Err(why) => why,
        };
        self.share.on_persister_ended(why);
    }

    async fn load(&mut self) -> Result<(), ShareError> {
        let (round, stored) = loop {
            // The leader must have all committed records before it compares the state with its log.
            if !self.share.partition().is_unverified_leader() {
                // Use a new load id for each attempt. A delayed earlier attempt then fences this load, instead of being mistaken for it.
                self.load = LoadId(random::up_to(u64::MAX - 1));
                let round = self.share.begin_round();
                match self
                    .call(StateAction::Load(self.share.leader_epoch()))
                    .await
                {
                    StateResponse::Loaded(stored) => break (round, stored),
                    StateResponse::Fenced => return Err(PartitionError::NotLeader.into()),
                    StateResponse::UnknownGroup => return Err(ShareError::UnknownGroup),
                    StateResponse::Done | StateResponse::Unavailable => {}
                }
            }
            self.back_off().await?;
        };
        let Some(snapshot) = stored.filter(|snapshot| snapshot.is_valid()) else {
            // Deliver nothing until the start offset is stored. Otherwise `share.auto.offset.reset=latest` could skip records after a failover.
            let start = self.initial_offset().await?;
            self.share.on_loaded(
                ShareWindow::restore(&ShareSnapshot::starting_at(start), start),
                false,
            );
            return Ok(());
        };
        self.share.check_usable()?;
        let (partition, epoch) = (self.share.partition(), self.share.leader_epoch());
        let end = common_end(&partition, snapshot.log_epoch, epoch);
        let window = ShareWindow::restore(&snapshot, end);
        // After an offset reset, the stored start offset may lie beyond the log end, and `restore` has then lowered it. Store the state again,
        // because the log end will have moved by the next load.
        let is_stored = snapshot.log_epoch.is_known();
        self.share.on_loaded(window, is_stored);
        if is_stored {
            self.share.on_succeeded(round, None);
        }
        Ok(())
    }

    async fn initial_offset(&mut self) -> Result<Offset, ShareError> {
        let mut at = match self.share.rules().offset_reset {
            OffsetReset::Latest => OffsetAt::Latest,
            OffsetReset::Earliest => OffsetAt::Earliest,
            OffsetReset::ByDuration(age) => {
                let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                OffsetAt::Timestamp(TimestampMs(
                    self.context.judging_time().0.saturating_sub(age_ms).max(0),
                ))
            }
        };
        loop {
            let item = ListOffsetsItem {
                partition: self.share.partition().id(),
                current_epoch: self.share.leader_epoch(),
                at,
                client: ReadClient::LeaderOnly,
                isolation: IsolationLevel::ReadUncommitted,
            };
            match self.lookups.list_offset(item).await {
                Ok(Some(found)) => return Ok(found.offset),
                Ok(None) if at != OffsetAt::Latest => at = OffsetAt::Latest,
                Ok(None) | Err(_) => self.back_off().await?,
            }
        }
    }

    /// Stores each change until the state is no longer usable, and returns why. After losing the leadership, it still tries once to store the last
    /// acknowledgements.
    async fn keep_stored(&mut self) -> ShareError {
        let mut sequence = 0;
        loop {
            let (version, action) = match (self.share.unstored(), self.share.check_usable()) {
                (Some((version, snapshot)), _) => {
                    sequence += 1;
                    (Some(version), StateAction::Store { sequence, snapshot })
                }
                (None, Err(why)) => return why,
                (None, Ok(())) if self.share.wants_round() => (None, StateAction::Verify),
                (None, Ok(())) => {
                    self.share.due().wait().await;
                    continue;
                }
            };
            let round = self.share.begin_round();
            match self.call(action).await {
                StateResponse::Done => {
                    self.pause = RETRY_PAUSE_MIN;
                    self.share.on_succeeded(round, version);
                }
                StateResponse::Fenced | StateResponse::UnknownGroup => return ShareError::Fenced,
                StateResponse::Loaded(_) | StateResponse::Unavailable => {
                    if let Err(why) = self.back_off().await {
                        return why;
                    }
                }
            }
        }
    }

    async fn call(&self, action: StateAction) -> StateResponse {
        let request = StateRequest {
            partition: self.share.partition().id(),
            load: self.load,
            action,
        };
        self.calls
            .ask_share_coordinator(self.share.group(), request)
            .await
    }

    async fn back_off(&mut self) -> Result<(), ShareError> {
        self.share.check_usable()?;
        executor::sleep(self.pause).await;
        self.pause = (2 * self.pause).min(RETRY_PAUSE_MAX);
        self.share.check_usable()
    }
}
