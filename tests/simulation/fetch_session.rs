//! The client's side of an incremental fetch session (KIP-227).
//!
//! It sends only what has changed, and completes each response with the partitions that the broker left out, as they were last reported.
//! So every check of a full fetch also applies to a session: a change that the broker fails to report shows as a stale high watermark.

use std::collections::BTreeMap;

use corelog_io::planted::Planted;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use crate::ledger::Place;
use crate::wire::{Client, Lost};

/// Consumers use sessions in every second seed. They use none with a planted fault, whose pinned seed depends on the exact requests.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    seed % 2 == 1 && planted.is_none()
}

pub type Positions = BTreeMap<Place, FetchPartition>;

#[derive(Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    sent: Positions,
    /// The last reported state of each partition, without its records.
    reported: BTreeMap<Place, PartitionData>,
}

impl FetchSession {
    /// Returns a result for each of `positions`. `limits` supplies the rest of the request, and `version` must name topics by id.
    pub async fn fetch(
        &mut self,
        client: &mut Client,
        version: i16,
        limits: &FetchRequest,
        positions: Positions,
    ) -> Result<BTreeMap<Place, PartitionData>, Lost> {
        loop {
            let request = self.request(limits.clone(), &positions);
            match client.ask(version, &request).await {
                // The client has reconnected, so its session is gone.
                Ok(response)
                    if response.error_code == ResponseError::FetchSessionIdNotFound.code() =>
                {
                    assert_ne!(self.epoch, 0, "a full fetch needs no session");
                    *self = Self::default();
                }
                Ok(response) => return Ok(self.complete(response, positions)),
                Err(lost) => {
                    *self = Self::default();
                    return Err(lost);
                }
            }
        }
    }

    fn request(&self, limits: FetchRequest, positions: &Positions) -> FetchRequest {
        let changed = positions
            .iter()
            .filter(|(place, asked)| self.sent.get(place) != Some(asked));
        let topics = changed.map(|(place, asked)| {
            FetchTopic::default()
                .with_topic_id(place.topic)
                .with_partitions(vec![asked.clone()])
        });
        let gone = self
            .sent
            .keys()
            .filter(|place| !positions.contains_key(place));
        let forgotten = gone.map(|place| {
            ForgottenTopic::default()
                .with_topic_id(place.topic)
                .with_partitions(vec![place.partition])
        });
        limits
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect())
    }

    fn complete(
        &mut self,
        response: FetchResponse,
        positions: Positions,
    ) -> BTreeMap<Place, PartitionData> {
        assert_eq!(response.error_code, 0, "a fetch in a session is refused");
        assert!(
            response.session_id != 0 && (self.epoch == 0 || response.session_id == self.id),
            "session {} continues as {}",
            self.id,
            response.session_id
        );
        let mut listed = BTreeMap::new();
        for topic in response.responses {
            for data in topic.partitions {
                let place = Place {
                    topic: topic.topic_id,
                    partition: data.partition_index,
                };
                assert!(positions.contains_key(&place), "{place:?} was forgotten");
                assert!(listed.insert(place, data).is_none(), "{place:?} twice");
            }
        }
        let mut reported = BTreeMap::new();
        for place in positions.keys() {
            let before = self
                .reported
                .remove(place)
                .filter(|data| data.error_code == 0);
            let data = listed
                .entry(*place)
                .or_insert_with(|| before.expect("a new or failed partition is listed"));
            reported.insert(*place, data.clone().with_records(None));
        }
        *self = Self {
            id: response.session_id,
            epoch: self.epoch + 1,
            sent: positions,
            reported,
        };
        listed
    }
}
