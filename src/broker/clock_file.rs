//! Stores the node's last time in `__metadata/clock`, so that its next start can notice a clock that
//! was set meanwhile. The file is a `ClockMemory` in a `ChecksumFrame`. Without it, a start trusts the
//! clock unless other nodes contradict it.

use std::path::PathBuf;
use std::time::Duration;

use corelog_base::config::BrokerConfig;
use corelog_controller::{ClockWatch, METADATA_DIRECTORY};
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::clock::Clock;
use corelog_io::{archive, atomic_file, blocking, boot, executor};

const FILE_NAME: &str = "clock";
const FILE_BYTES_MAX: u64 = 4096;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLCK",
    version: 1,
};

/// After a reboot, the time since the last write counts as downtime.
const WRITE_INTERVAL: Duration = Duration::from_secs(60);

pub struct ClockFile {
    path: PathBuf,
    boot_id: u128,
    watch: ClockWatch,
}

impl ClockFile {
    /// Gives `watch` the time of the last run. Does blocking I/O.
    pub fn open(config: &BrokerConfig, watch: &ClockWatch, clock: &Clock) -> Self {
        let path = config.log_dir.join(METADATA_DIRECTORY).join(FILE_NAME);
        let boot_id = boot::id();
        let file = atomic_file::read(&path, FILE_BYTES_MAX).ok().flatten();
        let body = file.and_then(|file| FRAME.unwrap(&file).ok());
        let memory = body.and_then(|body| archive::decode(&body).ok());
        watch.start(memory, boot_id, clock);
        Self {
            path,
            boot_id,
            watch: watch.clone(),
        }
    }

    /// Writes the file now and periodically, until this future is dropped.
    pub async fn run(self) {
        loop {
            if let Some(memory) = self.watch.memory(self.boot_id) {
                let (path, file) = (self.path.clone(), FRAME.wrap(&archive::encode(&memory)));
                // An outdated file only makes the next start more careful.
                if let Err(error) = blocking::run(move || atomic_file::replace(&path, &file)).await
                {
                    tracing::debug!(%error, "cannot store the time");
                }
            }
            executor::sleep(WRITE_INTERVAL).await;
        }
    }
}
