//! Drives a node's lifecycle from startup to shutdown. This is the main task of the controller's executor.
//!
//! ```text
//! join the cluster -> register as fenced -> (the process recovers the logs) -> remove replicas that may have lost records from ISR and ELR
//!   -> get unfenced -> serve -> transfer leadership -> get fenced -> stop the shards -> mark the shutdown as clean
//! ```

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future;

use corelog_base::config::BrokerConfig;
use corelog_base::metrics::MetricsRegistry;
use corelog_base::model::TopicPartition;
use corelog_base::model::limits::DRAIN_MS;
use corelog_controller::{
    ClusterView, ControllerCommand, ControllerError, LifecycleState, ScramChange,
};
use corelog_io::answer::{Answer, AnswerSender, answer};
use corelog_io::blocking;
use corelog_io::executor;
use corelog_io::mesh::{ForeignReceiver, ForeignSender};
use corelog_io::planted::Planted;
use corelog_metadata::{
    Acl, Loss, MetadataImage, Partition, PartitionRequest, Registration, SecurityRecord,
};
use corelog_partition::recovery::standing;
use corelog_partition::recovery::step::request_at_start;
use corelog_peer::ShardStream;
use corelog_shard::call::ReplyTo;
use corelog_shard::command::{Command, Message};
use corelog_shard::lifecycle::unbounded_losses;
use corelog_shard::log_dirs::LogDirs;

use super::StopError;
use super::controller_executor::ControllerExecutor;
use super::initial_users;
use super::metadata_publisher::MetadataPublisher;
use super::shard_queues::ShardQueues;

/// How long a stopping broker waits to be fenced, and then (`RELEASE_AWAITED`) for the partition leaders to drop it from their ISR and
/// eligible replicas (ELR). A leader with too few other replicas never does that.
const FENCING_AWAITED: Duration = Duration::from_secs(2);
const RELEASE_AWAITED: Duration = Duration::from_millis(500);

/// How much longer a stopping broker waits to be dropped from the eligible leader replicas (ELR) of partitions that meet `min.insync.replicas`
/// without it. The wait matters if the broker's exit costs the controller quorum its majority: the ELR can then no longer change, and a
/// partition that still lists the broker there could commit no more records.
const CERTAIN_RELEASE_AWAITED: Duration = Duration::from_secs(3);

/// How long a broker that was just unfenced delays accepting clients while its shards create the directories of new topics. The wait is
/// short, because the broker already leads other partitions.
const NEW_TOPICS_AWAITED: Duration = Duration::from_millis(200);

/// How long a starting broker stays fenced until the metadata lists its offline replicas, so that they are not elected or shown as healthy.
const REPORT_AWAITED: Duration = Duration::from_secs(2);

/// How long a starting node waits for the cluster to store its initial SCRAM users. After that, it lets them log in based on
/// `sasl.scram.initial.users.file`, and keeps trying to store them in the background.
const INITIAL_USERS_AWAITED: Duration = Duration::from_secs(2);

pub struct NodeLifecycle {
    pub config: BrokerConfig,
    /// `None` if the node is not a broker.
    pub registration: Option<Registration>,
    pub boot_id: u128,
    /// Receives the first image that includes the node's registration.
    pub joined: AnswerSender<Result<Arc<MetadataImage>, ControllerError>>,
    pub service: Answer<Service>,
}

/// The state that the starting thread passes to this task once the logs are open.
pub struct Service {
    pub shards: Option<StartedShards>,
    pub initial_users: Vec<ScramChange>,
    pub serving: AnswerSender<Result<(), ControllerError>>,
    pub stop: ForeignReceiver<()>,
    pub ended: AnswerSender<Result<(), StopError>>,
}

pub struct StartedShards {
    /// The metadata image that the shards started with.
    pub image: Arc<MetadataImage>,
    /// Replicas that may have lost records. They must not be elected on the basis of what they held before this start.
    pub doubtful: Vec<(TopicPartition, Loss)>,
    pub log_dirs: LogDirs,
    pub queues: ShardQueues,
    pub streams: Vec<ForeignSender<ShardStream>>,
    pub ended: Vec<Answer<()>>,
    pub metrics: MetricsRegistry,
}

