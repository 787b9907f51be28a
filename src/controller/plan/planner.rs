//! Turns commands, such as CreateTopics, into metadata records (`plan`) and builds their replies (`conclude`). A command is planned again each
//! time another change is committed ahead of it, but its reply is built only once.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::reassign::plan_reassignments;
use super::security::SecurityPlan;
use super::{
    alter_configs, change_member, create_partitions, create_topics, delete_topics, elect_leaders,
    growth, mirror_topics, restore_topic, security,
};
use crate::command::{ControllerCommand, Execution, Reply};
use crate::error::{NotStored, ProducerIdError, SecurityChangeError};
use crate::followed::{Followed, NotFollowed};
use crate::levels::Announcements;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{BrokerEpoch, NodeId, ProducerId, TopicPartition};
use corelog_io::planted::Planted;
use corelog_metadata::{
    Ending, MetadataImage, MetadataRecord, NodeRecord, PartitionRequest, Registration,
    RemoteRecord, RemoteRequest, Topic,
};

/// The number of producer ids that a broker reserves with one metadata change, as in Kafka. A restart discards the unused ids.
const PRODUCER_ID_BLOCK_COUNT: i64 = 1000;

/// The cluster state against which a command is validated and turned into metadata records.
#[derive(Clone)]
pub struct Basis {
    pub image: Arc<MetadataImage>,
    pub config: Arc<BrokerConfig>,
    /// The nodes that the Raft leader has heard from recently and that have nearly caught up with the metadata log.
    pub following: Vec<NodeId>,
    pub announcements: Announcements,
}

/// The metadata image with a command's records applied, or the reason why those records were not stored.
type Outcome = Result<Arc<MetadataImage>, NotStored>;

#[derive(Default)]
pub struct Planner {
    /// Producer ids that are reserved but not yet assigned.
    producer_ids: Range<i64>,
}

impl Planner {
    /// Whether this node can answer the command without a metadata change. Only `AllocateProducerId` can, while reserved producer ids are left.
    pub fn needs_no_controller(&self, command: &ControllerCommand) -> bool {
        matches!(command, ControllerCommand::AllocateProducerId { .. })
            && !self.producer_ids.is_empty()
    }

    /// Discards the reserved producer ids if they are from before the cluster's first mirror topic.
    pub fn drop_low_producer_ids(&mut self, image: &MetadataImage) {
        let high = mirror_topics::HIGH_PRODUCER_IDS_FROM;
        if self.producer_ids.start < high && high <= image.next_producer_id().0 {
            self.producer_ids = Range::default();
        }
    }

