//! Keeps released methods working. New code calls the functions that these forward to.

use std::collections::BTreeSet;

use crate::lifecycle::created_replicas::{self, CreatedReplicas};
use crate::lifecycle::opening::OpenError;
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
