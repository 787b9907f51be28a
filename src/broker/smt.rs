//! Keeps the shards off the controller's physical core.
//!
//! With simultaneous multithreading (SMT), several CPUs are siblings on one physical core. A busy
//! shard on the controller's sibling would slow the heartbeats and elections.

use std::collections::BTreeMap;

use corelog_base::config::Cores;
use corelog_io::fs;

/// With fewer physical cores, an idle sibling would cost too large a part of the shards.
const PHYSICAL_CORES_MIN: usize = 8;

/// Identifies the physical core of `cpu` by its lowest CPU. Without `/sys`, no CPU has siblings.
pub(super) fn physical_core(cpu: usize) -> usize {
    let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
    lowest_cpu(&fs::read(path).unwrap_or_default()).unwrap_or(cpu)
}

fn lowest_cpu(list: &[u8]) -> Option<usize> {
    match Cores::parse(str::from_utf8(list).ok()?.trim()).ok()? {
        Cores::List(cpus) => cpus.first().copied(),
        Cores::Auto => None,
    }
}

/// Returns the shards' CPUs and the controller's CPU, or `None` if physical cores are scarce.
///
/// The controller takes the physical core with the fewest `available` CPUs, which costs the fewest
/// shards. Among equal cores, it takes the last.
pub(super) fn isolate_controller(
    available: &[usize],
    physical_core: impl Fn(usize) -> usize,
) -> Option<(Vec<usize>, usize)> {
    let mut cores: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for &cpu in available {
        cores.entry(physical_core(cpu)).or_default().push(cpu);
    }
    if cores.len() < PHYSICAL_CORES_MIN {
        return None;
    }
    let reserved = cores.values().rev().min_by_key(|cpus| cpus.len())?;
    let shards = available.iter().filter(|cpu| !reserved.contains(cpu));
    Some((shards.copied().collect(), *reserved.last()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The controller's CPU, and the CPUs that run nothing.
    fn reserved(
        available: impl Iterator<Item = usize>,
        physical_core: impl Fn(usize) -> usize,
    ) -> Option<(usize, Vec<usize>)> {
        let mut idle = Vec::from_iter(available);
        let (shards, controller) = isolate_controller(&idle, &physical_core)?;
        for &shard in &shards {
            assert_ne!(physical_core(shard), physical_core(controller));
        }
        idle.retain(|cpu| *cpu != controller && !shards.contains(cpu));
        Some((controller, idle))
    }

    #[test]
    fn the_controllers_sibling_runs_no_shard_in_either_numbering() {
        // 16 CPUs are 2 sockets with 4 cores of 2 threads.
        for count in [16, 64, 128] {
            let (last, half) = (count - 1, count / 2);
            let adjacent = reserved(0..count, |cpu| cpu / 2);
            assert_eq!(adjacent, Some((last, vec![last - 1])));
            let apart = reserved(0..count, |cpu| cpu % half);
            assert_eq!(apart, Some((last, vec![half - 1])));
        }
    }

    #[test]
    fn without_smt_no_cpu_is_idle() {
        assert_eq!(reserved(0..64, |cpu| cpu), Some((63, vec![])));
    }

    #[test]
    fn a_cpuset_loses_a_shard_only_if_it_has_every_sibling() {
        let core = |cpu| cpu % 32;
        assert_eq!(reserved((8..16).chain(40..48), core), Some((47, vec![15])));
        assert_eq!(reserved((8..16).chain(41..48), core), Some((8, vec![])));
        assert_eq!(reserved(8..24, core), Some((23, vec![])));
    }

    #[test]
    fn a_small_machine_gives_up_no_shard() {
        for count in [0, 2, 4, 8, 14] {
            assert_eq!(reserved(0..count, |cpu| cpu / 2), None);
        }
        assert_eq!(reserved(0..16, |cpu| cpu / 4), None);
    }

    #[test]
    fn the_kernel_lists_siblings_as_numbers_or_as_a_range() {
        assert_eq!(lowest_cpu(b"7,71\n"), Some(7));
        assert_eq!(lowest_cpu(b"14-15\n"), Some(14));
        assert_eq!(lowest_cpu(b""), None);
    }
}
