//! The transaction coordinators of a shard: one for each partition of `__transaction_state` that the shard leads.

use std::rc::Rc;

use crate::call::ReplyTo;
use crate::command::{TransactionItem, TransactionReply};
use crate::context::ShardContext;
use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::table::CoordinatorTable;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::transaction_calls::calls::TransactionCalls;
use crate::transactions::hosted_transactions::HostedTransactions;
use crate::write::intake::Intake;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_base::model::internal_topic::TRANSACTION_STATE_TOPIC;
use corelog_io::executor;
use corelog_peer::shard_call::{ForcedAbort, Tracking};

pub struct TransactionHost {
    context: Rc<ShardContext>,
    intake: Rc<Intake>,
    calls: TransactionCalls,
    hosted: CoordinatorTable<HostedTransactions>,
}

impl TransactionHost {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        intake: &Rc<Intake>,
        calls: &TransactionCalls,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            intake: intake.clone(),
            calls: calls.clone(),
            hosted: CoordinatorTable::new(context, table),
        })
    }

    /// Called when this broker becomes the leader. For a partition of `__transaction_state`, loads the transactional ids in the background.
    pub fn on_elected(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        if partition.topic().as_str() != TRANSACTION_STATE_TOPIC {
            return;
        }
        let transactions =
            HostedTransactions::start(&self.context, &self.intake, &self.calls, partition);
        self.hosted.insert(&transactions);
        if transactions.tenure().is_loading() {
            let host = self.clone();
            executor::spawn_background(async move { transactions.load(host.hosted.loads()).await })
                .detach();
        }
    }

    /// Called when this broker's leader epoch of the partition ends. Stops the partition's coordinator.
    pub fn on_resigned(&self, id: TopicPartition) {
        self.hosted.on_resigned(id);
    }

    pub fn ask(&self, items: Vec<TransactionItem>, reply: ReplyTo<Vec<TransactionReply>>) {
        self.hosted.ask(items, reply);
    }

    pub fn force_abort(&self, abort: &ForcedAbort) -> Tracking {
        match self.hosted.serving(abort.coordinator) {
            Ok(hosted) => hosted.force_abort(abort),
            Err(_) => Tracking::CoordinatorUnavailable,
        }
    }

    pub fn publish_gauges(&self) {
        let now = self.context.clock().monotonic();
        let (mut id_count, mut open_count, mut loading_count, mut oldest_age) = (0, 0, 0, None);
        let mut used_bytes = 0;
        for hosted in self.hosted.all() {
            if hosted.tenure().is_loading() {
                loading_count += 1;
                continue;
            }
            let coordinator = hosted.coordinator();
            used_bytes += coordinator.bytes();
            id_count += coordinator.id_count();
            open_count += coordinator.open_count();
            oldest_age = oldest_age.max(coordinator.oldest_open_age(now));
        }
        let metrics = self.context.metrics();
        metrics.set_gauge(Gauge::TransactionalIds, id_count as u64);
        metrics.set_gauge(Gauge::TransactionsOpen, open_count as u64);
        metrics.set_gauge(Gauge::TransactionBytes, used_bytes as u64);
        metrics.set_gauge(Gauge::TransactionPartitionsLoading, loading_count);
        let oldest_age_s = oldest_age.unwrap_or_default().as_secs();
        metrics.set_gauge(Gauge::CoordinatorOldestTransactionAgeS, oldest_age_s);
    }

    pub async fn stop(&self) {
        self.hosted.stop().await;
    }
}
