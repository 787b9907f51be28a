//! What all parts of a writer share: the log directory, its disk scheduler, the config, and the shard's buffers.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use crate::disk_scheduler::{DiskScheduler, ShardLoad};
use crate::error::WriteError;
use crate::log_dir::LogDir;
use crate::open_ring::OpenRing;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{Counter, ShardMetrics};
use corelog_io::chunk::ChunkPool;
use corelog_io::clock::Clock;
use corelog_io::disk::DiskActivity;
use corelog_storage::cache::Cache;
use corelog_storage::reading::open_files::OpenFiles;
use corelog_storage::reading::read_ahead::ReadAhead;

pub struct WriterSetup {
    pub log_dir: LogDir,
    /// The shard's open journal file. `None` if the writer has no journal.
    pub ring: Option<OpenRing>,
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metrics: ShardMetrics,
    pub buffers: Buffers,
    pub load: Rc<ShardLoad>,
    /// Tracks the disk operations in flight, so that the watchdog can detect a disk that hangs.
    pub disk_activity: DiskActivity,
    /// How many shards write to this directory.
    pub shard_count: u16,
    /// The write-back memory: the limit on acknowledged bytes that are not in their segments yet. At the limit, acks wait.
    pub write_back_bytes: usize,
    /// Additional memory for appended bytes that are not acknowledged yet. When it is used up, appends wait.
    pub unacknowledged_bytes: usize,
}

/// The memory and the open files that a shard's writers and readers share. A clone refers to the same buffers.
#[derive(Clone)]
pub struct Buffers {
    pub pool: ChunkPool,
    pub files: OpenFiles,
    pub cache: Cache,
    pub read_ahead: ReadAhead,
}

pub struct WriterContext {
    log_dir: LogDir,
    config: RefCell<Arc<BrokerConfig>>,
    clock: Clock,
    metrics: ShardMetrics,
    buffers: Buffers,
    disk: Rc<DiskScheduler>,
    disk_activity: DiskActivity,
    shard_count: u16,
    is_stopping: Cell<bool>,
}

impl WriterContext {
    pub fn new(setup: WriterSetup) -> Rc<Self> {
        let disk = DiskScheduler::new(
            setup.clock.clone(),
            setup.log_dir.clone(),
            setup.config.disk_rates,
            setup.config.remote_log.rates,
            setup.shard_count,
        );
        disk.set_move_rate(setup.config.move_bytes_per_second());
        Rc::new(Self {
            disk: Rc::new(disk.with_load(setup.load)),
            log_dir: setup.log_dir,
            config: RefCell::new(setup.config),
            clock: setup.clock,
            metrics: setup.metrics,
            buffers: setup.buffers,
            disk_activity: setup.disk_activity,
            shard_count: setup.shard_count,
            is_stopping: Cell::new(false),
        })
    }

    pub fn log_dir(&self) -> &LogDir {
        &self.log_dir
    }

    pub fn check_online(&self) -> Result<(), WriteError> {
        let failure = self.log_dir.failure();
        failure.map_or(Ok(()), |why| Err(WriteError::LogDirOffline(why)))
    }

    /// Counts an I/O error, and takes the log directory offline.
    pub fn fail(&self, error: &dyn std::fmt::Display) -> WriteError {
        self.metrics.count(Counter::DiskErrors, 1);
        self.log_dir.fail(error);
        WriteError::LogDirOffline(error.to_string().into())
    }

    /// Borrows the config instead of cloning the `Arc`, whose reference count all cores would contend for. Never hold it across an await.
    pub fn config(&self) -> Ref<'_, Arc<BrokerConfig>> {
        self.config.borrow()
    }

    pub fn set_config(&self, config: Arc<BrokerConfig>) {
        self.disk.set_rates(config.disk_rates);
        self.disk.set_remote_rates(config.remote_log.rates);
        self.disk.set_move_rate(config.move_bytes_per_second());
        self.config.replace(config);
    }

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn metrics(&self) -> &ShardMetrics {
        &self.metrics
    }

    pub fn pool(&self) -> &ChunkPool {
        &self.buffers.pool
    }

    pub fn files(&self) -> &OpenFiles {
        &self.buffers.files
    }

    pub fn cache(&self) -> &Cache {
        &self.buffers.cache
    }

    pub fn read_ahead(&self) -> &ReadAhead {
        &self.buffers.read_ahead
    }

    pub fn disk(&self) -> &Rc<DiskScheduler> {
        &self.disk
    }

    pub fn disk_activity(&self) -> &DiskActivity {
        &self.disk_activity
    }

    pub fn shard_count(&self) -> u16 {
        self.shard_count
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    pub fn set_stopping(&self) {
        self.is_stopping.set(true);
    }
}
