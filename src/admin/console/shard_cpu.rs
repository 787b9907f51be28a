//! Reads the CPU time of each shard from `/proc`.

use procfs::process::Process;

use crate::process::cpu_seconds;

/// Each shard's CPU seconds, including its threads for blocking calls, which inherit its name. 0 if `/proc` cannot be read.
pub(super) fn seconds(shard_count: usize) -> Vec<f64> {
    let mut seconds = vec![0.0; shard_count];
    let tasks = Process::myself().and_then(|process| process.tasks());
    for stat in tasks
        .into_iter()
        .flatten()
        .filter_map(|task| task.ok()?.stat().ok())
    {
        if let Some(total) = shard_of(&stat.comm).and_then(|shard| seconds.get_mut(shard)) {
            *total += cpu_seconds(&stat);
        }
    }
    seconds
}

fn shard_of(thread_name: &str) -> Option<usize> {
    thread_name.strip_prefix("shard-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_belongs_to_the_shard_in_its_name() {
        assert_eq!(shard_of("shard-12"), Some(12));
        assert_eq!(shard_of("admin"), None);
    }
}
