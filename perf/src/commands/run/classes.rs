//! The settings of each class of a workload.

use corelog_report::model::run::ClassReport;

use crate::setup::plan::LoadPlan;

pub fn reports(plan: &LoadPlan) -> Vec<ClassReport> {
    let of_class = |class: &LoadPlan| ClassReport {
        name: class.workload.clone(),
        topics: class.topics,
        partitions_per_topic: class.partitions,
        replication_factor: class.replication,
        byte_share: class.class_bytes_per_s() / plan.class_bytes_per_s(),
        message_size: class.message_bytes,
        payload: class.payload.to_string(),
        records_per_batch: class
            .pattern
            .as_ref()
            .map(|pattern| pattern.records_per_batch),
        producers_per_topic: class.producers,
        subscriptions_per_topic: class.readings(),
        consumer_per_subscription: class.consumers,
        is_transactional: class.transactions.is_some(),
        producer_config: class.producer_config(),
        topic_config: class.topic_settings.iter().cloned().collect(),
    };
    plan.classes.iter().map(of_class).collect()
}
