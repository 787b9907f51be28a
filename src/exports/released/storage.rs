//! The released paths below `corelog::storage`.

pub mod appender {
    pub use corelog_storage::appender::{
        Appender, FrozenChunk, SegmentBytes, TailWrite, Urgency, WriteId,
    };
}

pub mod cache {
    pub use corelog_storage::cache::{
        Block, BlockKey, Cache, CacheBudget, CacheShare, RemoteSegmentKey, Retention, TailCache,
        gather,
    };
}

pub mod caching_mark {
    pub use corelog_storage::caching_mark::{create, remove, take};
}

pub mod checkpoint {
    pub use corelog_storage::checkpoint::{
        CHECKPOINT_FILE, CheckpointDamage, PartitionCheckpoint, RecoveryPoint,
    };
}

pub mod cleaner {
    pub mod batch_filter {
        pub use corelog_storage::cleaner::batch_filter::{BatchFilter, Filtered, Kept};
    }

    pub mod checkpoint {
        pub use corelog_storage::cleaner::checkpoint::{
            CLEANER_CHECKPOINT_FILE, limit_to_log_end, mark_compacted, read, write,
        };
    }

    pub mod cleaned_file {
        pub use corelog_storage::cleaner::cleaned_file::{CleanedFile, CleanedSegment};
    }

    pub mod cleaning {
        pub use corelog_storage::cleaner::cleaning::{Cleaning, CleaningError, Work};
    }

    pub mod dirtiness {
        pub use corelog_storage::cleaner::dirtiness::{CleaningBounds, Dirtiness};
    }

    pub mod offset_map {
        pub use corelog_storage::cleaner::offset_map::{OffsetMap, SLOT_BYTES};
    }

    pub mod pass {
        pub use corelog_storage::cleaner::pass::{Expiring, Pass};
    }

    pub mod segment_group {
        pub use corelog_storage::cleaner::segment_group::SegmentGroup;
    }

    pub mod segment_source {
        pub use corelog_storage::cleaner::segment_source::SegmentSource;
    }

    pub mod swap {
        pub use corelog_storage::cleaner::swap::{
            Step, Swap, cleaned_log_path, finish_interrupted, remove_cleaned,
        };
    }

    pub mod transaction_filter {
        pub use corelog_storage::cleaner::transaction_filter::{MarkerUse, TransactionFilter};
    }
}

pub mod copied_run {
    pub use corelog_storage::replicated_run::ReplicatedRun as CopiedRun;
}

pub mod directory {
    pub mod partition_dir {
        pub use corelog_storage::directory::partition_dir::{
            PartitionDirName, Removal, RemovedDirName,
        };
    }

    pub mod partition_directory {
        pub use corelog_storage::directory::partition_directory::{
            ClaimError, Expected, Identity, PartitionDirectory,
        };
    }

    pub mod partition_files {
        pub use corelog_storage::directory::partition_files::{
            PartitionFiles, create_if_missing, deleted_log_path, link_deleted, remove_deleted,
            remove_indexes, remove_producers, remove_segment, rename_deleted, sync_segment,
            written_at,
        };
    }

    pub mod partition_metadata {
        pub use corelog_storage::directory::partition_metadata::{
            PARTITION_METADATA_FILE, PartitionMetadata, PartitionMetadataDamage,
        };
    }
}

pub mod high_watermarks {
    pub use corelog_storage::high_watermarks::{
        ENTRY_BYTES, HIGH_WATERMARKS_FILE, HighWatermarks, StoredHighWatermark, decode, read, write,
    };
}

pub mod index {
    pub mod index_builder {
        pub use corelog_storage::index::index_builder::{IndexBuilder, IndexLengths};
    }

    pub mod index_check {}

    pub mod index_files {
        pub use corelog_storage::index::index_files::{
            IndexTail, Rebuilt, check_ends, load_saved, load_sealed, rebuild_sealed,
        };
    }

    pub mod offset_index {
        pub use corelog_storage::index::offset_index::{
            IndexDamage, OFFSET_INDEX_ENTRY_BYTES, OffsetIndex, OffsetIndexEntry, SegmentEnd,
        };
    }

