//! Which CPUs belong to which NUMA node.

use std::fs;
use std::path::Path;

use corelog_base::config::Cores;

/// The CPUs of `allowed`, grouped by NUMA node. Empty if `/sys` does not show the nodes.
pub fn cpus_by_node(allowed: &[usize]) -> Vec<Vec<usize>> {
    read(Path::new("/sys/devices/system/node"), allowed)
}

fn read(directory: &Path, allowed: &[usize]) -> Vec<Vec<usize>> {
    let cpus_of = |node: fs::DirEntry| {
        let list = fs::read_to_string(node.path().join("cpulist")).ok()?;
        let Ok(Cores::List(mut cpus)) = Cores::parse(list.trim()) else {
            return None;
        };
        cpus.retain(|cpu| allowed.contains(cpu));
        (!cpus.is_empty()).then_some(cpus)
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut nodes: Vec<_> = entries.filter_map(cpus_of).collect();
    nodes.sort();
    nodes
}

/// The CPU that runs this thread now.
pub fn current_cpu() -> Option<usize> {
    // SAFETY: the call has no arguments.
    usize::try_from(unsafe { libc::sched_getcpu() }).ok()
}

/// Restricts this thread to `cpus`. If the system refuses, the thread runs anywhere.
pub fn run_on(cpus: &[usize]) {
    // SAFETY: all zeros is the empty set, and the kernel reads only the set.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|&cpu| libc::CPU_SET(cpu, &mut set));
        libc::sched_setaffinity(0, size_of_val(&set), &raw const set);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_with_an_allowed_cpu_count() {
        let directory = tempfile::tempdir().unwrap();
        for (node, cpus) in ["0-1,8-9\n", "2-3\n", "\n", "4-7\n"].iter().enumerate() {
            let node = directory.path().join(format!("node{node}"));
            fs::create_dir(&node).unwrap();
            fs::write(node.join("cpulist"), cpus).unwrap();
        }
        fs::write(directory.path().join("online"), "0-3\n").unwrap();
        assert_eq!(read(directory.path(), &[1, 4, 5, 8]), [[1, 8], [4, 5]]);
        assert!(read(&directory.path().join("absent"), &[0]).is_empty());
    }
}
