//! A controller without shards, for the tests of the admin APIs.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use crate::admin_context::AdminContext;
use crate::gate::{Gate, Operation, Resource, Rights};
use corelog_base::config::BrokerConfig;
use corelog_controller::ControllerClient;
use corelog_controller::{ControllerCommand, Followed, LonePlanner, NewTopic, NewTopicLayout};
use corelog_io::mesh::ForeignSendError;
use corelog_metadata::{ClusterLevel, MetadataImage};

#[derive(Clone)]
pub struct TestContext {
    controller: Rc<RefCell<LonePlanner>>,
    client: ControllerClient,
}

impl TestContext {
    pub fn new() -> Self {
        Self::with_settings(&[])
    }

    pub fn with_settings(settings: &[(&str, &str)]) -> Self {
        let config = BrokerConfig::from_file_settings(settings.iter().copied().collect()).unwrap();
        let controller = Rc::new(RefCell::new(LonePlanner::new(config)));
        let executor = controller.clone();
        let client = ControllerClient::new(move |command: ControllerCommand| {
            let execution = executor.borrow_mut().execute(command);
            (execution.reply)(Followed::default());
            Ok(())
        });

        Self { controller, client }
    }

    /// A clone of this context whose controller has stopped, so that every controller command fails.
    pub fn without_controller(&self) -> Self {
        Self {
            client: ControllerClient::new(|command| Err(ForeignSendError::Closed(command))),
            ..self.clone()
        }
    }

    pub fn at_level(self, level: ClusterLevel) -> Self {
        self.controller.borrow_mut().set_level(level);
        self
    }

    pub fn with_topic(self, name: &str, partition_count: i32) -> Self {
        let layout = NewTopicLayout::Counts {
            partition_count,
            replication_factor: -1,
        };
        let topics = vec![NewTopic {
            name: name.into(),
            layout,
            settings: Vec::new(),
        }];
        let command = |reply| ControllerCommand::CreateTopics {
            topics,
            validate_only: false,
            reply,
        };
        run(self.client.ask(command)).unwrap().remove(0).unwrap();
        self
    }
}

/// The test client is authorized for every operation.
impl Gate for TestContext {
    fn rights_on(&self, _resource: Resource<'_>) -> Rights {
        Rights::ALL
    }

    fn may_write_some_topic(&self) -> bool {
        true
    }

    fn note_denial(&self, _operation: Operation, _resource: Resource<'_>) {}
}

impl AdminContext for TestContext {
    fn image(&self) -> Arc<MetadataImage> {
        self.controller.borrow().image().clone()
    }

    fn config(&self) -> Arc<BrokerConfig> {
        Arc::new(self.controller.borrow().config().clone())
    }

    fn listener(&self) -> &str {
        "PLAINTEXT"
    }

    fn controller(&self) -> &ControllerClient {
        &self.client
    }
}

pub fn run<T>(future: impl Future<Output = T>) -> T {
    futures_lite::future::block_on(future)
}

/// Encodes and decodes the response, to show what a client of that version receives.
pub fn read_back<R: Encodable + Decodable>(response: &R, version: i16) -> R {
    let mut bytes = BytesMut::new();
    response
        .encode(&mut bytes, version)
        .unwrap_or_else(|error| panic!("version {version}: {error:#}"));
    let mut bytes = Bytes::from(bytes);
    let response = R::decode(&mut bytes, version).unwrap();
    assert!(bytes.is_empty(), "version {version}");
    response
}

pub fn string(text: &str) -> StrBytes {
    StrBytes::from_string(text.into())
}