    pub mod segment_indexes {
        pub use corelog_storage::index::segment_indexes::{SegmentIndexes, floor_by_time};
    }

    pub mod time_index {
        pub use corelog_storage::index::time_index::{
            TIME_INDEX_ENTRY_BYTES, TimeIndex, TimeIndexEntry,
        };
    }
}

pub mod journal {
    pub use corelog_storage::journal::{RingDamage, SlotsError};

    pub mod block {
        pub use corelog_storage::journal::block::{
            Block, BlockBuilder, BlockHead, ENTRY_HEAD_BYTES, Entry, InBlock,
        };
    }

    pub mod guard {
        pub use corelog_storage::journal::guard::{
            META_PROPERTIES, META_PROPERTIES_BYTES_MAX, split,
        };
    }

    pub mod manifest {
        pub use corelog_storage::journal::manifest::{HELD_PARTITIONS_MAX, Manifest};
    }

    pub mod overlay {
        pub use corelog_storage::journal::overlay::{
            JournalView, OverlaidFile, PartitionOverlay, SegmentOverlay,
        };
    }

    pub mod ring {
        pub use corelog_storage::journal::ring::{
            BlockSequence, HEADER_BYTES, RING_BYTES_MIN, Ring, RingHeader, RingId, RingPlace,
            RingProgress,
        };
    }

    pub mod rings {
        pub use corelog_storage::journal::rings::{
            JournalInUse, PreparedRing, abandon, ring_bytes, ring_path,
        };
        pub use corelog_storage::released_names::prepare;
    }

    pub mod stored {
        pub use corelog_storage::journal::stored::{
            JournalError, JournalLoss, ReplayTarget, StoredJournal,
        };
    }
}

pub mod leader_epochs {
    pub use corelog_storage::leader_epochs::{
        EpochEnd, EpochStart, LEADER_EPOCHS_FILE, LeaderEpochs, LeaderEpochsDamage,
    };
}

pub mod local_start {
    pub use corelog_storage::local_start::{LOCAL_START_FILE, LocalStart, cover_lost_prefix};
}

pub mod log {
    pub use corelog_storage::log::{
        Admission, Ahead, Appended, BatchPlace, Extent, Floor, JournalPart, Log, LogId,
        LogSettings, ReadPlace, ReadPlan, Readable, SegmentKey, SegmentRead, SegmentView,
    };
}

pub mod marks {
    pub use corelog_storage::marks::{JournalRange, LogMarks, Reach, SyncPlan};
}

pub mod producers {
    pub mod producer_snapshot {
        pub use corelog_storage::producers::producer_snapshot::{
            SnapshotDamage, decode, encode, read, write,
        };
    }

    pub mod producer_state {
        pub use corelog_storage::producers::producer_state::{
            ActiveProducer, Expiry, LastWrite, PRODUCER_BATCHES_REMEMBERED,
            PRODUCERS_PER_PARTITION_MAX, ProducerBatch, ProducerState, RememberedBatch, Verdict,
        };
    }

    pub mod roll_snapshot {
        pub use corelog_storage::producers::roll_snapshot::{
            RollSnapshot, latest_below, read, remove_below, restore,
        };
    }
}

pub mod reading {
    pub mod batch_selection {
        pub use corelog_storage::reading::batch_selection::{
            Selection, Wanted, select, select_in_order,
        };
    }

    pub mod byte_run {
        pub use corelog_storage::reading::byte_run::{ByteRun, RunCursor};
    }

    pub mod newest_record {
        pub use corelog_storage::reading::newest_record::{NewestOf, newest_timestamp};
    }

    pub mod offset_order {
        pub use corelog_storage::reading::offset_order::OffsetOrder;
    }

    pub mod open_files {
        pub use corelog_storage::reading::open_files::{OpenFiles, SegmentFile};
    }

    pub mod read_ahead {
        pub use corelog_storage::reading::read_ahead::{ReadAhead, SourceBlocks};
    }

