//! Unclean elections whose winner has the shorter log:
//!
//! - The other replica has lost its first segments, and must set its later records aside.
//! - The winner's directory is back at a state below the compacted end. It must keep its records and
//!   continue at that end, also if it is killed while it skips forward.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use corelog_base::model::{NodeId, Offset, ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::planted::Planted;
use corelog_io::simulation::Files;
use corelog_metadata::Partition;
use corelog_storage::directory::file_names::SEGMENT_TABLE_FILE;
use corelog_storage::set_aside::SET_ASIDE_DIRECTORY;

use super::unclean_elections::start_all_but;
use super::{Scenario, numbered_log, side_topic};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::Load;
use crate::disk_set::replica_path;

const TOPIC: &str = "short-winner";
const DIRECTORY: &str = "short-winner-0";
const PRODUCER: ProducerId = ProducerId(1 << 46);

const SHORT_END: i64 = 2;
const FIRST_INTACT: i64 = 4;
const LONG_END: i64 = 8;

const CONFIGS: [(&str, &str); 4] = [
    ("segment.ms", "1"),
    ("retention.ms", "-1"),
    ("min.insync.replicas", "1"),
    ("unclean.leader.election.enable", "true"),
];

/// One seed in five, if no fault is planted.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 3
}

impl Scenario {
    /// Call this after the other clients have finished.
    pub(super) fn elect_short_logs(&mut self) -> Option<()> {
        self.settle()?;
        self.elect_beside_log_without_start()?;
        self.elect_below_compacted_end()
    }

    fn elect_beside_log_without_start(&mut self) -> Option<()> {
        self.create_side_topic(TOPIC, 2, &CONFIGS)?;
        let [long, short] = *self.short_winner_partition().replicas.first_chunk()?;
        self.write_alone(None, 0..SHORT_END)?;
        self.stop_cleanly(short);
        self.write_alone(Some(short), SHORT_END..LONG_END)?;
        self.stop_cleanly(long);
        self.change_files(long, |files, directory| {
            let lost = (0..FIRST_INTACT).map(|base| format!("{base:020}.log"));
            for name in lost.chain([SEGMENT_TABLE_FILE.to_owned()]) {
                files.remove(&directory.join(name));
            }
        });
        self.serve_without(long, |load| async move {
            for sequence in SHORT_END..=LONG_END {
                numbered_log::produce(&load, TOPIC, PRODUCER, sequence).await;
            }
        })?;
        self.heal()?;
        let host = self.stage.machines[long.0 as usize].host;
        let saved = self.stage.world.with_files(host, |files| {
            let folder = replica_path(&files, DIRECTORY).with_file_name(SET_ASIDE_DIRECTORY);
            files.list(&folder.join(DIRECTORY))
        });
        let is_saved = |base| {
            saved
                .iter()
                .any(|path| path.to_string_lossy().contains(&format!("{base:020}.log")))
        };
        if let Some(base) = (FIRST_INTACT..LONG_END).find(|base| !is_saved(*base)) {
            let reason = format!("the only copy of offset {base} is deleted: {saved:?}");
            self.stage.world.fail(reason);
        }
        self.delete_side_topic(TOPIC)
    }

    fn elect_below_compacted_end(&mut self) -> Option<()> {
        let compacted = [
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        self.create_side_topic(TOPIC, 2, &[&CONFIGS[..], &compacted].concat())?;
        let [long, short] = *self.short_winner_partition().replicas.first_chunk()?;
        self.write_alone(None, 0..SHORT_END)?;
        self.stop_cleanly(short);
        let snapshot =
            self.change_files(short, |files, directory| {
                let paths = files.list(&directory).into_iter();
                Vec::from_iter(paths.filter_map(|path| {
                    Some((path.file_name()?.to_owned(), files.read_all(&path)?))
                }))
            });
        self.heal()?;
        self.write_alone(None, SHORT_END..LONG_END)?;
        let load = self.load.clone();
        self.stage
            .expect("both replicas are compacted", RECOVERS_WITHIN_MS, |_| {
                let image = load.image();
                image.topic(TOPIC).is_some_and(|topic| {
                    topic.partitions[0].bounds.compacted_end() >= Offset(FIRST_INTACT)
                })
            })?;
        self.stop_cleanly(short);
        self.stop_cleanly(long);
        self.change_files(short, |files, directory| {
            files
                .list(&directory)
                .iter()
                .for_each(|path| files.remove(path));
            for (name, bytes) in snapshot {
                files.create_file(&directory.join(&name));
                files.overwrite(&directory.join(&name), 0, &bytes);
            }
        });
        self.stage
            .expect("the short log is elected", RECOVERS_WITHIN_MS, |stage| {
                start_all_but(stage, Some(long));
                let image = load.image();
                image.topic(TOPIC).is_some_and(|topic| {
                    topic.partitions[0].leader == Some(short)
                        && !topic.partitions[0].candidates.is_empty()
                })
            })?;
        self.stage.pause(30)?;
        self.stage.kill(short.0 as usize);
        let compacted_end = self.short_winner_partition().bounds.compacted_end();
        self.serve_without(long, move |load| async move {
            let offset = produce_keyed(&load, LONG_END).await;
            assert!(
                offset >= compacted_end.0,
                "offset {offset} is assigned again"
            );
            let start = numbered_log::read(&load, TOPIC, &[]).await;
            assert_eq!(start, 0, "an election deletes the winner's records");
        })?;
        self.heal()?;
        self.delete_side_topic(TOPIC)
    }

    fn short_winner_partition(&self) -> Partition {
        let image = self.load.image();
        image.topic(TOPIC).expect("it was created").partitions[0].clone()
    }

    /// Each record gets a segment of its own.
    fn write_alone(&mut self, down: Option<NodeId>, offsets: Range<i64>) -> Option<()> {
        let client = self.spawn(|load| async move {
            for offset in offsets {
                assert_eq!(produce_keyed(&load, offset).await, offset);
                sleep(Duration::from_millis(60)).await;
            }
        });
        self.stage
            .expect("a short log is written", RECOVERS_WITHIN_MS, |stage| {
                start_all_but(stage, down);
                client.is_finished()
            })
    }

    fn stop_cleanly(&mut self, node: NodeId) {
        self.stage.machines[node.0 as usize].stop(&self.stage.world);
    }

    fn change_files<T>(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut Files<'_>, PathBuf) -> T,
    ) -> T {
        self.harmed.borrow_mut().insert(node.0 as usize);
        let host = self.stage.machines[node.0 as usize].host;
        self.stage.world.with_files(host, |mut files| {
            let directory = replica_path(&files, DIRECTORY);
            change(&mut files, directory)
        })
    }
}

/// The record after `LONG_END` has a new producer, because the log has lost sequence numbers of the first.
async fn produce_keyed(load: &Load, number: i64) -> i64 {
    let producer = ProducerId(PRODUCER.0 + number / LONG_END);
    let batch = BatchBuilder::new()
        .producer(
            producer,
            ProducerEpoch(0),
            Sequence((number % LONG_END) as i32),
        )
        .record(Clock::system().now(), Some(&[number as u8]), Some(b"value"));
    side_topic::produce(load, TOPIC, None, batch).await
}
