//! The client's side of an incremental fetch session (KIP-227), for one topic on one broker.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::ForgottenTopic;

use super::error::ErrorCode;
use super::fetch::{self, FetchLimits};

const NO_SESSION: i32 = 0;
/// The session epoch of a full fetch, which closes the session named in the request, if any, and asks for a new session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The state of one fetch session. At most one request may be in flight. If the broker declines a session, every request is a full fetch.
#[derive(Default)]
pub struct FetchSession {
    id: i32,
    next_epoch: i32,
    /// By partition, the fetch offset that the broker has cached.
    offsets: Vec<Option<i64>>,
}

impl FetchSession {
    /// Builds a Fetch request for each `(partition, offset)` of `wanted`. Within a session, it lists only what changed since the last request.
    pub fn request(
        &mut self,
        topic: &str,
        wanted: &[(i32, i64)],
        limits: &FetchLimits,
    ) -> FetchRequest {
        let mut cached = std::mem::take(&mut self.offsets);
        if self.next_epoch == INITIAL_EPOCH {
            cached.clear();
        }
        let ends = wanted.iter().map(|(partition, _)| *partition as usize + 1);
        self.offsets.resize(ends.max().unwrap_or(0), None);
        let mut changed = Vec::new();
        for &(partition, offset) in wanted {
            self.offsets[partition as usize] = Some(offset);
            if cached.get_mut(partition as usize).and_then(Option::take) != Some(offset) {
                changed.push((partition, offset));
            }
        }
        let unwanted = (0..).zip(cached).filter(|(_, offset)| offset.is_some());
        let forgotten: Vec<i32> = unwanted.map(|(partition, _)| partition).collect();
        let mut request = fetch::request(topic, &changed, limits);
        if !forgotten.is_empty() {
            let topic = ForgottenTopic::default().with_topic(request.topics[0].topic.clone());
            request.forgotten_topics_data = vec![topic.with_partitions(forgotten)];
        }
        if changed.is_empty() {
            request.topics.clear();
        }
        request
            .with_session_id(self.id)
            .with_session_epoch(self.next_epoch)
    }

    /// Updates the session from a Fetch response's top-level error and session id, and returns that error. It returns NONE instead if only
    /// the fetch session was invalid, because the next request then recovers with a full fetch.
    pub fn answered(&mut self, error: ErrorCode, session_id: i32) -> ErrorCode {
        let epoch = std::mem::replace(&mut self.next_epoch, INITIAL_EPOCH);
        let was_incremental = epoch != INITIAL_EPOCH;
        match ResponseError::try_from_code(error.0) {
            None => {
                self.id = session_id;
                if session_id != NO_SESSION {
                    self.next_epoch = epoch.checked_add(1).unwrap_or(1);
                }
            }
            Some(ResponseError::FetchSessionIdNotFound) if was_incremental => self.id = NO_SESSION,
            Some(
                ResponseError::InvalidFetchSessionEpoch | ResponseError::FetchSessionTopicIdError,
            ) if was_incremental => {}
            Some(_) => return error,
        }
        ErrorCode::NONE
    }

    /// Returns the Fetch request that closes the session and so frees its slot in the broker's session cache. None if there is no session.
    pub fn closing_request(&self) -> Option<FetchRequest> {
        let request = FetchRequest::default().with_session_epoch(FINAL_EPOCH);
        (self.id != NO_SESSION).then(|| request.with_session_id(self.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::client::client_id::ClientId;

    const BOTH: [(i32, i64); 2] = [(3, 0), (1, 0)];
    const LIMITS: FetchLimits = FetchLimits {
        client_id: ClientId::OWN,
        response_bytes_max: 1,
        partition_bytes_max: 1,
        response_bytes_min: 1,
        wait_ms_max: 0,
        request_timeout: None,
        is_read_committed: false,
    };

    /// Builds the next request and returns its session id, session epoch, listed partitions and forgotten partitions.
    fn ask(session: &mut FetchSession, wanted: &[(i32, i64)]) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let request = session.request("t", wanted, &LIMITS);
        let listed = request.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = request.forgotten_topics_data.into_iter();
        (
            request.session_id,
            request.session_epoch,
            listed.map(|asked| asked.partition).collect(),
            forgotten.flat_map(|topic| topic.partitions).collect(),
        )
    }

    fn opened() -> FetchSession {
        let mut session = FetchSession::default();
        assert_eq!(ask(&mut session, &BOTH), (0, 0, vec![3, 1], vec![]));
        session.answered(ErrorCode::NONE, 7);
        session
    }

    #[test]
    fn an_incremental_fetch_lists_only_moved_added_and_removed_partitions() {
        let mut session = opened();
        for (wanted, expected) in [
            (&BOTH[..], (7, 1, vec![], vec![])),
            (&[(1, 5)], (7, 2, vec![1], vec![3])),
            (&[(1, 5), (3, 0)], (7, 3, vec![3], vec![])),
        ] {
            assert_eq!(ask(&mut session, wanted), expected);
            session.answered(ErrorCode::NONE, 7);
        }
    }

    #[test]
    fn a_session_error_leads_to_a_full_fetch_and_is_reported_only_if_that_fails_too() {
        for (code, next_id) in [(70, 0), (71, 7), (106, 7)] {
            let mut session = opened();
            ask(&mut session, &BOTH);
            assert_eq!(session.answered(ErrorCode(code), 0), ErrorCode::NONE);
            assert_eq!(ask(&mut session, &BOTH), (next_id, 0, vec![3, 1], vec![]));
            assert_eq!(session.answered(ErrorCode(code), 0), ErrorCode(code));
        }
    }

    #[test]
    fn a_broker_that_ends_or_declines_the_session_gets_full_fetches() {
        let mut session = opened();
        assert!(session.closing_request().is_some());
        for _ in 0..2 {
            session.answered(ErrorCode::NONE, NO_SESSION);
            assert_eq!(ask(&mut session, &BOTH), (0, 0, vec![3, 1], vec![]));
        }
        assert!(session.closing_request().is_none());
    }

    #[test]
    fn the_epoch_wraps_to_one() {
        let mut session = opened();
        session.next_epoch = i32::MAX;
        session.answered(ErrorCode::NONE, 7);
        assert_eq!(ask(&mut session, &BOTH).1, 1);
    }
}
