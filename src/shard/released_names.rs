//! Keeps released names working. New code calls the functions that these forward to.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::context::{ShardLogDirs, ShardSetup};
use crate::lifecycle::created_replicas::{self, CreatedReplicas};
use crate::lifecycle::opening::OpenError;
use crate::log_dirs::LogDirs;
use crate::runtime::{PartitionsAtStart, Shard};
use crate::shared_budgets::SharedBudgets;
use corelog_base::config::BrokerConfig;
use corelog_io::file_error::FileError;
use corelog_metadata::MetadataImage;

impl CreatedReplicas {
    /// Records all partitions of `image` as created. Does blocking I/O.
    pub fn write_at_start(
        config: &BrokerConfig,
        image: &MetadataImage,
        shard_count: u16,
    ) -> Result<(), FileError> {
        created_replicas::record_at_start(&config.log_dir, image, shard_count, BTreeSet::new())
    }
}

impl OpenError {
    #[doc(hidden)]
    pub fn is_of_a_broken_disk(&self) -> bool {
        self.is_disk_failure()
    }

    #[doc(hidden)]
    pub fn leaves_the_rest_sound(&self) -> bool {
        self.allows_startup()
    }
}

impl Shard {
    /// Starts a shard that shares its memory budgets with no other.
    pub fn start(setup: ShardSetup, found: PartitionsAtStart) -> Rc<Self> {
        Self::start_sharing(setup, SharedBudgets::default(), found)
    }

    /// Starts a shard with one log directory.
    #[doc(hidden)]
    pub fn start_sharing(
        mut setup: ShardSetup,
        budgets: SharedBudgets,
        found: PartitionsAtStart,
    ) -> Rc<Self> {
        let log_dirs = ShardLogDirs {
            all: LogDirs::only(setup.log_dir.clone()),
            rings: vec![setup.ring.take()],
        };
        Self::start_in(setup, log_dirs, budgets, found)
    }
}
