//! The released paths below `corelog::io`.

pub mod answer {
    pub use corelog_io::answer::{Answer, AnswerSender, answer};
}

pub mod archive {
    pub use corelog_io::archive::{decode, encode};
}

pub mod atomic_file {
    pub use corelog_io::atomic_file::{
        UNFINISHED_SUFFIX, overwrite, read, remove, replace, replace_through,
    };
}

pub mod blocking {
    pub use corelog_io::blocking::{pause, run};
}

pub mod boot {
    pub use corelog_io::boot::id;
}

pub mod checksum_frame {
    pub use corelog_io::checksum_frame::{
        BrokenFrame, ChecksumFrame, FrameDamage, NumberedFrame, checksum,
    };
}

pub mod chunk {
    pub use corelog_io::chunk::{Chunk, ChunkPool, ChunkSlice, OpenChunk};
}

pub mod clock {
    pub use corelog_io::clock::{Clock, Monotonic};
}

pub mod cpu_quota {
    pub use corelog_io::cpu_quota::CpuQuota;
}

pub mod descriptors {
    pub use corelog_io::descriptors::{
        DescriptorPermit as DescriptorPlace, DescriptorShare, OpenDescriptors, limit_in_force,
        raise_limit,
    };
}

pub mod dir {
    pub use corelog_io::dir::{create_dir_all, sync_dir, sync_file_system};
}

pub mod dir_lock {
    pub use corelog_io::dir_lock::{DirLock, DirLockError};
}

pub mod disk {
    #[cfg(feature = "simulation")]
    pub use corelog_io::disk::test_directory;
    pub use corelog_io::disk::{
        DiskError, DiskOperation, FileSystemSpace, FileWatch, LogFile, OPEN_SPARE_DESCRIPTORS,
        OpenMode, ReadBytes,
    };
}

pub mod download {
    pub use corelog_io::download::Download;
}

pub mod event {
    pub use corelog_io::event::{Event, Signal};
}

pub mod executor {
    pub use corelog_io::executor::{
        Core, Elapsed, ExecutorError, ExecutorThread, Task, available_cores, block_on, next_tick,
        sleep, spawn, spawn_background, spawn_local, spawn_small, timeout, yield_if_needed,
        yield_now,
    };
}

pub mod exercise {
    pub use corelog_io::exercise::truncation_interval;
}

pub mod fault_point {
    pub use corelog_io::fault_point::{change, growth, write_all_at};

    #[cfg(feature = "simulation")]
    pub mod planned {
        pub use corelog_io::fault_point::planned::{Fault, for_each_change, with};
    }
}

pub mod file_error {
    pub use corelog_io::file_error::{
        FileError, SALVAGE, SYNC_DIRECTORY, SYNC_FILE_SYSTEM, SYNC_LOG,
    };
}

pub mod fs {
    pub use corelog_io::fs::{
        DirEntry, File, Metadata, OpenOptions, ReadDir, create_dir, create_dir_all, hard_link,
        is_dir, metadata, read, read_dir, remove_dir, remove_dir_all, remove_file, rename,
        try_exists, try_is_dir,
    };
}

pub mod memory_limit {
    pub use corelog_io::memory_limit::{AvailableMemory, MemoryLimit};
}

pub mod mesh {
    pub use corelog_io::mesh::{
        ForeignReceiver, ForeignSendError, ForeignSender, Inbox, MeshEnd, Outbox,
        PendingMeshEnd as MeshSeat, foreign_queue as foreign_lane, pending_ends as seats,
    };
}

pub mod net {
    pub use corelog_io::net::{
        Accepted, BoundListener, Closer, Connection, ConnectionOperation, Listener, LowWaterMark,
        NetError, Reader, TLS_BYTES_PER_CONNECTION, Writer, bind, host_name, resolve,
    };
}

pub mod oneshot {
    pub use corelog_io::oneshot::{Dropped, OneshotReceiver, OneshotSender, oneshot};
}

pub mod os_error {
    pub use corelog_io::os_error::{OsErrorKind, Shortage};
}

pub mod page_allocator {
    pub use corelog_io::page_allocator::{
        allow_lending, block_bytes, limit_ahead, limit_parked, return_spare, spare_bytes,
    };
}

pub mod page_toucher {
    pub use corelog_io::page_toucher::{is_ahead, start};
}

pub mod parallel {
    pub use corelog_io::parallel::for_all;
}

pub mod periodic_thread {
    pub use corelog_io::periodic_thread::PeriodicThread;
}

pub mod planted {
    pub use corelog_io::planted::Planted;
}

pub mod random {
    #[cfg(feature = "simulation")]
    pub use corelog_io::random::test_seed;
    pub use corelog_io::random::{KeyedHash, KeyedMap, KeyedSet, secret_bytes, up_to, uuid};
}

pub mod reached {
    pub use corelog_io::reached::Reached;
}

pub mod recv {
    pub use corelog_io::recv::{RecvBuf, RecvPool};
}

#[cfg(feature = "simulation")]
pub mod simulation {
    pub use corelog_io::simulation::{
        DiskCopy, DiskFaults, Files, NetworkFaults, NodeId, Outcome, PowerLoss, Running, TestDisk,
        World, run_alone, trace_line as tell,
    };
}

pub mod terminal {
    pub use corelog_io::terminal::read_hidden_line;
}

pub mod tls {
    pub use corelog_io::tls::{
        CertificateFacts, FailureCause, HandshakePriority, PrincipalRules, ServerTls, StoreProblem,
        TlsError, TlsFailure, client_config, explain, http_agent, trusted_certificates,
    };

    pub mod handshake_threads {
        pub use corelog_io::tls::handshake_threads::{HandshakePriority, start};
    }
}

pub mod turns {
    pub use corelog_io::fifo_lock::{FifoLock as Turns, FifoLockGuard as Turn};
}

pub mod worker_pool {
    pub use corelog_io::worker_pool::WorkerPool;
}
