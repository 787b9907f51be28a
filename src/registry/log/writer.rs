//! Appends the registry's changes to `_schemas` through a Kafka client.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::commit::{AppendError, Log, commit};
use super::follower::Follower;
use super::topic::{self, Link, TOPIC, partition};
use crate::error::{ApiError, Code};
use crate::metrics::Metrics;
use crate::rules::{Plan, Store};
use crate::state::record::Record;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use corelog_client::error::ErrorCode;

/// A larger batch is compressed, so that it also fits a topic with the default `max.message.bytes`.
const UNCOMPRESSED_BYTES_MAX: usize = 512 * 1024;

/// After losing a race with another writer, the pause is random, up to this time. After `QUICK_ATTEMPTS_MAX` attempts, or another kind of
/// failed append, the pause is the longer `PAUSE`.
const RACE_PAUSE_MAX_US: u64 = 2000;
const QUICK_ATTEMPTS_MAX: u32 = 200;
const PAUSE: Duration = Duration::from_millis(50);

const GROWTH_INTERVAL: Duration = Duration::from_secs(3);

const MESSAGE_TOO_LARGE: ErrorCode = ErrorCode(10);

pub(crate) struct Writer {
    link: Link,
    follower: Follower,
    metrics: Arc<Metrics>,
    /// The deadline of the current change.
    deadline: Instant,
    quick_attempts_left: u32,
    next_growth_at: Instant,
}

impl Writer {
    pub(crate) fn new(link: Link, follower: Follower, metrics: Arc<Metrics>) -> Self {
        let now = Instant::now();
        Self {
            link,
            follower,
            metrics,
            deadline: now,
            quick_attempts_left: 0,
            next_growth_at: now,
        }
    }

    pub(crate) fn commit(
        &mut self,
        store: &Store,
        deadline: Instant,
        plan: impl FnMut(&Store) -> Result<Plan, ApiError>,
    ) -> Result<Value, ApiError> {
        (self.deadline, self.quick_attempts_left) = (deadline, QUICK_ATTEMPTS_MAX);
        commit(self, store, plan)
    }

    /// Does the periodic work: catches up with `_schemas` even without requests, writes the records of `State::repairs`, and adds replicas as
    /// brokers join. It never creates the topic.
    pub(crate) fn maintain(&mut self, store: &Store) {
        let Ok(image) = self.link.image() else {
            return;
        };
        if image.topic(TOPIC).is_none() {
            return;
        }
        let nothing = |_: &Store| {
            Ok(Plan {
                records: Vec::new(),
                answer: Value::Null,
            })
        };
        // Ignore the error, because the `Follower` thread logs why the topic cannot be used.
        if self.commit(store, Instant::now(), nothing).is_err()
            || Instant::now() < self.next_growth_at
        {
            return;
        }
        let image = self.link.image().unwrap_or(image);
        if let Some(replicas) = topic::wanted_replicas(&image, &self.link.config) {
            self.next_growth_at = Instant::now() + GROWTH_INTERVAL;
            let started = self.link.ask(|client| {
                let rejected = client.start_reassignments(&[(partition(), Some(replicas))])?;
                rejected
                    .into_iter()
                    .next()
                    .map_or(Ok(()), |(_, error)| Err(error))
            });
            if let Err(error) = started {
                self.next_growth_at += 20 * GROWTH_INTERVAL;
                tracing::warn!(%error, "cannot add a replica to the topic {TOPIC}");
            }
        }
    }

    fn prepare(&mut self) -> Result<(), ApiError> {
        let image = self.link.image()?;
        if image.topic(TOPIC).is_none() {
            self.link.create()?;
            return Err(Code::Unavailable.with(format!("The topic {TOPIC} is being created.")));
        }
        if image
            .topic(TOPIC)
            .and_then(|topic| topic.partitions.first())
            .is_some_and(|state| is_mirror_epoch(state.leader_epoch))
        {
            return Err(Code::NotPermitted.with(format!(
                "The registry is read-only while {TOPIC} is a mirror. Open it with `corelog mirror promote`."
            )));
        }
        Ok(())
    }
}

pub(crate) fn batch_of(records: &[Record]) -> Vec<u8> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let mut batch = BatchBuilder::new();
    for record in records {
        batch.push(
            TimestampMs(now.as_millis() as i64),
            Some(&record.key),
            record.value.as_deref(),
            &[],
        );
    }
    if batch.uncompressed_bytes() > UNCOMPRESSED_BYTES_MAX {
        batch = batch.codec(Codec::Gzip);
    }
    batch.build()
}

impl Log for Writer {
    fn catch_up(&mut self) -> Result<(), ApiError> {
        self.follower.catch_up_blocking()
    }

    fn append(&mut self, offset: Offset, records: &[Record]) -> Result<(), AppendError> {
        self.prepare().map_err(AppendError::Refused)?;
        let batch = batch_of(records).into();
        let sent = self
            .link
            .try_ask(|client| client.produce_at(&partition(), offset, batch));
        let Err(error) = sent.map_err(AppendError::Refused)? else {
            return Ok(());
        };
        if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) {
            self.metrics.conflicts.fetch_add(1, Relaxed);
            return Err(AppendError::Conflict);
        }
        self.quick_attempts_left = 0;
        if error.code() == Some(MESSAGE_TOO_LARGE) {
            let message = format!("The change exceeds max.message.bytes of the topic {TOPIC}.");
            return Err(AppendError::Refused(Code::TooLarge.with(message)));
        }
        Err(match topic::error_of(error) {
            error if error.is(Code::Store) => AppendError::Refused(error),
            error => AppendError::Unknown(error),
        })
    }

    fn holds(&mut self, offset: Offset, records: &[Record]) -> Result<bool, ApiError> {
        let fetched = self
            .link
            .ask(|client| client.fetch_at_most(&partition(), offset, 1))?;
        let fetched = fetched.filter(|fetched| !fetched.is_empty());
        let fetched = fetched
            .ok_or_else(|| Code::Unavailable.with(format!("The leader of {TOPIC} is changing.")))?;
        let mut equal_count = 0;
        let compared = fetched.records(|found, _| match records.get(equal_count) {
            Some(sent)
                if found.offset == offset.plus(equal_count as i64)
                    && (found.key, found.value) == (Some(&sent.key[..]), sent.value.as_deref()) =>
            {
                equal_count += 1;
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        });
        compared.map_err(topic::error_of)?;
        Ok(equal_count == records.len())
    }

    fn back_off(&mut self) -> bool {
        if Instant::now() >= self.deadline {
            return false;
        }
        self.quick_attempts_left = self.quick_attempts_left.saturating_sub(1);
        thread::sleep(match self.quick_attempts_left {
            0 => PAUSE,
            _ => Duration::from_micros(
                corelog_io::random::uuid().as_u64_pair().1 % RACE_PAUSE_MAX_US,
            ),
        });
        true
    }
}
