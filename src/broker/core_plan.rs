//! Assigns CPU cores to the shards and the controller.

use super::shard_limit::ShardLimit;
use super::{StartError, smt};
use corelog_base::config::{BrokerConfig, Cores};
use corelog_base::model::counted;
use corelog_io::cpu_quota::CpuQuota;
use corelog_io::executor::{self, Core};
use corelog_io::pod;

/// With at least this many cores, the controller gets a core of its own.
const CORES_FOR_OWN_CONTROLLER: usize = 4;

#[derive(Debug, PartialEq)]
pub struct CorePlan {
    /// The core of each shard. Never empty.
    pub shards: Vec<Core>,
    pub controller: Core,
    /// The cgroup's CPU quota, if it is lower than the number of cores that the `cores` config selects.
    pub quota: Option<CpuQuota>,
}

impl CorePlan {
    /// Plans the cores of this process. If too little memory or too few file descriptors make `cores=auto` run fewer shards than the CPUs
    /// allow, the second result is a message that names that resource.
    pub fn of_process(config: &BrokerConfig) -> Result<(Self, Option<String>), StartError> {
        let (available, quota) = (executor::available_cores(), CpuQuota::in_force());
        let may_pin = may_pin(config, pod::is_in_pod());
        let plan = Self::new(config, &available, quota, may_pin, smt::physical_core)?;
        let limit = match config.cores {
            Cores::Auto => ShardLimit::of_process(config, plan.shards.len()),
            Cores::List(_) => None,
        };
        let Some(ShardLimit { count, resource }) = limit else {
            return Ok((plan, None));
        };
        let shortage = format!("{resource} is too low for {} shards", plan.shards.len());
        // Do not pin the shards. A process whose memory or open file limit is this low probably shares the machine's cores with others.
        let reduced = Self {
            shards: vec![Core::Unpinned; count],
            controller: Core::Unpinned,
            ..plan
        };
        Ok((reduced, Some(shortage)))
    }

    fn new(
        config: &BrokerConfig,
        available: &[usize],
        quota: Option<CpuQuota>,
        may_pin: bool,
        physical_core: impl Fn(usize) -> usize,
    ) -> Result<Self, StartError> {
        let wanted = match &config.cores {
            Cores::Auto => available,
            Cores::List(cores) => cores,
        };
        if let Some(missing) = wanted.iter().find(|core| !available.contains(core)) {
            return Err(StartError::NoSuchCore(*missing));
        }
        let quota = quota.filter(|quota| quota.cpus < wanted.len() as f64);
        if config.cores == Cores::Auto
            && may_pin
            && quota.is_none()
            && let Some((shards, controller)) = smt::isolate_controller(available, physical_core)
        {
            return Ok(Self {
                shards: shards.into_iter().map(Core::Pinned).collect(),
                controller: Core::Pinned(controller),
                quota,
            });
        }
        let mut cores: Vec<Core> = match (&config.cores, &quota) {
            // A cgroup CPU quota reserves no particular core. If shards were pinned, all containers on the host would compete for the first cores.
            (Cores::Auto, Some(quota)) => vec![Core::Unpinned; quota.cpus.ceil() as usize],
            // No cores are known because the CPU affinity mask could not be read, so run one unpinned shard.
            _ if wanted.is_empty() => vec![Core::Unpinned],
            _ if may_pin => wanted.iter().copied().map(Core::Pinned).collect(),
            _ => vec![Core::Unpinned; wanted.len()],
        };
        let has_own_controller = cores.len() >= CORES_FOR_OWN_CONTROLLER;
        let controller = cores.pop_if(|_| has_own_controller);
        Ok(Self {
            shards: cores,
            controller: controller.unwrap_or(Core::Unpinned),
            quota,
        })
    }