    /// Returns the records for the valid items of the command.
    pub fn plan(command: &ControllerCommand, basis: &Basis) -> Vec<MetadataRecord> {
        let Basis { image, config, .. } = basis;
        match command {
            ControllerCommand::CreateTopics { topics, .. } => {
                let mut records = Vec::new();
                for (plan, topic) in create_topics::plan(image, config, topics)
                    .into_iter()
                    .zip(topics)
                {
                    if let Ok(created) = plan {
                        let growth = growth::of_new_topic(image, config, topic, &created);
                        records.push(created);
                        records.extend(growth);
                    }
                }
                records.extend(mirror_topics::producer_id_jump(image, &records));
                records
            }
            ControllerCommand::RestoreTopic { topic, .. } => {
                restore_topic::plan(image, config, topic).unwrap_or_default()
            }
            ControllerCommand::DeleteTopics { topics, .. } => {
                feasible(delete_topics::plan(image, config, topics))
                    .flat_map(|topic| {
                        let discarded = RemoteRecord::before_deletion(image, &topic);
                        let topic_id = topic.id.0.as_u128();
                        let records = discarded.into_iter().map(MetadataRecord::from);
                        records.chain([MetadataRecord::TopicDeleted { topic_id }])
                    })
                    .collect()
            }
            ControllerCommand::CreatePartitions { topics, .. } => {
                feasible(create_partitions::plan(image, topics))
                    .flat_map(|added| {
                        let growth = growth::of_added_partitions(image, &added);
                        std::iter::once(added).chain(growth)
                    })
                    .collect()
            }
            ControllerCommand::AlterConfigs { changes, .. } => {
                feasible(alter_configs::plan(image, config, changes))
                    .flatten()
                    .flat_map(|record| {
                        let promotion = mirror_topics::promotion(image, &record);
                        alter_configs::discarding(image, &record)
                            .into_iter()
                            .chain([record])
                            .chain(promotion)
                    })
                    .collect()
            }
            ControllerCommand::ElectLeaders {
                election,
                partitions,
                ..
            } => {
                let elect = |id: &TopicPartition| {
                    elect_leaders::plan(image, *election, *id)
                        .map(|it| MetadataRecord::setting(*id, &it))
                };
                feasible(partitions.iter().map(elect)).flatten().collect()
            }
            ControllerCommand::Reassign { reassignments, .. } => {
                plan_reassignments(basis, reassignments).records
            }
            ControllerCommand::AlterPartitions { requests, .. } => {
                // Accept at most one AlterPartition request per partition. A second one would be validated against the state from before the first.
                let mut granted = BTreeSet::new();
                let grant = |it: &PartitionRequest| {
                    let after = it.grant(image.partition(it.partition)?, image.nodes())?;
                    granted
                        .insert(it.partition)
                        .then(|| MetadataRecord::setting(it.partition, &after))
                };
                requests.iter().filter_map(grant).flatten().collect()
            }
            ControllerCommand::ChangeRemoteLogs { requests, .. } => {
                // Accept at most one new tiered storage manifest (list of remote segments) per partition. A second one would have the
                // same sequence number.
                let mut committed = BTreeSet::new();
                let grant = |request: &RemoteRequest| match request.grant(image)? {
                    RemoteRecord::PointerSet { partition, .. } if !committed.insert(partition) => {
                        None
                    }
                    record => Some(record.into()),
                };
                requests.iter().filter_map(grant).collect()
            }
            ControllerCommand::UpdateStoreIdentity { identity, .. } => {
                Vec::from_iter(identity.as_ref().and_then(|identity| identity.grant(image)))
            }
            ControllerCommand::ReportLogDirs { report, .. } => {
                Vec::from_iter(report.grant(image.nodes()))
            }
            ControllerCommand::AllocateProducerId { .. } => feasible([next_block(image)])
                .map(|it| MetadataRecord::ProducerIdsAllocated {
                    next_producer_id: it.end,
                })
                .collect(),
            ControllerCommand::Register {
                broker,
                authorizer,
                asks_for_login,
                ..
            } => {
                let mut records =
                    vec![NodeRecord::BrokerRegistered(registered(image, broker)).into()];
                records.extend(image.declare(broker.node, authorizer.as_ref(), *asks_for_login));
                records
            }
            ControllerCommand::RaiseLevel { level, .. } => {
                feasible([basis.announcements.plan_request(image.nodes(), *level)])
                    .flatten()
                    .collect()
            }
            ControllerCommand::ChangeMember { node, change, .. } => {
                change_member::plan(basis, *node, *change).unwrap_or_default()
            }
            ControllerCommand::CreateAcls { acls, .. } => {
                security::create_acls(image, acls).records
            }
            ControllerCommand::DeleteAcls { filters, .. } => {
                security::delete_acls(image, filters).records
            }
            ControllerCommand::AlterScramCredentials { changes, .. } => {
                security::alter_scram_credentials(image, changes).records
            }
            ControllerCommand::AlterClientQuotas { changes, .. } => {
                security::alter_client_quotas(image, changes).records
            }
        }
    }

