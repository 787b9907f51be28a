//! A test helper that acts as a single broker whose planned changes take effect immediately.

use std::sync::Arc;

use super::{Basis, Planner};
use crate::{ControllerCommand, Execution, NotStored};
use corelog_base::config::BrokerConfig;
use corelog_metadata::{ClusterId, ClusterLevel, MetadataImage, NodeRecord, Registration};

pub struct LonePlanner {
    planner: Planner,
    basis: Basis,
    /// If set, every change fails with this error.
    pub failure: Option<NotStored>,
}

impl LonePlanner {
    pub fn new(config: BrokerConfig) -> Self {
        let broker = NodeRecord::BrokerRegistered(Registration::example(
            config.node_id,
            config.rack.clone(),
        ));
        let image = MetadataImage::new(ClusterId::random())
            .apply(&[broker.into()])
            .unwrap();
        let basis = Basis {
            image: Arc::new(image),
            config: Arc::new(config),
            following: Vec::new(),
            announcements: Default::default(),
        };
        Self {
            planner: Planner::default(),
            basis,
            failure: None,
        }
    }

    /// Simulates a restart by keeping only the state that a snapshot holds.
    pub fn restart(&mut self) {
        self.planner = Planner::default();
        self.follow(Arc::new(
            MetadataImage::from_records(&self.image().to_records()).unwrap(),
        ));
    }

    pub fn set_level(&mut self, level: ClusterLevel) {
        let record = NodeRecord::FeatureLevelFinalized(level.number());
        self.follow(Arc::new(self.image().apply(&[record.into()]).unwrap()));
    }

    /// Adds a broker to the cluster, or replaces the one with the same node id.
    pub fn register(&mut self, broker: Registration) {
        let record = NodeRecord::BrokerRegistered(broker);
        self.follow(Arc::new(self.image().apply(&[record.into()]).unwrap()));
    }

    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.basis.image
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.basis.config
    }

    pub fn execute(&mut self, command: ControllerCommand) -> Execution {
        let basis = self.basis.clone();
        let records = Planner::plan(&command, &basis);
        let after = Arc::new(basis.image.apply(&records).unwrap());
        let is_change = !(records.is_empty()
            || command.is_validate_only()
            || self.planner.needs_no_controller(&command));
        if is_change && self.failure.is_none() {
            self.follow(after.clone());
        }
        self.planner.conclude(
            command,
            &basis,
            &self.failure.clone().map_or(Ok(after), Err),
        )
    }

    fn follow(&mut self, image: Arc<MetadataImage>) {
        self.basis.config = Arc::new(image.config_of(self.config()).unwrap());
        self.basis.image = image;
    }
}
