//! Limits the memory of write-back, and orders its writes. Write-back is the segment writes of bytes that are already acknowledged.

use std::cell::Cell;
use std::rc::Rc;

use crate::disk_share::DiskShare;
use crate::list::PartitionList;
use crate::partition::OpenPartition;
use crate::partition::places::ListKind;
use corelog_io::reached::Reached;

/// With `write.caching`: the most bytes in full write buffers that may wait for one disk. At this limit, acks slow down to
/// the disk's speed. A segment roll or a sync waits for this backlog, which takes half a second at 125 MB/s.
const CACHED_BACKLOG_BYTES_MAX: u64 = 64 * 1024 * 1024;
const CACHED_BACKLOG_BYTES_PER_SHARD_MIN: usize = 1024 * 1024;

pub struct WriteBack {
    held_bytes_max: usize,
    held_bytes: Cell<usize>,
    cached_backlog_bytes: Cell<usize>,
    /// The partitions that hold write-back memory, in the order in which they began to hold it.
    gathering: PartitionList,
    backlog: PartitionList,
    journaled: PartitionList,
    was_oldest_last: Cell<bool>,
    /// Whether a partition with acknowledged bytes that are not on disk yet has entered `backlog` since it was last empty. If so, the queued
    /// writes must not be delayed (`may_wait`).
    has_cached_in_backlog: Cell<bool>,
    /// Whether the lists above may still contain a closed partition, which `remove_closed` then removes.
    has_closed: Cell<bool>,
}

/// The next partition that may use the disk in the background.
pub enum Next {
    /// This partition has a write ready.
    Ready(Rc<OpenPartition>),
    /// Memory is short, and this partition has held unwritten bytes the longest.
    Oldest(Rc<OpenPartition>),
}

impl WriteBack {
    pub fn new(held_bytes_max: usize) -> Rc<Self> {
        Rc::new(Self {
            held_bytes_max,
            held_bytes: Cell::new(0),
            cached_backlog_bytes: Cell::new(0),
            gathering: PartitionList::new(ListKind::Gathering),
            backlog: PartitionList::new(ListKind::Backlogged),
            journaled: PartitionList::new(ListKind::Journaled),
            was_oldest_last: Cell::new(false),
            has_cached_in_backlog: Cell::new(false),
            has_closed: Cell::new(false),
        })
    }

    pub fn held_bytes(&self) -> usize {
        self.held_bytes.get()
    }

    /// Whether more bytes may be acknowledged before they are in their segments.
    pub fn has_memory(&self) -> bool {
        let has_memory = self.held_bytes() < self.held_bytes_max;
        Reached::WriteBackMemoryFull.count_if(!has_memory);
        has_memory
    }

    /// Whether `write.caching` may acknowledge more bytes that are only in memory.
    pub fn may_cache(&self, share: &DiskShare) -> bool {
        // Write caching gets at most half of the write-back memory. The other half is for the topics that use the journal.
        let backlog_bytes_max = (share.of(CACHED_BACKLOG_BYTES_MAX) as usize)
            .max(CACHED_BACKLOG_BYTES_PER_SHARD_MIN)
            .min(self.held_bytes_max / 2);
        self.has_memory() && self.cached_backlog_bytes.get() < backlog_bytes_max
    }

    /// Updates the partition's share of the write-back memory after its log has changed.
    pub fn recount(&self, partition: &Rc<OpenPartition>) {
        let replica = partition.replica();
        let log = replica.log();
        let held_bytes = log.held_bytes();
        self.set_held(partition, held_bytes, log.cached_backlog_bytes());
        if held_bytes > 0 {
            self.gathering.add(partition);
        }
    }

    fn set_held(&self, partition: &OpenPartition, held_bytes: usize, backlog_bytes: usize) {
        let before_bytes = partition.replace_cached_backlog_bytes(backlog_bytes);
        self.cached_backlog_bytes
            .update(|all_bytes| all_bytes - before_bytes + backlog_bytes);
        let before_bytes = partition.replace_held_bytes(held_bytes);
        self.held_bytes
            .update(|all_bytes| all_bytes - before_bytes + held_bytes);
    }

