//! The fetch loop that all consumers share. It sends the next request before it processes the current response.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::isolation::Hidden;
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::cluster::{BrokerAddress, Topic};
use crate::kafka::client::connection::{Connection, Traffic};
use crate::kafka::client::error::{ClientError, ErrorCode};
use crate::kafka::client::fetch::{
    self, FETCH_VERSION, FETCH_VERSION_MIN, FetchLimits, SESSION_VERSION, partitions, throttle_ms,
};
use crate::kafka::client::fetch_session::FetchSession;
use crate::kafka::client::offsets::{OffsetAt, list_offsets};
use kafka_protocol::messages::ApiKey;

/// A consumer's position in one partition, and the offset at which it stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub partition: usize,
    pub next_offset: i64,
    pub end_offset: i64,
}

/// The partitions that one thread reads from one broker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadPlan {
    pub topic: String,
    pub leader: BrokerAddress,
    /// See [`Topic::brokers`].
    pub brokers: Vec<BrokerAddress>,
    pub positions: Vec<Position>,
    pub limits: FetchLimits,
    /// Whether the reader also checks its records for the audit (the check for lost records). This has an effect only if the topic is
    /// audited while the load runs, because the broker may delete its records before the end.
    pub is_scanned: bool,
}

impl ReadPlan {
    pub fn scanned(self) -> Self {
        Self {
            is_scanned: true,
            ..self
        }
    }

    /// Splits the plan by the current leaders of its partitions.
    pub fn with_current_leaders(&self) -> Vec<Self> {
        let leaders =
            Topic::look_up(&self.topic, &self.brokers).map_or(Vec::new(), |it| it.leaders);
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for position in &self.positions {
            let leader = leaders.get(position.partition).unwrap_or(&self.leader);
            by_leader.entry(leader.clone()).or_default().push(*position);
        }
        by_leader
            .into_iter()
            .map(|(leader, positions)| Self {
                leader,
                positions,
                ..self.clone()
            })
            .collect()
    }
}

/// Consecutive complete batches of one partition in one response. The markers and aborted batches that `read_committed` hides form a separate
/// `Fetched`, with offsets but no records.
pub struct Fetched<'a> {
    pub partition: usize,
    /// From the consumer's previous position to its new position. Some of these offsets may have no record.
    pub offsets: Range<i64>,
    pub records: &'a [u8],
    /// The size of the batches in the log, including the markers and aborted batches that `read_committed` hides.
    pub stored_bytes: usize,
    /// If true, there are no records: the broker deleted `offsets` before the reader reached them. The range ends at the log start offset.
    pub is_deleted: bool,
}

/// Where one partition's records are in a Fetch response: their offsets, and their byte range in the receive buffer.
struct Place {
    partition: usize,
    offsets: Range<i64>,
    bytes: Range<usize>,
    stored_bytes: usize,
}

pub struct Reader {
    connection: Connection,
    version: i16,
    plan: ReadPlan,
    /// The Fetch response that is being processed. The next response stays in the socket's buffer until then.
    buffer: Vec<u8>,
    /// The correlation id of the request in flight.
    asked: Option<i32>,
    /// The incremental fetch session (KIP-227). After a leader change, a new `Reader` starts a new session.
    session: FetchSession,
    /// The sum of `throttle_time_ms` since `take_throttle_ms` was last called.
    throttle_ms: u64,
}

impl Drop for Reader {
    /// Closes the fetch session, because Kafka keeps it after the connection closes and caches only a limited number of sessions. Does not
    /// wait for the response, which would delay a rebalance.
    fn drop(&mut self) {
        if let Some(request) = self.session.closing_request() {
            let _ = self.connection.send(&request, self.version);
        }
    }
}

