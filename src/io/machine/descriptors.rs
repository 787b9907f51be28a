//! The process's file descriptors: the limit, the number that are open, and budgets for each kind of use.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::fs::{Mode, OFlags, RawDir, SeekFrom};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit to assume if RLIMIT_NOFILE is unlimited: the kernel's default for `fs.nr_open`.
const UNLIMITED: u64 = 1 << 20;

/// Raises the soft descriptor limit to the hard limit if that is allowed, and returns the resulting limit (getrlimit(2)).
pub fn raise_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    // A sandbox may forbid even this call. The current soft limit then applies.
    let _refused = setrlimit(Resource::Nofile, raised);
    limit_in_force()
}

pub fn limit_in_force() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(UNLIMITED)
}

/// Counts the open descriptors of this process. The counter keeps its own descriptor open, so it still works when none is free.
#[derive(Debug)]
pub struct OpenDescriptors {
    directory: OwnedFd,
}

impl OpenDescriptors {
    pub fn new() -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = rustix::fs::open("/proc/self/fd", flags, Mode::empty())?;
        Ok(Self { directory })
    }

    pub fn count(&self) -> io::Result<u64> {
        rustix::fs::seek(&self.directory, SeekFrom::Start(0))?;
        let mut buffer = [MaybeUninit::<u8>::uninit(); 4096];
        let mut entries = RawDir::new(&self.directory, &mut buffer);
        let mut count = 0;
        while let Some(entry) = entries.next() {
            let name = entry?.file_name().to_bytes()[0];
            count += u64::from(name != b'.');
        }
        Ok(count)
    }
}

/// A process-wide quota for one kind of file descriptor. Clones share the quota.
#[derive(Clone, Debug)]
pub struct DescriptorShare {
    taken: Arc<AtomicUsize>,
    count_max: usize,
}

/// A permit for one descriptor of a [`DescriptorShare`]. Dropping the permit returns it.
#[derive(Debug)]
pub struct DescriptorPermit {
    taken: Arc<AtomicUsize>,
}

impl DescriptorShare {
    pub fn new(count_max: usize) -> Self {
        Self {
            taken: Arc::default(),
            count_max,
        }
    }

    pub fn count_max(&self) -> usize {
        self.count_max
    }

    /// Takes a permit. Returns `None` if the quota is used up, or if the permits in use have reached the caller's own limit `narrower_max`.
    pub fn take(&self, narrower_max: usize) -> Option<DescriptorPermit> {
        let count_max = self.count_max.min(narrower_max);
        let one_more = |taken| (taken < count_max).then_some(taken + 1);
        self.taken
            .try_update(Ordering::Relaxed, Ordering::Relaxed, one_more)
            .ok()?;
        Some(DescriptorPermit {
            taken: self.taken.clone(),
        })
    }
}

impl Drop for DescriptorPermit {
    fn drop(&mut self) {
        self.taken.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_one() {
        let in_force = raise_limit();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
        assert_eq!(in_force, limit.maximum.unwrap_or(UNLIMITED));
    }

    #[test]
    fn open_descriptors_can_be_counted_repeatedly() {
        // Open enough files to drown out the few that other tests in this process open and close concurrently.
        const OPENED: u64 = 300;
        let open = OpenDescriptors::new().unwrap();
        let before = open.count().unwrap();
        let files: Vec<_> = (0..OPENED)
            .map(|_| File::open("/dev/null").unwrap())
            .collect();
        assert!(open.count().unwrap() >= before + OPENED / 2);
        drop(files);
        assert!(open.count().unwrap() < before + OPENED / 2);
        assert!(before > 0);
    }

    #[test]
    fn a_share_is_never_exceeded_and_dropped_permits_are_reused() {
        let share = DescriptorShare::new(3);
        let first = share.take(usize::MAX).unwrap();
        let second = share.take(2).unwrap();
        assert!(share.take(2).is_none());
        let _third = share.clone().take(usize::MAX).unwrap();
        assert!(share.take(usize::MAX).is_none());
        drop((first, second));
        assert!(share.take(2).is_some());
    }
}
