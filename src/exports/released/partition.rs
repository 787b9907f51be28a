//! The released paths below `corelog::partition`.

pub use crate::replication;

pub mod checked_batch {
    pub use corelog_partition::checked_batch::CheckedBatch;
}

pub mod durable_end {
    pub use corelog_partition::durable_end::{DurableEnd, DurableProgress as Confirmed};
}

pub mod fetch_waiters {
    pub use corelog_partition::fetch_waiters::{FetchWaiters, WaitsForBytes};
}

pub mod follower {
    pub use corelog_partition::follower::Follower;
}

pub mod followers {
    pub use corelog_partition::followers::{Followers, Lag, ProbeRound, SubscriptionId};
}

pub mod high_watermark {
    pub use corelog_partition::high_watermark::{HighWatermark, bytes_between};
}

pub mod leader {
    pub use corelog_partition::leader::{
        Acks, Leader, Leadership, LeadershipTransfer as HandOver, Progress,
    };
}

pub mod pending_acks {
    pub use corelog_partition::pending_acks::PendingAcks;
}

pub mod replica {
    pub use corelog_partition::replica::{NotLeader, Outcome, ProducerRefusal, Replica};
}

pub mod transaction_guard {
    pub use corelog_partition::transaction_guard::{
        TransactionGuard, TransactionalAppend, check_batch, check_epoch, check_marker, continues,
        forced_marker,
    };
}