impl Reader {
    pub fn open(plan: ReadPlan) -> Result<Self, ClientError> {
        let mut connection = Connection::open_as(&plan.leader.0, plan.limits.client_id)?;
        if let Some(timeout) = plan.limits.request_timeout {
            connection.set_response_timeout(timeout)?;
        }
        let version = connection.versions().choose(
            connection.address(),
            ApiKey::Fetch,
            FETCH_VERSION_MIN,
            FETCH_VERSION,
        )?;
        Ok(Self {
            connection,
            version,
            plan,
            buffer: Vec::new(),
            asked: None,
            session: FetchSession::default(),
            throttle_ms: 0,
        })
    }

    /// The current positions, from which a new reader can resume after an error.
    pub fn positions(&self) -> &[Position] {
        &self.plan.positions
    }

    /// Sends ListOffsets for `partitions` to the leader. Call it only while no fetch is in flight.
    pub fn offsets(
        &mut self,
        partitions: &[usize],
        at: OffsetAt,
    ) -> Result<BTreeMap<usize, Option<i64>>, ClientError> {
        assert!(self.asked.is_none(), "a fetch is in flight");
        list_offsets(&mut self.connection, &self.plan.topic, partitions, at)
    }

    /// Returns the connection's traffic since the last call.
    pub fn take_traffic(&mut self) -> Traffic {
        self.connection.take_traffic()
    }

    pub fn take_throttle_ms(&mut self) -> u64 {
        mem::take(&mut self.throttle_ms)
    }

    /// Seeks to these positions. Call it only while no fetch is in flight, such as after `step` has returned false.
    pub fn rewind(&mut self, positions: Vec<Position>) {
        assert!(self.asked.is_none(), "a fetch is in flight");
        self.plan.positions = positions;
    }

    /// Receives one Fetch response and passes its records to `each`. A position below the log start offset is reset to that offset. Returns
    /// false if every partition has reached its end offset.
    pub fn step(&mut self, mut each: impl FnMut(Fetched)) -> Result<bool, ClientError> {
        if self.asked.is_none() {
            self.ask()?;
        }
        let Some(correlation_id) = self.asked.take() else {
            return Ok(false);
        };
        let mut buffer = mem::take(&mut self.buffer);
        let size_bytes = self.connection.receive(&mut buffer)?;
        self.throttle_ms += throttle_ms(&buffer[..size_bytes]);
        let (mut fetched, mut deleted) = (Vec::new(), Vec::new());
        // Return an error from these calls only at the end, so that the records that have arrived are still passed to `each`.
        let asked = self
            .take_answer(&buffer[..size_bytes], correlation_id, &mut fetched)
            .and_then(|out_of_range| self.move_to_log_start(&out_of_range, &mut deleted))
            .and_then(|()| self.ask());
        for place in fetched {
            each(Fetched {
                partition: place.partition,
                offsets: place.offsets,
                records: &buffer[place.bytes],
                stored_bytes: place.stored_bytes,
                is_deleted: false,
            });
        }
        deleted.into_iter().for_each(each);
        self.buffer = buffer;
        asked.map(|()| true)
    }

    /// Resets out-of-range positions to the log start offset, like `auto.offset.reset=earliest`. A position after the log end remains an
    /// error, because it means that the log was truncated.
    fn move_to_log_start(
        &mut self,
        out_of_range: &[usize],
        deleted: &mut Vec<Fetched<'static>>,
    ) -> Result<(), ClientError> {
        if out_of_range.is_empty() {
            return Ok(());
        }
        let starts = self.offsets(out_of_range, OffsetAt::Earliest)?;
        for position in &mut self.plan.positions {
            let start = starts.get(&position.partition).copied().flatten();
            if let Some(start) = start.filter(|start| *start > position.next_offset) {
                deleted.push(Fetched {
                    partition: position.partition,
                    offsets: mem::replace(&mut position.next_offset, start)..start,
                    records: &[],
                    stored_bytes: 0,
                    is_deleted: true,
                });
            }
        }
        if deleted.len() < out_of_range.len() {
            let code = ErrorCode::OFFSET_OUT_OF_RANGE;
            self.connection.refuse_error(ApiKey::Fetch, code.0, None)?;
        }
        Ok(())
    }

