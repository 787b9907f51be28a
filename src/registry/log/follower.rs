//! The thread that applies `_schemas` to this node's in-memory `Store`. It works in rounds: one catch-up with the partition leader serves all
//! requests that were waiting when the round began.

use std::io;
use std::num::NonZero;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;

use super::backlog::Backlog;
use super::topic::{self, Link, TOPIC, partition};
use crate::error::{ApiError, Code};
use crate::metrics::Metrics;
use crate::rules::Store;
use crate::state::record::Record;
use corelog_base::model::{LeaderEpoch, Offset, TopicId};
use corelog_client::fetch::Fetched;
use corelog_client::offsets::OffsetAt;
use corelog_metadata::ImageVersion;

/// The most requests that can wait for the next round. A further request fails with the status 429.
const WAITERS_MAX: usize = 4096;

const FETCH_BYTES: i32 = 1024 * 1024;

/// The pause after a failed round.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Loading stops at this multiple of `schema.registry.memory.bytes`. `_schemas` can exceed that limit if a mirror or a node with a higher limit
/// writes to it.
const LOAD_LIMIT_FACTOR: usize = 2;

type Waiter = oneshot::Sender<Result<(), ApiError>>;

/// A handle to the thread that follows `_schemas`. The thread exits when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Follower(SyncSender<Waiter>);

impl Follower {
    pub(crate) fn start(link: Link, store: Arc<Store>, metrics: Arc<Metrics>) -> io::Result<Self> {
        let (sender, waiters) = sync_channel(WAITERS_MAX);
        let replay = Replay {
            link,
            store,
            metrics,
            backlog: Backlog::new(thread::available_parallelism().unwrap_or(NonZero::<usize>::MIN)),
            checked: None,
            topic: None,
            last_epoch: None,
            too_large: None,
            verified_connect_count: 0,
        };
        let builder = thread::Builder::new().name("registry-follow".to_owned());
        builder.spawn(move || replay.run(&waiters))?;
        Ok(Self(sender))
    }

    fn enqueue(&self) -> oneshot::Receiver<Result<(), ApiError>> {
        let (waiter, outcome) = oneshot::channel();
        // If the queue is full, the waiter is dropped, and its receiver gets an error.
        drop(self.0.try_send(waiter));
        outcome
    }

    /// Makes one attempt to apply `_schemas` up to its current end.
    pub(crate) async fn catch_up(&self) -> Result<(), ApiError> {
        self.enqueue().await.map_err(|_| overloaded())?
    }

    pub(crate) fn catch_up_blocking(&self) -> Result<(), ApiError> {
        self.enqueue().blocking_recv().map_err(|_| overloaded())?
    }
}

fn overloaded() -> ApiError {
    Code::Busy.with(format!("Too many requests wait for the topic {TOPIC}."))
}

fn unavailable(reason: &str) -> ApiError {
    Code::Unavailable.with(format!("The topic {TOPIC} is unavailable: {reason}"))
}

struct Replay {
    link: Link,
    store: Arc<Store>,
    metrics: Arc<Metrics>,
    /// Empty between two fetches.
    backlog: Backlog,
    /// The version of the last metadata image in which `_schemas` passed `topic::check`.
    checked: Option<ImageVersion>,
    /// The id of the `_schemas` topic from which `store` was loaded.
    topic: Option<TopicId>,
    /// The leader epoch of the last applied batch.
    last_epoch: Option<LeaderEpoch>,
    /// The value of `link.connect_count` when the last applied batch was last verified to be in the leader's log.
    verified_connect_count: u64,
    /// The error to return once the topic has exceeded the memory limit for loading, so that it is not read again and again.
    too_large: Option<ApiError>,
}

impl Replay {
    fn run(mut self, queue: &Receiver<Waiter>) {
        let mut last_code = None;
        while let Ok(first) = queue.recv() {
            let waiters: Vec<_> = [first].into_iter().chain(queue.try_iter()).collect();
            let outcome = self.round();
            self.metrics.is_following.store(outcome.is_ok(), Relaxed);
            let error = outcome.as_ref().err();
            match error.filter(|error| Some(error.code) != last_code) {
                Some(error) if error.is(Code::Store) => tracing::error!("schema registry: {error}"),
                Some(error) => tracing::info!("schema registry: {error}"),
                None => {}
            }
            last_code = error.map(|error| error.code);
            for waiter in waiters {
                drop(waiter.send(outcome.clone()));
            }
            if outcome.is_err() {
                thread::sleep(RETRY_INTERVAL);
            }
        }
    }

