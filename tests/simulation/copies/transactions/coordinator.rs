//! A client's connection to the coordinator of a transactional id or of a group.

use std::fmt::Debug;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::{Request, StrBytes};

use crate::copies::load::{Connection, Load, think};

pub struct Coordinator {
    key: StrBytes,
    key_type: i8,
    connection: Option<Connection>,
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
            connection: None,
            has_lost_request: false,
        }
    }

    /// Returns the coordinator's broker id, and looks it up first if necessary.
    pub async fn find(&mut self, load: &Load) -> i32 {
        loop {
            if let Some(connection) = &self.connection {
                return connection.broker;
            }
            think(300).await;
            let request = FindCoordinatorRequest::default()
                .with_key(self.key.clone())
                .with_key_type(self.key_type);
            let found = load.any_broker().ask(3, &request).await;
            let found = found.filter(|found| found.error_code == 0);
            self.connection = found.map(|found| Connection::to(found.node_id.0));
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
        let mut connection = self.connection.take()?;
        let response = connection.ask(version, request).await;
        self.has_lost_request |= response.is_none();
        let response = response?;
        let error = ResponseError::try_from_code(code_of(&response));
        if matches!(error, Some(NotCoordinator | CoordinatorNotAvailable)) {
            return None;
        }
        self.connection = Some(connection);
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
