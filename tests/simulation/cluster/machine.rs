//! One node of the cluster across its incarnations, and the checks on each broker registration.

use std::path::Path;

use corelog_base::model::BrokerEpoch;
use corelog_io::simulation::{DiskCopy, NodeId, PowerLoss, World};
use corelog_metadata::Ending;
use rand::rngs::StdRng;

use crate::broker::{Broker, DATA, Release, Setup, Started};
use crate::disk_set::{self, DiskSet};
use crate::shard_counts::ShardCounts;

pub struct Machine {
    pub host: NodeId,
    pub broker: Broker,
    /// The process may exit with an error that contains one of these strings.
    pub allowed_exit_errors: &'static [&'static str],
    /// Changed only between two processes.
    pub release: Release,
    /// Only with `--disks`.
    pub disks: Option<DiskSet>,
    /// One of them is not mounted.
    pub may_lack_disk: bool,
    settings: Vec<(String, String)>,
    pub shard_counts: ShardCounts,
    last_epoch: Option<BrokerEpoch>,
    /// How the process would count as ended if it ended at this moment. `None` if that is unknown, as for a process that has not begun to serve.
    ending: Option<Ending>,
    /// How the previous incarnation ended, which the starting incarnation must report in its registration.
    previous_ending: Option<Ending>,
}

impl Machine {
    pub fn new(host: NodeId, settings: Vec<(String, String)>, shard_counts: ShardCounts) -> Self {
        Self {
            host,
            broker: Broker::new(host),
            allowed_exit_errors: &[],
            release: Release::Current,
            disks: None,
            may_lack_disk: false,
            settings,
            shard_counts,
            last_epoch: None,
            ending: Some(Ending::NewDirectory),
            previous_ending: None,
        }
    }

    pub fn begin(&mut self, world: &World, rng: &mut StdRng) {
        self.previous_ending = self.ending.take();
        let mut settings = self.settings.clone();
        if let Some(disks) = &mut self.disks {
            disks.rearrange(world, rng);
            settings.extend(disks.settings(rng));
        }
        let mut setup = Setup::draw(&settings, 2, rng).with_shards(&mut self.shard_counts);
        setup.release = self.release;
        let started = self.broker.begin(world, &setup);
        self.judge(world, started);
    }

    pub fn poll(&mut self, world: &World) {
        let started = self.broker.poll(world);
        self.judge(world, started);
    }

    pub fn kill(&mut self, world: &World) {
        if world.is_alive(self.host) {
            world.kill(self.host);
        }
        self.poll(world);
    }

    pub fn stop(&mut self, world: &World) {
        if self.broker.serves() {
            let is_clean = self.broker.stop(world) && self.allowed_exit_errors.is_empty();
            self.ending = is_clean.then_some(Ending::Clean);
        }
        self.kill(world);
    }

    /// Starts a clean shutdown without waiting for it.
    pub fn begin_stop(&mut self, world: &World) {
        self.broker.begin_stop(world);
        self.ending = None;
    }

    pub fn settings(&self) -> &[(String, String)] {
        &self.settings
    }

    /// Sets a config, which takes effect at the next start.
    pub fn set(&mut self, name: &str, value: &str) {
        self.settings.retain(|(it, _)| it != name);
        self.settings.push((name.into(), value.into()));
    }

    /// Returns all other configs to their defaults, from the next start on.
    pub fn keep_settings(&mut self, names: &[&str]) {
        self.settings
            .retain(|(name, _)| names.contains(&name.as_str()));
    }

    /// Kills the node. The disk that holds `path` loses its unsynced writes, and is mounted again.
    pub fn remount_disk(&mut self, world: &World, path: &std::path::Path, loss: PowerLoss) {
        self.kill(world);
        world.disk_at(self.host, path).lose_unsynced(loss);
        // The registration reports a remount only for the disk of the metadata log.
        self.ending = None;
    }

    pub fn lose_power(&mut self, world: &World, loss: PowerLoss) {
        self.kill(world);
        crate::faults::lose_power_or_remount(world, self.host, loss);
        if self.ending == Some(Ending::Killed) {
            self.ending = Some(Ending::PowerLost);
        }
    }

    /// Kills the node and replaces its disk. Returns the old disk.
    pub fn swap_disk(&mut self, world: &World, disk: &DiskCopy) -> DiskCopy {
        self.kill(world);
        let had = world.copy_disk(self.host);
        world.replace_disk(self.host, disk);
        self.ending = Some(Ending::NewDirectory);
        had
    }

    /// Its other disks stay. It has no process.
    pub fn replace_home(&mut self, world: &World) {
        disk_set::replace(world, self.host, Path::new(DATA));
        self.ending = Some(Ending::NewDirectory);
    }

    fn judge(&mut self, world: &World, started: Option<Started>) {
        match started {
            Some(Started::Serves)
                if self.broker.lacks_directory
                    && !self.may_lack_disk
                    && self.allowed_exit_errors.is_empty() =>
            {
                world.fail(format!(
                    "a sound log directory of node {} is offline",
                    self.host.0
                ));
            }
            Some(Started::Serves) => self.judge_registration(world),
            // The error asks for a newer release, so the operator upgrades the node.
            Some(Started::Refused(why))
                if self.release == Release::Previous
                    && why.contains("run a release that supports level") =>
            {
                self.release = Release::Current;
            }
            Some(Started::Refused(why))
                if !self.allowed_exit_errors.iter().any(|it| why.contains(it)) =>
            {
                world.fail(format!("a node ends by itself: {}: {why}", self.host.0))
            }
            Some(Started::Refused(_) | Started::Died) | None => {}
        }
    }

    fn judge_registration(&mut self, world: &World) {
        let view = self.broker.view().expect("it has joined");
        let Some(own) = view.image.nodes().broker(view.node) else {
            return;
        };
        if self.last_epoch.replace(own.epoch) >= Some(own.epoch) {
            world.fail(format!("a return is taken for the old broker: {own:?}"));
        }
        if self.previous_ending.is_some_and(|it| it != own.ending) {
            world.fail(format!(
                "a broker that ended as {:?} registers as {own:?}",
                self.previous_ending
            ));
        }
        self.ending = Some(Ending::Killed);
    }
}