    fn round(&mut self) -> Result<(), ApiError> {
        let mut image = self.link.image()?;
        if image.topic(TOPIC).is_none() {
            if self.link.is_absent()? {
                self.start_over(None);
                self.store.write().position = Some(Offset::ZERO);
                return Ok(());
            }
            image = self.link.image()?;
        }
        let (topic, _) =
            topic::epoch_in(&image).ok_or_else(|| unavailable("it is being created"))?;
        if self.checked != Some(image.version()) {
            topic::check(&image, &self.link.config)?;
            self.checked = Some(image.version());
        }
        if self.topic != Some(topic) {
            self.start_over(Some(topic));
        }
        self.too_large.clone().map_or(Ok(()), Err)?;
        let end = self.offset(OffsetAt::Latest)?;
        let position = self.store.read_partial().position;
        if let Some(position) = position
            && position <= end
            && self.has_same_history(position)?
            && self.read(position, end, true)?
        {
            return Ok(());
        }
        self.start_over(Some(topic));
        let start = self.offset(OffsetAt::Earliest)?;
        self.read(start, end, false)?;
        let versions = self.store.read_partial().version_count();
        tracing::info!(versions, "the schema registry has loaded the topic {TOPIC}");
        Ok(())
    }

    fn start_over(&mut self, topic: Option<TopicId>) {
        let mut state = self.store.write();
        // Do not clear the state if the topic was and still is absent: that would make the empty store unreadable for a moment.
        if topic.is_some() || self.topic.is_some() {
            state.clear();
        }
        (self.topic, self.last_epoch, self.too_large) = (topic, None, None);
    }

    fn offset(&mut self, at: OffsetAt) -> Result<Offset, ApiError> {
        let mut offsets = self.link.ask(|client| client.offsets(&[partition()], at))?;
        (offsets.remove(&partition()).flatten())
            .ok_or_else(|| unavailable("its leader gave no offset"))
    }

    /// Fetches from `_schemas`. Returns `None` if `from` is out of range.
    fn fetch(&mut self, from: Offset, max_bytes: i32) -> Result<Option<Fetched>, ApiError> {
        match self
            .link
            .try_ask(|client| client.fetch_at_most(&partition(), from, max_bytes))?
        {
            Ok(Some(fetched)) if !fetched.is_empty() => Ok(Some(fetched)),
            Ok(_) => Err(unavailable("its leader is changing")),
            Err(error) if corelog_client::fetch::is_out_of_range(&error) => Ok(None),
            Err(error) => Err(topic::error_of(error)),
        }
    }

    /// Whether the leader's log still has the last applied batch. After an unclean election, other records may have taken its offsets. The leader
    /// is asked only once per connection.
    fn has_same_history(&mut self, position: Offset) -> Result<bool, ApiError> {
        let connect_count = self.link.connect_count;
        if self.last_epoch.is_some() && self.verified_connect_count != connect_count {
            let header = self
                .fetch(position.plus(-1), 1)?
                .and_then(|fetched| fetched.headers().next());
            if header.is_none_or(|header| {
                header.next_offset() != position || Some(header.leader_epoch) != self.last_epoch
            }) {
                return Ok(false);
            }
        }
        self.verified_connect_count = connect_count;
        Ok(true)
    }

    /// Applies the records from `position` up to `end`. `continues` means that the store already has the earlier records. In that case this returns
    /// false if a record is missing, because it may have been a tombstone, and the caller must load the whole topic again.
    fn read(
        &mut self,
        mut position: Offset,
        end: Offset,
        continues: bool,
    ) -> Result<bool, ApiError> {
        while position < end {
            let limit_bytes = self
                .store
                .memory_bytes_max
                .saturating_mul(LOAD_LIMIT_FACTOR);
            if self.store.read_partial().size_bytes() > limit_bytes {
                let error = Code::Store.with(format!(
                    "The topic {TOPIC} needs more than {limit_bytes} bytes of memory. Raise schema.registry.memory.bytes."
                ));
                self.too_large = Some(error.clone());
                return Err(error);
            }
            let fetched = match self.fetch(position, FETCH_BYTES)? {
                Some(fetched) if !continues || is_complete(&fetched) => fetched,
                _ if continues => return Ok(false),
                _ => return Err(unavailable("its log was truncated")),
            };
            let mut state = self.store.write();
            let on_unreadable = |offset: Offset, error: serde_json::Error| {
                self.metrics.skipped_records.fetch_add(1, Relaxed);
                tracing::warn!(%offset, %error, "skipped an unreadable record of {TOPIC}");
            };
            let applied = fetched.records(|record, _| {
                let copy = Record {
                    key: record.key.unwrap_or_default().to_vec(),
                    value: record.value.map(<[u8]>::to_vec),
                };
                self.backlog.push(record.offset, copy);
                if self.backlog.is_full() {
                    self.backlog.apply_to(&mut state, on_unreadable);
                }
                ControlFlow::Continue(())
            });
            self.backlog.apply_to(&mut state, on_unreadable);
            state.position = applied.as_ref().ok().copied().filter(|_| continues);
            let next = applied.map_err(topic::error_of)?;
            if next == position {
                return Err(unavailable("its leader sent no whole batch"));
            }
            position = next;
            self.last_epoch = fetched.headers().last().map(|header| header.leader_epoch);
        }
        if !continues {
            self.store.write().position = Some(position);
        }
        Ok(true)
    }
}

/// Whether the fetched batches have a record at every offset, so that compaction has removed none.
fn is_complete(fetched: &Fetched) -> bool {
    let mut expected = fetched.from;
    fetched.headers().all(|header| {
        let follows = header.base_offset == expected;
        expected = header.next_offset();
        follows && header.record_count == header.last_offset_delta + 1
    })
}
