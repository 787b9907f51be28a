//! A client's connection to the coordinator of a transactional id or of a group.

use std::fmt::Debug;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::{Request, StrBytes};

use crate::copies::load::{Load, Way, think};

pub struct Coordinator {
    key: StrBytes,
    key_type: i8,
    way: Option<Way>,
    /// A connection has ended before a response came. The broker may still execute the request, at any later time.
    pub has_lost_request: bool,
}

impl Coordinator {
    pub fn of_group(group: StrBytes) -> Self {
        Self::new(group, 0)
    }

    pub fn of_transactions(id: StrBytes) -> Self {
        Self::new(id, 1)
    }

    fn new(key: StrBytes, key_type: i8) -> Self {
        Self {
            key,
            key_type,
            way: None,
            has_lost_request: false,
        }
    }

    /// The broker that the next request goes to.
    pub async fn find(&mut self, load: &Load) -> i32 {
        loop {
            if let Some(way) = &self.way {
                return way.broker;
            }
            think(300).await;
            let request = FindCoordinatorRequest::default()
                .with_key(self.key.clone())
                .with_key_type(self.key_type);
            let found = load.any_broker().ask(3, &request).await;
            let found = found.filter(|found| found.error_code == 0);
            self.way = found.map(|found| Way::to(found.node_id.0));
        }
    }

    /// One attempt. `None` if the client should retry.
    pub async fn ask<R: Request<Response: Debug> + Debug>(
        &mut self,
        load: &Load,
        version: i16,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Option<Result<R::Response, ResponseError>> {
        use ResponseError::{
            ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
            NotCoordinator, UnknownTopicOrPartition, UnstableOffsetCommit,
        };
        self.find(load).await;
        let mut way = self.way.take()?;
        let response = way.ask(version, request).await;
        self.has_lost_request |= response.is_none();
        let response = response?;
        let error = ResponseError::try_from_code(code_of(&response));
        if matches!(error, Some(NotCoordinator | CoordinatorNotAvailable)) {
            return None;
        }
        self.way = Some(way);
        match error {
            None => Some(Ok(response)),
            Some(
                ConcurrentTransactions
                | CoordinatorLoadInProgress
                | UnstableOffsetCommit
                | UnknownTopicOrPartition,
            ) => {
                think(200).await;
                None
            }
            Some(error) => Some(Err(error)),
        }
    }

    /// Retries until the response is a success or a final error.
    pub async fn insist<R: Request<Response: Debug> + Debug>(
        &mut self,
        load: &Load,
        version: i16,
        request: &R,
        code_of: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ResponseError> {
        loop {
            if let Some(result) = self.ask(load, version, request, &code_of).await {
                return result;
            }
        }
    }
}