    /// Builds the reply to a command. `basis` is the cluster state from which its records were derived, and `outcome` says whether they were stored.
    pub fn conclude(
        &mut self,
        command: ControllerCommand,
        basis: &Basis,
        outcome: &Outcome,
    ) -> Execution {
        let Basis { image, config, .. } = basis;
        let awaits_shards = outcome.is_ok()
            && !matches!(
                command,
                ControllerCommand::AllocateProducerId { .. }
                    | ControllerCommand::AlterPartitions { .. }
                    | ControllerCommand::ChangeRemoteLogs { .. }
                    | ControllerCommand::UpdateStoreIdentity { .. }
                    | ControllerCommand::ReportLogDirs { .. }
            );
        let reply = match command {
            ControllerCommand::CreateTopics { topics, reply, .. } => {
                let plans = create_topics::plan(image, config, &topics)
                    .into_iter()
                    .zip(&topics);
                when_in_effect(
                    plans
                        .map(|(plan, it)| topic_after(plan, outcome, &it.name))
                        .collect(),
                    reply,
                )
            }
            ControllerCommand::RestoreTopic { topic, reply, .. } => {
                let plan = restore_topic::plan(image, config, &topic);
                when_in_effect(
                    vec![topic_after(plan, outcome, &topic.topic.name)],
                    Box::new(|mut results| reply(results.remove(0))),
                )
            }
            ControllerCommand::DeleteTopics { topics, reply } => {
                let plans = delete_topics::plan(image, config, &topics).into_iter();
                when_in_effect(plans.map(|plan| settle(plan, outcome)).collect(), reply)
            }
            ControllerCommand::CreatePartitions { topics, reply, .. } => {
                let plans = create_partitions::plan(image, &topics)
                    .into_iter()
                    .zip(&topics);
                let results = plans
                    .map(|(plan, it)| topic_after(plan, outcome, &it.name))
                    .collect();
                when_in_effect(
                    results,
                    Box::new(|all| reply(all.into_iter().map(|it| it.map(drop)).collect())),
                )
            }
            ControllerCommand::AlterConfigs { changes, reply, .. } => {
                let plans = alter_configs::plan(image, config, &changes).into_iter();
                with(
                    plans.map(|plan| settle(plan, outcome).map(drop)).collect(),
                    reply,
                )
            }
            ControllerCommand::ElectLeaders {
                election,
                partitions,
                reply,
            } => {
                let plans = partitions
                    .into_iter()
                    .map(|id| elect_leaders::plan(image, election, id));
                with(
                    plans.map(|plan| settle(plan, outcome).map(drop)).collect(),
                    reply,
                )
            }
            ControllerCommand::Reassign {
                reassignments,
                reply,
            } => {
                let plans = plan_reassignments(basis, &reassignments).results;
                let results = plans.into_iter().map(|plan| settle(plan, outcome));
                with(results.collect(), reply)
            }
            ControllerCommand::AlterPartitions { reply, .. }
            | ControllerCommand::ChangeRemoteLogs { reply, .. } => with((), reply),
            ControllerCommand::UpdateStoreIdentity { reply, .. } => {
                with(outcome.clone().ok(), reply)
            }
            ControllerCommand::ReportLogDirs { reply, .. } => with(settle(Ok(()), outcome), reply),
            ControllerCommand::AllocateProducerId { reply } => {
                with(self.next_producer_id(image, outcome), reply)
            }
            ControllerCommand::Register { broker, reply, .. } => {
                with(settle(Ok(registered(image, &broker).epoch), outcome), reply)
            }
            ControllerCommand::RaiseLevel { level, reply, .. } => {
                let plan = basis.announcements.plan_request(image.nodes(), level);
                with(settle(plan, outcome).map(drop), reply)
            }
            ControllerCommand::ChangeMember {
                node,
                change,
                reply,
            } => with(
                settle(change_member::plan(basis, node, change), outcome).map(drop),
                reply,
            ),
            ControllerCommand::CreateAcls { acls, reply } => with(
                settle_each(security::create_acls(image, &acls), outcome),
                reply,
            ),
            ControllerCommand::DeleteAcls { filters, reply } => with(
                settle_each(security::delete_acls(image, &filters), outcome),
                reply,
            ),
            ControllerCommand::AlterScramCredentials { changes, reply } => {
                let plan = security::alter_scram_credentials(image, &changes);
                with(settle_each(plan, outcome), reply)
            }
            ControllerCommand::AlterClientQuotas { changes, reply, .. } => {
                let plan = security::alter_client_quotas(image, &changes);
                with(settle_each(plan, outcome), reply)
            }
        };
        Execution {
            awaits_shards,
            reply,
        }
    }