    pub mod read_steps {
        pub use corelog_storage::reading::read_steps::{READ_STEPS_PER_SLICE, ReadSteps};
    }

    pub mod reader {
        pub use corelog_storage::reading::reader::{
            FoundByTime, ReadError, TimestampedOffset, find_by_time, intact_end, read_batches,
        };
    }

    pub mod record_steps {
        pub use corelog_storage::reading::record_steps::decompress_next as inflate_next;
    }

    pub mod retired_files {
        pub use corelog_storage::reading::retired_files::{Retired, RetiredFiles};
    }
}

pub mod recovery {
    pub use corelog_storage::recovery::Distrust;

    pub mod recover {
        pub use corelog_storage::recovery::recover::{
            ActiveSegmentInfo, DamagedSegment, FoundLog, LogTruncation as Cut, Recovered,
            RecoveryError, RecoveryRules, SealedSegmentInfo, TruncationReason as CutReason,
        };
        pub use corelog_storage::released_names::{
            recover, recover_only_replica, recover_only_tiered_replica,
        };
    }

    pub mod scan {
        pub use corelog_storage::recovery::scan::{
            BadBatch, ScanEnd, ScanStart, ScanStop, scan_cleaned_file, scan_file,
        };
    }

    pub mod sealed_scan {
        pub use corelog_storage::recovery::sealed_scan::{has_compaction_gaps, scan_sealed};
    }

    pub mod truncation {
        pub use corelog_storage::recovery::truncation::{
            Removed, TruncationError, TruncationRules, remove_local_records, reset,
            set_segments_aside, start_over, truncate,
        };
        pub use corelog_storage::released_names::truncate_to;
    }
}

pub mod retention {
    pub use corelog_storage::retention::{
        Due, DueSegments, RetentionRules, SegmentAge, oldest_segment_timestamp as oldest_newest,
    };
}

pub mod segment {
    pub mod active_segment {
        pub use corelog_storage::segment::active_segment::{ActiveSegment, RollRules};
    }

    pub mod next_segment {
        pub use corelog_storage::segment::next_segment::NextSegment;
    }

    pub mod sealed_segment {
        pub use corelog_storage::segment::sealed_segment::SealedSegment;
    }

    pub mod sealed_segments {
        pub use corelog_storage::segment::sealed_segments::{SealedSegments, ToSeal};
    }

    pub mod segment_name {
        pub use corelog_storage::segment::segment_name::{
            CLEANED_SUFFIX, DELETED_SUFFIX, SWAP_SUFFIX, SegmentFileKind, SegmentFileName,
            UNFINISHED_SUFFIX, is_leftover, spare_file,
        };
    }

    pub mod segment_times {
        pub use corelog_storage::segment::segment_times::SegmentTimes;
    }

    pub mod segment_walk {
        pub use corelog_storage::segment::segment_walk::{Found, SegmentWalk};
    }

    pub mod space {
        pub use corelog_storage::segment::space::PreparedSpace;
    }
}

pub mod set_aside {
    pub use corelog_storage::set_aside::{SET_ASIDE_DIRECTORY, SetAside, file_count};
}

pub mod snapshot {
    pub use corelog_storage::snapshot::Snapshot;
}

pub mod transactions {
    pub mod aborted_index {
        pub use corelog_storage::transactions::aborted_index::{
            AbortedIndex, AbortedTransaction, FileSummary, IndexDigest, SavedFiles,
        };
    }

    pub mod index_check {
        pub use corelog_storage::transactions::index_check::{TransactionCheck, TransactionFault};
    }

    pub mod index_file {
        pub use corelog_storage::transactions::index_file::{
            ENTRY_BYTES, IndexChanges, TransactionIndexDamage, decode, encode, listed, read,
        };
    }

    pub mod transaction_state {
        pub use corelog_storage::transactions::transaction_state::{
            OPEN_TRANSACTIONS_PER_PARTITION_MAX, OpenTransaction, TransactionState,
            TransactionalProducer,
        };
    }
}

pub mod verify {
    pub use corelog_storage::verify::{
        Fault, Problem, Verification, verify_partition, verify_segment,
    };
}
