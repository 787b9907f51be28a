//! Lists the shard's partitions beside its journal ring in one log directory. After damage to one ring, the next start then knows which
//! partitions are not affected.

use std::rc::Rc;
use std::time::Duration;

use crate::hosted::table::PartitionTable;
use corelog_io::event::Signal;
use corelog_io::{blocking, executor};
use corelog_storage::journal::ring_partitions::RingPartitionsFile;

/// A listing visits all of the shard's partitions. The pause after it keeps many openings or truncations from causing one each.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(50);

pub struct RingListing {
    table: Rc<PartitionTable>,
    /// `None` if the shard has no journal in the directory.
    file: Option<RingPartitionsFile>,
    due: Signal,
}

impl RingListing {
    pub fn new(table: &Rc<PartitionTable>, file: Option<RingPartitionsFile>) -> Rc<Self> {
        Rc::new(Self {
            table: table.clone(),
            file,
            due: Signal::new(),
        })
    }

    /// Call this when a partition is opened in the directory.
    pub fn on_opened(&self) {
        self.due.raise();
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        let Some(file) = &self.file else {
            return;
        };
        let mut listed = Vec::new();
        loop {
            self.due.wait().await;
            executor::yield_now().await;
            let mut partitions = Vec::from_iter(self.table.all().iter().map(|hosted| hosted.id()));
            partitions.sort_unstable();
            let pause = PAUSE_PER_PARTITION * partitions.len() as u32;
            if partitions != listed {
                listed.clone_from(&partitions);
                let file = file.clone();
                if let Err(error) = blocking::run(move || file.write(&partitions)).await {
                    tracing::debug!(%error, "cannot list the partitions of a journal");
                }
            }
            executor::sleep(pause).await;
        }
    }
}