    fn next_producer_id(
        &mut self,
        image: &MetadataImage,
        outcome: &Outcome,
    ) -> Result<ProducerId, ProducerIdError> {
        if self.producer_ids.is_empty() {
            self.producer_ids = settle(next_block(image), outcome)?;
        }
        self.producer_ids
            .next()
            .map(ProducerId)
            .ok_or(ProducerIdError::Exhausted)
    }
}

fn next_block(image: &MetadataImage) -> Result<Range<i64>, ProducerIdError> {
    let first = image.next_producer_id().0;
    Ok(first
        ..first
            .checked_add(PRODUCER_ID_BLOCK_COUNT)
            .ok_or(ProducerIdError::Exhausted)?)
}

fn registered(image: &MetadataImage, broker: &Registration) -> Registration {
    let reported_epoch = broker.epoch;
    let mut broker = Registration {
        epoch: BrokerEpoch(image.version().0 + 1),
        ..broker.clone()
    };
    if let Some(before) = image.nodes().broker(broker.node) {
        if before.directory == broker.directory {
            broker.served_epoch = before.served_epoch;
        }
        if before.directory != broker.directory || before.served_epoch > reported_epoch {
            broker.ending = Ending::NewDirectory;
        } else if before.epoch != reported_epoch {
            // The broker never used its previous registration, so the kind of shutdown that it reported then still applies. Keep the less
            // clean of the old and the new report.
            broker.ending = broker.ending.max(before.ending);
        }
        if Planted::BrokerEpochReused.is_here() {
            broker.epoch = before.epoch;
        }
    }
    broker
}

fn feasible<T, E>(plans: impl IntoIterator<Item = Result<T, E>>) -> impl Iterator<Item = T> {
    plans.into_iter().flatten()
}

fn settle<T, E: From<NotStored>>(plan: Result<T, E>, outcome: &Outcome) -> Result<T, E> {
    match outcome {
        Ok(_) => plan,
        Err(error) => plan.and(Err(error.clone().into())),
    }
}

fn settle_each<T>(plan: SecurityPlan<T>, outcome: &Outcome) -> Vec<Result<T, SecurityChangeError>> {
    let results = plan.results.into_iter();
    results.map(|result| settle(result, outcome)).collect()
}

fn topic_after<T, E: From<NotStored>>(
    plan: Result<T, E>,
    outcome: &Outcome,
    name: &str,
) -> Result<Arc<Topic>, E> {
    settle(plan, outcome)?;
    Ok(outcome
        .clone()?
        .topic(name)
        .expect("the planned change is in the image")
        .clone())
}

fn with<T: Send + 'static>(result: T, reply: Reply<T>) -> Reply<Followed> {
    Box::new(move |_| reply(result))
}

/// Builds the reply that runs once the shards have applied the change. A topic's result becomes an error if this broker's shards timed out or
/// could not open its partitions, although the change is stored.
fn when_in_effect<E: From<NotFollowed> + Send + 'static>(
    results: Vec<Result<Arc<Topic>, E>>,
    reply: Reply<Vec<Result<Arc<Topic>, E>>>,
) -> Reply<Followed> {
    Box::new(move |followed| {
        let check = |topic: Arc<Topic>| followed.check(topic.id).map(|()| topic).map_err(E::from);
        reply(results.into_iter().map(|it| it.and_then(check)).collect());
    })
}

#[cfg(test)]
mod tests;