impl NodeLifecycle {
    /// Runs the whole lifecycle. Completes when the node has stopped or its startup has failed.
    pub async fn run(self, controller: &ControllerExecutor) {
        self.joined.send(
            controller
                .unless_failed(join(
                    controller,
                    &self.config,
                    self.registration,
                    self.boot_id,
                ))
                .await,
        );
        let Ok(Service {
            shards,
            initial_users,
            serving,
            mut stop,
            ended,
        }) = self.service.await
        else {
            return;
        };
        let create_users = || initial_users::create(controller, &initial_users);
        if !initial_users.is_empty() {
            let _late = executor::timeout(INITIAL_USERS_AWAITED, create_users()).await;
        }
        if Planted::ServedBeforeAcls.is_here() && self.config.authorizer.is_enabled {
            for queue in shards.iter().flat_map(|shards| shards.queues.iter()) {
                queue.send(Message::Start).await;
            }
            // Only in simulation tests that inject a bug on purpose: sleep as long as a slow disk could delay the next metadata update.
            executor::sleep(Duration::from_secs(1)).await;
        }
        if let Some(shards) = &shards
            && let Err(failure) = controller
                .unless_failed(serve(controller, shards, self.boot_id))
                .await
        {
            return serving.send(Err(failure));
        }
        controller.update(|it, _| it.note_started());
        serving.send(Ok(()));
        let meanwhile = async {
            create_users().await;
            future::pending().await
        };
        let mut result = controller
            .unless_failed(future::or(stop.recv(), meanwhile))
            .await
            .map(drop)
            .map_err(StopError::Controller);
        if let Some(shards) = shards {
            if result.is_ok() {
                result = controller
                    .unless_failed(leave(controller, &shards.queues, &self.config))
                    .await
                    .map_err(StopError::Controller);
            }
            result = result.and(stop_shards(shards.queues, shards.ended).await);
            if result.is_ok() && shards.log_dirs.mark_stopped().await.is_ok() {
                // Ignore a failure to record the clean shutdown. That is safe: the next registration just will not report it as clean.
                let _unmarked = controller
                    .unless_failed(mark(controller, LifecycleState::Stopped))
                    .await;
            }
        }
        ended.send(result);
    }
}

async fn join(
    controller: &ControllerExecutor,
    config: &BrokerConfig,
    mut unregistered: Option<Registration>,
    boot_id: u128,
) -> Arc<MetadataImage> {
    controller.until(|it, now| it.has_joined(now)).await;
    while let Some(broker) = unregistered.clone().map(Box::new) {
        let (sender, registered) = answer();
        controller.update(|it, now| {
            it.submit(
                ControllerCommand::Register {
                    broker,
                    authorizer: config.authorizer_declaration(),
                    asks_for_login: config.asks_for_login(),
                    reply: Box::new(|it| sender.send(it)),
                },
                now,
            )
        });
        match registered.await {
            Ok(Ok(epoch)) => {
                controller.update(|it, _| it.set_epoch(epoch));
                let image = controller.find(|it, now| it.view(now)).await.image;
                let has_replicated_partitions = image
                    .topics()
                    .flat_map(|it| &it.partitions)
                    .any(Partition::is_replicated);
                mark(
                    controller,
                    if has_replicated_partitions {
                        LifecycleState::Recovering
                    } else {
                        LifecycleState::Running { boot_id }
                    },
                )
                .await;
                unregistered = None;
            }
            Ok(Err(_)) | Err(_) => controller.until(|it, now| it.has_joined(now)).await,
        }
    }
    // This metadata image includes the node's registration, and therefore every ACL change that was acknowledged before this startup.
    let image = controller.find(|it, now| it.view(now)).await.image;
    if Planted::ServedBeforeAcls.is_here() {
        let removals = image
            .acls()
            .iter()
            .map(|acl| SecurityRecord::AclRemoved(Acl::clone(acl)).into());
        return Arc::new(
            image
                .apply(&removals.collect::<Vec<_>>())
                .expect("a removal always applies"),
        );
    }
    image
}

