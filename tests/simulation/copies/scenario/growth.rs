//! Topics are created while all brokers but one drain. The one with the default replication factor
//! must grow to three replicas afterwards, also across a kill, and the other must keep its one.

use corelog_base::config::CORDONED_LOG_DIRS;
use corelog_base::model::ProducerId;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use rand::RngExt;

use super::{Scenario, numbered_log};
use crate::admin::text;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Connection, think};

const GROWING: &str = "growing";
const FIXED: &str = "fixed";
const PRODUCER: ProducerId = ProducerId(1 << 49);

/// A broker in a crash loop gets no new replicas until it has run for this long.
const STABLE_RUN_MS: u64 = 30_000;

const BROKER_RESOURCE: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Scenario {
    pub(super) fn grow_to_default_factor(&mut self) -> Option<()> {
        self.set_draining(true)?;
        self.create_side_topic(GROWING, -1, &[])?;
        self.create_side_topic(FIXED, 1, &[])?;
        let written = self.spawn(|load| async move {
            numbered_log::produce(&load, GROWING, PRODUCER, 0).await;
        });
        self.finish("a record is written", vec![written])?;
        self.expect_in_sync(GROWING, 1)?;
        self.set_draining(false)?;
        self.stage.pause(600)?;
        let at = self.stage.rng.random_range(0..self.stage.machines.len());
        self.stage.kill(at);
        self.heal()?;
        let load = self.load.clone();
        self.stage.expect(
            "no broker counts as faulty",
            STABLE_RUN_MS + RECOVERS_WITHIN_MS,
            |_| {
                let image = load.image();
                let mut brokers = image.nodes().brokers();
                brokers.all(|broker| image.nodes().fault(broker.node).is_none())
            },
        )?;
        self.expect_in_sync(GROWING, 3)?;
        self.read_from_two_leaders(GROWING, &[PRODUCER], 0..=0)?;
        self.expect_in_sync(FIXED, 1)?;
        self.delete_side_topic(GROWING)?;
        self.delete_side_topic(FIXED)
    }

    fn expect_in_sync(&mut self, topic: &str, count: usize) -> Option<()> {
        let load = self.load.clone();
        let what = format!("{topic} has {count} replicas, all in sync");
        self.stage.expect(&what, RECOVERS_WITHIN_MS, |_| {
            load.image().topic(topic).is_some_and(|topic| {
                let state = &topic.partitions[0];
                [
                    state.replicas.len(),
                    state.isr.len(),
                    state.replication_factor(),
                ] == [count; 3]
            })
        })
    }

    /// Applies to all brokers but the first.
    fn set_draining(&mut self, is_draining: bool) -> Option<()> {
        let changed = self.spawn(move |load| async move {
            let image = load.image();
            for node in image.nodes().brokers().skip(1).map(|broker| broker.node) {
                let config = AlterableConfig::default()
                    .with_name(text(CORDONED_LOG_DIRS))
                    .with_config_operation(if is_draining { SET } else { DELETE })
                    .with_value(is_draining.then(|| text("*")));
                let resource = AlterConfigsResource::default()
                    .with_resource_type(BROKER_RESOURCE)
                    .with_resource_name(text(&node.to_string()))
                    .with_configs(vec![config]);
                let request =
                    IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
                while load.image().is_draining(node) != is_draining {
                    Connection::to(node.0).ask(1, &request).await;
                    think(200).await;
                }
            }
        });
        self.finish("the cordons are changed", vec![changed])
    }
}
