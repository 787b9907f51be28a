//! A cgroup v1 for one test, like those that a container runtime creates.

use std::fs;
use std::path::{Path, PathBuf};
use std::process;
use std::thread;
use std::time::{Duration, Instant};

use crate::broker::{Broker, Refused};
use crate::small_disk::{as_root, run};

/// Removed when dropped.
pub struct ControlGroup {
    directory: PathBuf,
}

impl ControlGroup {
    /// Returns `None` if the machine has only cgroup v2, where only the service manager may create groups.
    pub fn new(controller: &str, name: &str) -> Option<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let mount = mounts.lines().find_map(|line| {
            let (mount, kind) = line.split_once(" - ")?;
            let has_controller = kind.split(',').any(|option| option == controller);
            (kind.starts_with("cgroup ") && has_controller)
                .then(|| PathBuf::from(mount.split(' ').nth(4).unwrap()))
        })?;
        let name = format!("corelog-test-{name}-{}", process::id());
        Some(Self::create(mount.join(name)))
    }

    pub fn child(&self, name: &str) -> Self {
        Self::create(self.directory.join(name))
    }

    fn create(directory: PathBuf) -> Self {
        run(as_root("mkdir").arg(&directory));
        let processes = directory.join("cgroup.procs");
        run(as_root("chmod").arg("666").arg(processes));
        Self { directory }
    }

    pub fn set(&self, file: &str, value: u64) {
        let line = format!("echo {value} > {}", self.directory.join(file).display());
        run(as_root("sh").args(["-c", &line]));
    }

    pub fn start(&self, data: &Path, settings: &[&str]) -> Result<Broker, Refused> {
        let enter = format!("echo $$ > {}/cgroup.procs", self.directory.display());
        Broker::try_start_limited(&enter, data, settings)
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        // A killed process leaves its group a moment later.
        let deadline = Instant::now() + Duration::from_secs(10);
        while as_root("rmdir")
            .arg(&self.directory)
            .output()
            .unwrap()
            .status
            .code()
            != Some(0)
        {
            if Instant::now() > deadline {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
}