/// Gets the broker unfenced. Completes when the shards lead their partitions and have been sent the command to accept clients.
async fn serve(controller: &ControllerExecutor, shards: &StartedShards, boot_id: u128) {
    let withdrawn = withdraw(controller, &shards.doubtful).await;
    let log_dirs = shards.log_dirs.clone();
    blocking::run(move || unbounded_losses::remove_reported_marks(&log_dirs)).await;
    shards.log_dirs.clear_stale_marks();
    // The controller now knows which replicas may lack synced records, so their stale marks were cleared. Save the table of replica locations
    // that holds those marks. If this fails, a shard saves it later. A restart before then would only report the same replicas once more.
    let _repeated_later = shards.log_dirs.save().await;
    mark(controller, LifecycleState::Running { boot_id }).await;
    let publisher = MetadataPublisher::start(
        shards.image.clone(),
        shards.queues.clone(),
        shards.metrics.clone(),
    );
    // Let the shards create the directories for lost replicas and for topics created during recovery now, while the broker is still fenced and
    // no client or leader election waits for it.
    publish(&publisher, &withdrawn).await;
    let reported = controller.until(|state, now| {
        (state.view(now)).is_some_and(|view| lists_offline_replicas(&view, &shards.log_dirs))
    });
    let _late = executor::timeout(REPORT_AWAITED, reported).await;
    controller.update(|it, now| it.offer_to_serve(now));
    let unfenced = controller
        .find(|it, now| {
            it.view(now)
                .filter(|view| view.image.nodes().serves(view.node))
        })
        .await;
    controller.attach_shards(publisher.clone(), shards.streams.clone());
    let _late = executor::timeout(NEW_TOPICS_AWAITED, publish(&publisher, &unfenced.image)).await;
    if unfenced.image.nodes().members().count() > 1 {
        // Fetch a block of producer ids now, so that the broker can accept new producers even while no controller is active.
        let (sender, allocated) = answer();
        controller.update(|it, now| {
            it.submit(
                ControllerCommand::AllocateProducerId {
                    reply: Box::new(|it| sender.send(it)),
                },
                now,
            )
        });
        drop(allocated.await);
    }
    for queue in shards.queues.iter() {
        queue.send(Message::Start).await;
    }
}

/// Whether the metadata lists all offline replicas of this broker.
fn lists_offline_replicas(view: &ClusterView, log_dirs: &LogDirs) -> bool {
    let nodes = view.image.nodes();
    let is_unlisted = |id: TopicPartition| {
        let state = view.image.partition(id);
        state.is_some_and(|state| state.replicas.contains(&view.node))
            && !nodes.is_replica_offline(view.node, id)
    };
    !log_dirs.offline_replicas().into_iter().any(is_unlisted)
}

/// Sends the metadata `image` to the shards. Completes when they have all applied it, or when the wait for a slow shard times out.
async fn publish(publisher: &Rc<MetadataPublisher>, image: &Arc<MetadataImage>) {
    let (sender, followed) = answer();
    publisher.offer(image);
    publisher.reply_when_followed(Box::new(|it| sender.send(it)));
    publisher.send_next();
    drop(followed.await);
}

/// Asks the controller to remove this broker's replicas that may have lost records from the ISR and the eligible leader replicas (ELR).
/// Returns a metadata image in which no partition relies on those records.
async fn withdraw(
    controller: &ControllerExecutor,
    doubtful: &[(TopicPartition, Loss)],
) -> Arc<MetadataImage> {
    loop {
        let ClusterView {
            node: from, image, ..
        } = controller.find(|it, now| it.view(now)).await;
        let withdrawal = |&(partition, loss)| {
            let state = image.partition(partition)?;
            Some(PartitionRequest {
                partition,
                from,
                broker_epoch: image.nodes().broker(from)?.epoch,
                leader_epoch: state.leader_epoch,
                change: request_at_start(from, loss, state)?,
            })
        };
        let requests: Vec<_> = doubtful.iter().filter_map(withdrawal).collect();
        if requests.is_empty() {
            return image;
        }
        let (sender, replied) = answer();
        controller.update(|it, now| {
            it.submit(
                ControllerCommand::AlterPartitions {
                    requests,
                    reply: Box::new(|()| sender.send(())),
                },
                now,
            )
        });
        let _either = replied.await;
    }
}

