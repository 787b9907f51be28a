//! Keeps released names working. New code calls the functions that these forward to.

use crate::durable_end::DurableEnd;
use crate::fetch_waiters::WaitsForBytes;
use crate::followers::Followers;
use crate::leader::Leader;
use crate::leader::LeadershipTransfer;
use crate::replica::Replica;
use crate::replica::{SyncsTransactions, TransactionSync};
use corelog_base::model::LogMark;
use corelog_base::model::NodeId;
use corelog_base::model::Offset;
use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;
use corelog_storage::replicated_run::ReplicatedRun;

impl DurableEnd {
    #[doc(hidden)]
    pub fn confirmed(&self) -> Offset {
        self.durable_offset()
    }
}

impl Followers {
    #[doc(hidden)]
    pub fn confirmed_of(&self, own: Offset) -> Option<Offset> {
        self.committed_up_to(own)
    }

    #[doc(hidden)]
    pub fn foremost(&self, preferred: NodeId) -> Option<(NodeId, Offset)> {
        self.most_advanced(preferred)
    }
}

impl<A> Leader<A> {
    #[doc(hidden)]
    pub fn hand_over(&self) -> Option<LeadershipTransfer> {
        self.leadership_transfer()
    }

    #[doc(hidden)]
    pub fn begin_hand_over(&mut self, to: Option<NodeId>, now: Monotonic) {
        self.begin_leadership_transfer(to, now)
    }

    #[doc(hidden)]
    pub fn set_hand_over_paused(&mut self, is_paused: bool) {
        self.set_leadership_transfer_paused(is_paused)
    }
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    #[doc(hidden)]
    pub fn confirmed_end(&self) -> LogMark {
        self.committed_mark()
    }

    #[doc(hidden)]
    pub fn hear_leader(&mut self, subscription: u64, high_watermark: Offset) -> Vec<W> {
        self.on_leader_high_watermark(subscription, high_watermark)
    }

    #[doc(hidden)]
    pub fn append_copied(
        &mut self,
        run: ReplicatedRun,
        now: TimestampMs,
        now_ns: u64,
    ) -> Result<(), ReplicatedRun> {
        self.append_replicated(run, now, now_ns)
    }
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    #[doc(hidden)]
    pub fn set_syncs_transactions(&mut self, syncs_transactions: bool) {
        self.set_transaction_sync(if syncs_transactions {
            TransactionSync::EachBatch
        } else {
            TransactionSync::Never
        });
    }
}
