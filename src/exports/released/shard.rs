//! The released paths below `corelog::shard`.

pub use crate::model::placement;

pub mod call {
    pub use corelog_shard::call::{Call, CallSlot, CallTable, ReplyTo};
}

pub mod command {
    pub use corelog_shard::command::{
        AppendDone, AppendItem, AppendReply, AppendRequest, Command, CoordinatorItem, DeleteBefore,
        DeleteRecordsReply, EpochEndItem, EpochEndReply, GroupItem, GroupReply, ListOffsetsItem,
        ListOffsetsReply, ListedOffset, LogSize, MarkerItem, MarkerSender, Message,
        MetadataApplied, OffsetAt, PartitionError, ProducerTransaction, ProducersReply, ReadBounds,
        ReadClient, ReadDone, ReadItem, ReadReply, ReadRequest, Tiers, TransactionItem,
        TransactionReply, UnopenedPartition, Unread, WatchItem,
    };
}

pub mod context {
    pub use corelog_shard::context::{ShardContext, ShardSetup};
}

pub mod disk_guard {
    pub use corelog_shard::disk_guard::{DiskGuard, DiskMarks, Room};
}

pub mod lifecycle {
    pub mod created_replicas {
        pub use corelog_shard::lifecycle::created_replicas::{CreatedReplicas, Lists};
    }

    pub mod opening {
        pub use corelog_shard::lifecycle::opening::{
            OpenError, PartitionToOpen, RecoveredPartition, log_lost_replicas as tell_of_losses,
            replay_journal, sync_opened,
        };
    }

    pub mod recovered_set {
        pub use corelog_shard::lifecycle::recovered_set::RecoveredSet;
    }
}

pub mod log_dir {
    pub use corelog_shard::log_dir::LogDir;
}

pub mod long_poll {
    pub use corelog_shard::long_poll::{DataWaiter, LongPoll};
}

pub mod memory_share {
    pub use corelog_shard::memory_share::MemoryShare;
}

pub mod open_ring {
    pub use corelog_shard::open_ring::OpenRing;
}

pub mod router {
    pub use corelog_shard::router::Router;
}

pub mod runtime {
    pub use corelog_shard::runtime::{PartitionsAtStart, Shard};
}

pub mod send_turns {
    pub use corelog_shard::send_turns::{PIECE_BYTES, SendTurns};
}

pub mod session_watch {
    pub use corelog_shard::session_watch::{SessionChanges, Watch};
}

pub mod shared_budgets {
    pub use corelog_shard::shared_budgets::SharedBudgets;
}

pub mod shared_high_watermarks {
    pub use corelog_shard::shared_high_watermarks::SharedHighWatermarks;
}

pub mod upkeep {
    pub mod strays {
        pub use corelog_shard::upkeep::strays::{Strays, log_stray_directories as tell_of_strays};
    }
}

pub mod verification {
    pub use corelog_shard::verification::{TransactionVerifier, VerifyRefusal, VerifyRequest};
}