/// Performs a controlled shutdown: transfers leadership, gets fenced, and waits until no partition depends on this broker. The broker keeps
/// replicating meanwhile. Returns early if this is the only broker, or if so many voters have exited that no controller can be elected.
async fn leave(controller: &ControllerExecutor, shards: &ShardQueues, config: &BrokerConfig) {
    let until = async |holds: fn(&ClusterView) -> bool| {
        controller
            .until(|it, now| it.view(now).is_none_or(|view| holds(&view)))
            .await;
    };
    let steps = async {
        let mut transfers = Vec::new();
        for shard in shards.iter() {
            let (reply, answer) = ReplyTo::outside();
            shard
                .send(Message::Command(Command::TransferLeadership(reply)))
                .await;
            transfers.push(answer);
        }
        for answer in transfers {
            let _either = answer.await;
        }
        controller.update(|it, now| it.cease_to_serve(now));
        let _late = executor::timeout(
            FENCING_AWAITED,
            until(|view| !view.image.nodes().serves(view.node)),
        )
        .await;
        let is_released = |view: &ClusterView| {
            view.image
                .topics()
                .flat_map(|it| &it.partitions)
                .all(|state| standing::is_released(state, view.node))
        };
        let _late = executor::timeout(RELEASE_AWAITED, until(is_released)).await;
        let released = controller.until(|state, now| {
            state
                .view(now)
                .is_none_or(|view| !awaits_certain_release(&view, config))
        });
        let _late = executor::timeout(CERTAIN_RELEASE_AWAITED, released).await;
    };
    future::or(
        until(|view| view.is_deserted || view.image.nodes().brokers().count() == 1),
        steps,
    )
    .await;
}

/// Whether this node is still in the eligible leader replicas (ELR) of a partition whose ISR already has `min.insync.replicas` members.
fn awaits_certain_release(view: &ClusterView, own: &BrokerConfig) -> bool {
    let Ok(config) = view.image.config_of(own) else {
        return false;
    };
    view.image.topics().any(|topic| {
        let Ok(config) = config.topic_config(&topic.overrides) else {
            return false;
        };
        topic.partitions.iter().any(|state| {
            let min_in_sync_count = config.min_in_sync_count(state.replication_factor());
            standing::awaits_release(state, view.node, min_in_sync_count)
        })
    })
}

/// Records the node's lifecycle state (recovering, running or stopped) in its metadata log. Completes when that is synced, or the sync has failed.
async fn mark(controller: &ControllerExecutor, lifecycle: LifecycleState) {
    controller.update(|it, _| it.set_lifecycle_state(lifecycle));
    controller
        .until(|it, _| it.is_lifecycle_state_settled())
        .await;
}

/// Stops the shards, which first stop serving clients and then flush their logs. Completes when the logs are synced.
async fn stop_shards(shards: ShardQueues, ended: Vec<Answer<()>>) -> Result<(), StopError> {
    let mut stopped = Vec::with_capacity(shards.count());
    for shard in shards.iter() {
        let (reply, answer) = ReplyTo::outside();
        shard.send(Message::Command(Command::Stop(reply))).await;
        stopped.push(answer);
    }
    let mut failures = Vec::new();
    for answer in stopped {
        match answer.await {
            Ok(stopped) => failures.extend(stopped.err()),
            Err(_) => failures.push("a shard exited without a result".to_owned()),
        }
    }
    for shard in shards.iter() {
        shard.send(Message::End).await;
    }
    for shard in ended {
        // Wait for the shard to close its connections, which takes at most `DRAIN_MS`. The timeout allows twice that.
        let _late = executor::timeout(Duration::from_millis(2 * DRAIN_MS), shard).await;
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(StopError::Unwritten(failures.join("; "))),
    }
}