    /// Describes the plan for the log and for the preflight check.
    pub fn describe(&self) -> String {
        let shards = counted(self.shards.len(), "shard");
        let pinning = match self.shards[0] {
            Core::Pinned(_) => "pinned",
            Core::Unpinned => "not pinned",
        };
        let quota = self.quota.as_ref().map(|CpuQuota { cpus, source }| {
            format!(", under a quota of {cpus:.2} CPUs ({})", source.display())
        });
        let quota = quota.unwrap_or_default();
        format!("{shards}, {pinning}{quota}")
    }
}

/// Whether shards may be pinned to cores. In a Kubernetes pod this requires an explicit `cores.pinned=true`, because a pod cannot see whether
/// its cores are exclusive, and by default they are not.
fn may_pin(config: &BrokerConfig, is_in_pod: bool) -> bool {
    config.cores_pinned && (!is_in_pod || config.is_set_at_start("cores.pinned"))
}

#[cfg(test)]
mod tests {
    use super::Core::{Pinned, Unpinned};
    use super::*;
    use corelog_base::config::Overrides;

    fn plan(cores: &str, available: &[usize], cpus: Option<f64>) -> (Vec<Core>, Core) {
        let mut config = BrokerConfig::default();
        config.cores = Cores::parse(cores).unwrap();
        let source = "cpu.max".into();
        let quota = cpus.map(|cpus| CpuQuota { cpus, source });
        let plan = CorePlan::new(&config, available, quota, true, |cpu| cpu / 2).unwrap();
        (plan.shards, plan.controller)
    }

    #[test]
    fn auto_rounds_a_cpu_quota_up_and_pins_nothing() {
        let host: Vec<usize> = (0..64).collect();
        for (cpus, shards) in [(0.01, 1), (0.5, 1), (1.0, 1), (1.5, 2), (3.0, 3), (8.0, 7)] {
            let expected = (vec![Unpinned; shards], Unpinned);
            assert_eq!(plan("auto", &host, Some(cpus)), expected, "{cpus}");
        }
    }

    #[test]
    fn auto_pins_to_the_cpuset_unless_the_quota_is_lower() {
        for cpus in [None, Some(4.0), Some(16.0)] {
            let expected = (vec![Pinned(2), Pinned(3), Pinned(6)], Pinned(7));
            assert_eq!(plan("auto", &[2, 3, 6, 7], cpus), expected, "{cpus:?}");
        }
    }

    #[test]
    fn a_list_of_cores_is_used_whatever_the_quota() {
        let expected = (vec![Pinned(0), Pinned(2)], Unpinned);
        assert_eq!(plan("0,2", &[0, 1, 2], Some(0.5)), expected);
    }

    #[test]
    fn a_pod_pins_only_if_its_config_asks_for_it() {
        assert!(may_pin(&BrokerConfig::default(), false));
        assert!(!may_pin(&BrokerConfig::default(), true));
        for is_pinned in [true, false] {
            let mut file = Overrides::default();
            file.set("cores.pinned", &is_pinned.to_string());
            let config = BrokerConfig::from_file_settings(file).unwrap();
            assert_eq!(may_pin(&config, true), is_pinned);
        }
    }

    #[test]
    fn an_unreadable_affinity_mask_gives_one_shard() {
        assert_eq!(plan("auto", &[], None), (vec![Unpinned], Unpinned));
    }

    #[test]
    fn only_auto_with_pinning_leaves_the_controllers_sibling_idle() {
        let host = Vec::from_iter(0..16);
        let pinned = |count| (Vec::from_iter((0..count).map(Pinned)), Pinned(15));
        assert_eq!(plan("auto", &host, None), pinned(14));
        assert_eq!(plan("0-15", &host, None), pinned(15));
        let unpinned = CorePlan::new(&BrokerConfig::default(), &host, None, false, |cpu| cpu / 2);
        assert_eq!(unpinned.unwrap().shards, [Unpinned; 15]);
    }

    #[test]
    fn a_list_may_name_1024_cores() {
        let (shards, controller) = plan("0-1023", &Vec::from_iter(0..1024), None);
        assert_eq!((shards.len(), controller), (1023, Pinned(1023)));
        assert!(Cores::parse("0-1024").is_err());
    }
}
