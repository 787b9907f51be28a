//! The disk operations that a broker does by the clock. They grow with its shards and disks, and
//! not with its bytes, so they are most of the operations of a light load.
//! `src/writer/README.md` describes them, and `scripts/benchmark server` counts them.

/// The default `flush.ms` minus 200 ms: how long a partition's bytes may wait in the ack buffer.
pub(crate) const GATHER_S_MAX: f64 = 0.8;

/// A write and its sync.
const SYNCED_WRITE_OPERATIONS: f64 = 2.0;

/// What a journaled file system adds to the syncs of one disk. Syncs that start together share a
/// commit, so ext4 and XFS commit about four times a second, with three operations each.
const FILE_SYSTEM_OPERATIONS_PER_S: f64 = 12.0;

/// The default of `log.flush.offset.checkpoint.interval.ms`.
const CHECKPOINT_INTERVAL_S: f64 = 60.0;
/// A partition that receives this much in an interval gets a checkpoint in each.
const LARGE_CHECKPOINT_BYTES: f64 = 4.0 * 1024.0 * 1024.0;
/// The other partitions of a disk share this many checkpoints per interval.
const SHARED_CHECKPOINTS: f64 = 8.0;
/// A checkpoint writes and syncs five files, and syncs their directory.
const CHECKPOINT_OPERATIONS: f64 = 15.0;

/// The replicas of one broker, and the batches that they receive.
#[derive(Clone, Copy, Debug, Default)]
struct Replicas {
    count: f64,
    batches_per_s: f64,
}

impl Replicas {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.batches_per_s += other.batches_per_s;
    }

    /// How often `owners` act together, if each acts `wait_s` after a batch has reached one of its
    /// replicas, and the batches meanwhile share that act.
    fn rounds_per_s(self, owners: f64, wait_s: f64) -> f64 {
        let owners = owners.min(self.count);
        if owners > 0.0 {
            owners / (wait_s + owners / self.batches_per_s)
        } else {
            0.0
        }
    }
}

/// What the periodic operations of one broker depend on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeriodicWrites {
    all: Replicas,
    /// Those whose bytes go from the ack buffer to the journal.
    journaled: Replicas,
    /// The count of those that get a checkpoint in each interval.
    large_count: f64,
}

impl PeriodicWrites {
    /// Adds `count` alike replicas, which together receive `bytes_per_s`.
    pub fn add(&mut self, count: f64, bytes_per_s: f64, batch_bytes: f64, is_journaled: bool) {
        let replicas = Replicas {
            count,
            batches_per_s: bytes_per_s / batch_bytes,
        };
        self.all.add(replicas);
        if is_journaled {
            self.journaled.add(replicas);
        }
        if bytes_per_s * CHECKPOINT_INTERVAL_S >= count * LARGE_CHECKPOINT_BYTES {
            self.large_count += count;
        }
    }

    pub fn operations_per_s(&self, shards: u64, disks: u64) -> f64 {
        let (journals, disks) = ((shards * disks) as f64, disks as f64);
        let blocks = self.journaled.rounds_per_s(journals, GATHER_S_MAX);
        let headers = self.all.rounds_per_s(journals, 1.0);
        // Each disk stores its synced ends and its high watermarks once a second.
        let of_disk = 2.0 * SYNCED_WRITE_OPERATIONS + FILE_SYSTEM_OPERATIONS_PER_S;
        let small_count =
            (self.all.count - self.large_count).clamp(0.0, SHARED_CHECKPOINTS * disks);
        let checkpoints = (self.large_count + small_count) / CHECKPOINT_INTERVAL_S;
        (blocks + headers) * SYNCED_WRITE_OPERATIONS
            + self.all.rounds_per_s(disks, 1.0) * of_disk
            + checkpoints * CHECKPOINT_OPERATIONS
    }
}