    fn ask(&mut self) -> Result<(), ClientError> {
        let unfinished = self
            .plan
            .positions
            .iter()
            .filter(|position| position.next_offset < position.end_offset);
        let wanted: Vec<_> = unfinished
            .map(|position| (position.partition as i32, position.next_offset))
            .collect();
        if !wanted.is_empty() {
            let (topic, limits) = (&self.plan.topic, &self.plan.limits);
            let request = if self.version >= SESSION_VERSION {
                self.session.request(topic, &wanted, limits)
            } else {
                fetch::request(topic, &wanted, limits)
            };
            self.asked = Some(self.connection.send(&request, self.version)?);
        }
        Ok(())
    }

    /// Parses a Fetch response, advances the positions, and adds the location of each partition's records to `fetched`. Returns the
    /// partitions that got OFFSET_OUT_OF_RANGE.
    fn take_answer(
        &mut self,
        answer: &[u8],
        correlation_id: i32,
        fetched: &mut Vec<Place>,
    ) -> Result<Vec<usize>, ClientError> {
        let mut out_of_range = Vec::new();
        let mut refused = None;
        let mut unreadable = None;
        let is_read_committed = self.plan.limits.is_read_committed;
        let positions = &mut self.plan.positions;
        let mut is_served = vec![false; positions.len()];
        let ends = positions.iter().map(|position| position.partition + 1);
        let mut places = vec![None; ends.max().unwrap_or(0)];
        for (place, position) in positions.iter().enumerate() {
            places[position.partition] = Some(place);
        }
        let error = partitions(answer, self.version, correlation_id, |part| {
            let Some(&Some(place)) = places.get(part.partition as usize) else {
                return;
            };
            if part.error == ErrorCode::OFFSET_OUT_OF_RANGE {
                out_of_range.push(part.partition as usize);
                return;
            }
            if !part.error.is_ok() {
                refused = Some(part.error);
                return;
            }
            let position = &mut positions[place];
            let mut hidden = is_read_committed.then(|| Hidden::new(part.aborted));
            let first_place = fetched.len();
            let mut at = (part.records.as_ptr() as usize).wrapping_sub(answer.as_ptr() as usize);
            for batch in whole_batches(part.records) {
                let is_hidden = hidden
                    .as_mut()
                    .is_some_and(|hidden| hidden.includes(&batch));
                let (start, offset) = (
                    at,
                    mem::replace(&mut position.next_offset, batch.next_offset()),
                );
                at += batch.size_bytes();
                let shown_end = if is_hidden { start } else { at };
                match fetched[first_place..].last_mut() {
                    Some(last) if last.bytes.is_empty() == is_hidden => {
                        last.offsets.end = position.next_offset;
                        last.bytes.end += shown_end - start;
                        last.stored_bytes += batch.size_bytes();
                    }
                    _ => fetched.push(Place {
                        partition: position.partition,
                        offsets: offset..position.next_offset,
                        bytes: start..shown_end,
                        stored_bytes: batch.size_bytes(),
                    }),
                }
            }
            if fetched.len() > first_place {
                is_served[place] = true;
            } else if !part.records.is_empty() {
                unreadable = Some(format!(
                    "partition {} returned no complete record batch at offset {}",
                    part.partition, position.next_offset
                ));
            }
        })
        .map(|(error, session_id)| self.session.answered(error, session_id))
        .map_err(|error| self.connection.protocol(format!("Fetch: {error}")))?;
        // Move the partitions that got records to the end of the list, for fairness: a broker fills its response in request order.
        let mut is_served = is_served.into_iter();
        let served: Vec<_> = positions
            .extract_if(.., |_| is_served.next() == Some(true))
            .collect();
        positions.extend(served);
        if let Some(code) = refused.or((!error.is_ok()).then_some(error)) {
            self.connection.refuse_error(ApiKey::Fetch, code.0, None)?;
        }
        match unreadable {
            Some(reason) => Err(self.connection.protocol(reason)),
            None => Ok(out_of_range),
        }
    }
}
