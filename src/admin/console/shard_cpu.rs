//! Reads the CPU time of each shard from `/proc`.

use std::fs;

use crate::process::parse_stat;

/// Each shard's CPU seconds, including its threads for blocking calls, which inherit its name. 0 if `/proc` cannot be read.
pub(super) fn seconds(shard_count: usize) -> Vec<f64> {
    let mut seconds = vec![0.0; shard_count];
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    for task in fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten()
    {
        let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
        if let Some(total) = shard_of(&stat).and_then(|shard| seconds.get_mut(shard))
            && let Some(thread) = parse_stat(&stat, ticks_per_second, 0)
        {
            *total += thread.cpu_seconds;
        }
    }
    seconds
}

fn shard_of(stat: &str) -> Option<usize> {
    let (_, rest) = stat.split_once(" (shard-")?;
    rest.split_once(')')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_belongs_to_the_shard_in_its_name() {
        assert_eq!(shard_of("42 (shard-12) S 1"), Some(12));
        assert_eq!(shard_of("42 (admin) S 1"), None);
    }
}
