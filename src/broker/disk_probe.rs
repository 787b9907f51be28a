//! Writes and syncs a small file while no log data is written, so that an idle node notices a hung disk before its clients do.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_base::config::BrokerConfig;
use corelog_controller::{ClusterWatch, METADATA_DIRECTORY};
use corelog_io::clock::Clock;
use corelog_io::fs::File;
use corelog_io::{blocking, executor};

const FILE_NAME: &str = "probe";

const PROBES_PER_TIMEOUT: u32 = 5;

pub struct DiskProbe {
    path: PathBuf,
    interval: Duration,
    cluster: ClusterWatch,
    clock: Clock,
}

impl DiskProbe {
    pub fn new(config: &BrokerConfig, cluster: ClusterWatch, clock: Clock) -> Self {
        Self {
            path: config.log_dir.join(METADATA_DIRECTORY).join(FILE_NAME),
            interval: Duration::from_millis(config.disk_hang_timeout_ms) / PROBES_PER_TIMEOUT,
            cluster,
            clock,
        }
    }

    /// Runs until it is dropped. One probe is in flight at a time.
    pub async fn run(self) {
        let Self {
            path,
            interval,
            cluster,
            clock,
        } = self;
        let health = cluster.disk_health();
        let activity = health.new_activity(clock.clone());
        loop {
            executor::sleep(interval).await;
            // No other node could take over from a single node, so its idle disk is left alone.
            let is_in_cluster = cluster
                .view()
                .is_some_and(|view| view.image.nodes().members().count() > 1);
            // Only a recent write stands in for the probe, or a hang would be noticed a whole interval later.
            if is_in_cluster && clock.monotonic().since(health.written_at()) >= interval / 4 {
                let path = path.clone();
                // An error is a response too. Full and failed disks have their own rules.
                let _responded = activity.sync(blocking::run(move || probe(&path))).await;
            }
        }
    }
}

fn probe(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).create(true).open(path)?;
    file.write_all_at(b"\n", 0)?;
    file.sync_data()
}
