//! Writes and syncs a small file while no log data is written, so that an idle node notices a hung disk before its clients do.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_base::config::BrokerConfig;
use corelog_controller::{ClusterWatch, METADATA_DIRECTORY};
use corelog_io::clock::Clock;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;
use corelog_io::{bad_sectors, blocking, executor};
use corelog_shard::log_dir::LogDir;
use corelog_shard::log_dirs::LogDirIndex;
use corelog_shard::runtime::Shard;

const FILE_NAME: &str = "probe";

const PROBES_PER_TIMEOUT: u32 = 5;

pub struct DiskProbe {
    path: PathBuf,
    /// The probed log directory, and the name under which hang detection (`DiskHealth`) times its operations. `None` if the probe is for the
    /// directory that holds the metadata log.
    log_dir: Option<(LogDir, String)>,
    interval: Duration,
    cluster: ClusterWatch,
    clock: Clock,
}

impl DiskProbe {
    pub fn of_home(config: &BrokerConfig, cluster: ClusterWatch, clock: Clock) -> Self {
        Self {
            path: config.log_dir.join(METADATA_DIRECTORY).join(FILE_NAME),
            log_dir: None,
            interval: Duration::from_millis(config.disk_hang_timeout_ms) / PROBES_PER_TIMEOUT,
            cluster,
            clock,
        }
    }

    /// Creates the probe for one log directory. Returns `None` for the directory with the metadata log, which the controller's executor probes.
    pub fn of_log_dir(shard: &Shard, index: LogDirIndex, cluster: ClusterWatch) -> Option<Self> {
        let (log_dir, name) = (
            shard.log_dirs().get(index),
            shard.log_dirs().timed_as(index)?,
        );
        Some(Self {
            path: log_dir.path().join(format!(".{FILE_NAME}")),
            log_dir: Some((log_dir.clone(), name)),
            ..Self::of_home(&shard.config(), cluster, shard.clock().clone())
        })
    }

    /// Probes the disk periodically, one write at a time, until this future is dropped or the log directory goes offline.
    pub async fn run(self) {
        let Self {
            path,
            log_dir,
            interval,
            cluster,
            clock,
        } = self;
        let (log_dir, name) = log_dir.unzip();
        let health = cluster.disk_health();
        let activity = health.new_activity(name.clone(), clock.clone());
        let mut may_create = true;
        loop {
            executor::sleep(interval).await;
            if log_dir.as_ref().is_some_and(|dir| dir.failure().is_some()) {
                return;
            }
            // Do not probe on a single node: no other node could take over if its disk hung.
            let is_in_cluster = cluster
                .view()
                .is_some_and(|view| view.image.nodes().members().count() > 1);
            let idle_for = clock.monotonic().since(health.written_at(&name));
            // A write of log data shows that the disk works, so skip the probe after one, but only if it was very recent. Otherwise a hang could be
            // noticed a whole interval later.
            if !is_in_cluster || idle_for < interval / 4 {
                continue;
            }
            let file = path.clone();
            let probed = activity.sync(blocking::run(move || probe(&file, may_create)));
            // A probe that returns an error has not hung. A device error takes a log directory offline. Errors in the metadata log's directory are
            // ignored here, because that log's own writes detect a failed disk.
            match (
                probed.await.map_err(FileError::of("write", &path)),
                &log_dir,
            ) {
                // After the first success, never create the probe file again: it would appear under the mount point if the disk were unmounted.
                (Ok(()), Some(_)) => may_create = false,
                (Err(error), Some(log_dir)) if error.is_device_error() => log_dir.fail(&error),
                _ => {}
            }
        }
    }
}

fn probe(path: &Path, may_create: bool) -> io::Result<()> {
    let file = bad_sectors::open_with(File::options().write(true).create(may_create), path)?;
    file.write_all_at(b"\n", 0)?;
    file.sync_data()
}