    /// Queues a partition that has a background write ready.
    pub fn enqueue(&self, partition: &Rc<OpenPartition>) {
        let is_cached = partition.has_acknowledged_unwritten();
        self.has_cached_in_backlog
            .update(|has_cached| is_cached || has_cached && self.has_backlog());
        self.backlog.add(partition);
    }

    pub fn has_backlog(&self) -> bool {
        self.backlog.count() > 0
    }

    /// Whether the queued background writes may be delayed: the journal holds all their bytes, and at most half of the write-back memory is used.
    pub fn may_wait(&self) -> bool {
        !self.has_cached_in_backlog.get() && !self.is_short()
    }

    fn is_short(&self) -> bool {
        self.held_bytes() > self.held_bytes_max / 2
    }

    /// Picks the partition for the next background write. `None` if nothing needs to be written yet. While the write-back memory is full, every
    /// second pick is the partition that has held memory longest. Otherwise a busy partition, which always has a write ready and is acknowledged
    /// by its segment writes, would keep the other partitions' acks waiting for memory.
    pub fn next(&self) -> Option<Next> {
        let is_full = self.held_bytes() >= self.held_bytes_max;
        if is_full
            && !self.was_oldest_last.replace(true)
            && let Some(partition) = self.gathering.pop()
        {
            return Some(Next::Oldest(partition));
        }
        self.was_oldest_last.set(false);
        if let Some(partition) = self.backlog.pop() {
            return Some(Next::Ready(partition));
        }
        self.is_short()
            .then(|| self.gathering.pop().map(Next::Oldest))?
    }

    /// Records that the partition has an entry in the journal's newest block.
    pub fn on_journaled(&self, partition: &Rc<OpenPartition>) {
        self.journaled.add(partition);
    }

    pub fn journaled_count(&self) -> usize {
        self.journaled.count()
    }

    /// Returns the partitions that got a journal entry since the last call, oldest first.
    pub fn take_journaled(&self) -> Vec<Rc<OpenPartition>> {
        self.journaled.take()
    }

    /// Stops counting the memory of a closed partition.
    pub fn forget(&self, partition: &OpenPartition) {
        self.set_held(partition, 0, 0);
        self.has_closed.set(true);
    }

    /// Removes closed partitions from the lists. It runs periodically, not at each close, so that deleting many partitions takes few list scans.
    pub fn remove_closed(&self) {
        if self.has_closed.take() {
            for list in [&self.gathering, &self.backlog, &self.journaled] {
                list.remove_closed();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::TestWriter;
    use corelog_io::clock::Monotonic;

    #[test]
    fn the_cached_backlog_of_all_shards_is_limited_together_and_a_lone_shard_gets_all_of_it() {
        let write_back = WriteBack::new(usize::MAX);
        let may_cache = |share: &DiskShare, backlog_mib: usize| {
            write_back.cached_backlog_bytes.set(backlog_mib << 20);
            write_back.may_cache(share)
        };
        let (even, lone) = (DiskShare::new(64, Monotonic::ZERO), DiskShare::lone(64));
        assert!(may_cache(&even, 0) && !may_cache(&even, 1));
        assert!(may_cache(&lone, 63) && !may_cache(&lone, 64));
    }

    #[test]
    fn a_partition_that_always_has_a_write_ready_does_not_keep_the_memory_full() {
        TestWriter::run(async |test| {
            let (small, busy) = (test.open("a", &[]), test.open("b", &[]));
            test.produce(&small, 10).await.unwrap();
            let write_back = &test.writer.write_back;
            write_back.set_held(&busy, write_back.held_bytes_max, 0);
            let is_small_next = || {
                write_back.enqueue(&busy);
                matches!(write_back.next(), Some(Next::Oldest(next)) if Rc::ptr_eq(&next, &small))
            };
            assert_eq!([is_small_next(), is_small_next()], [true, false]);
        });
    }
}
