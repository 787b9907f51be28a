//! A block-level snapshot of a single broker starts beside the original, with the same store. Whatever is done to the copy, the original
//! keeps its records.

use std::ops::Range;
use std::rc::Rc;

use corelog_base::model::ProducerId;
use corelog_io::simulation::DiskCopy;
use kafka_protocol::messages::DeleteTopicsRequest;
use rand::RngExt;

use super::Scenario;
use super::numbered_log::{produce, read};
use crate::admin::topic_name;
use crate::broker::{Broker, Setup, Started};
use crate::copies::load::{Load, think};
use crate::copies::{admin, remote_logs};

const TOPIC: &str = "archived";
const ORIGINAL: usize = 0;
const PRODUCER: ProducerId = ProducerId(1 << 42);
const DISK_BYTES: u64 = 1 << 32;

/// Longer than the hold on deletions, a sweep interval and the readers' grace together.
const DRILL_MS: u64 = 25_000;

/// Which seeds of `--tiered` play this.
pub fn is_used(seed: u64) -> bool {
    seed % 16 == 15
}

impl Scenario {
    pub(super) fn play_backup_drill(&mut self) -> Option<()> {
        self.create_transaction_topics()?;
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.log.delete.on.disable", "true"),
            ("retention.ms", "-1"),
            ("local.retention.ms", "1"),
        ];
        self.create_side_topic(TOPIC, 1, &configs)?;
        let rng = &mut self.stage.rng;
        let (copied_end, later_count) = (rng.random_range(0..4), rng.random_range(0..3));
        self.archive(0..copied_end)?;
        self.stage.kill(ORIGINAL);
        let snapshot = self
            .stage
            .world
            .copy_disk(self.stage.machines[ORIGINAL].host);
        let end = (copied_end + later_count).max(1);
        // Without later records, the original starts just after its copy.
        self.archive(copied_end..end)?;

        let store = self.stage.store.clone()?;
        self.run_copy(&snapshot)?;
        let image = self.load.image();
        if let Err(violation) = remote_logs::some_garbage(&store, &image) {
            self.stage
                .world
                .fail(format!("after a backup drill, {violation}"));
        }
        let reader = self.spawn(move |load| async move {
            assert_eq!(read(&load, TOPIC, &vec![PRODUCER; end as usize]).await, 0);
        });
        self.finish("the original is read", vec![reader])
    }

    fn archive(&mut self, offsets: Range<i64>) -> Option<()> {
        for offset in offsets {
            let client = self.spawn(move |load| async move {
                assert_eq!(produce(&load, TOPIC, PRODUCER, offset).await, offset);
            });
            self.finish("a tiered topic is written", vec![client])?;
            self.await_upload(TOPIC, offset + 1)?;
        }
        self.stage.pause(8_000)
    }

    fn run_copy(&mut self, snapshot: &DiskCopy) -> Option<()> {
        let host = self.stage.world.add_node(DISK_BYTES);
        self.stage.world.replace_disk(host, snapshot);
        let mut copy = Broker::new(host);
        copy.store = self.stage.store.clone();
        for _ in 0..2 {
            let (world, rng) = (&self.stage.world, &mut self.stage.rng);
            let setup = Setup::draw(self.stage.machines[ORIGINAL].settings(), 2, rng);
            let started = copy.start(world, &setup);
            assert!(matches!(started, Started::Serves), "the copy: {started:?}");
            let (at, client_host) = (usize::from(host.0), self.stage.client_host);
            let load = Rc::new(Load::new(
                at..at + 1,
                world.clock(client_host),
                self.load.image(),
                true,
                false,
            ));
            let action = rng.random_range(0..4);
            let client = world.spawn_on(client_host, "client", move || change_copy(load, action));
            self.finish("the copy is changed", vec![client])?;
            self.stage.run_for(DRILL_MS)?;
            self.stage.world.kill(host);
        }
        Some(())
    }
}

async fn change_copy(load: Rc<Load>, action: usize) {
    think(3_000).await;
    let changes = [
        ("segment.ms", "5"),
        ("retention.ms", "1"),
        ("remote.storage.enable", "false"),
    ];
    let is_answered = if let Some((name, value)) = changes.get(action) {
        admin::set_config_of(&load, Some(TOPIC), name, value)
            .await
            .is_some()
    } else {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC)]);
        load.any_broker().ask(5, &request).await.is_some()
    };
    assert!(is_answered, "the copy serves");
}
