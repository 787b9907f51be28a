//! A broker without its process: what is made from a directory, settings and limits, and can be made again in the same process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use crate::admin::Readiness;
use crate::config::{BrokerConfig, HostPort};
use crate::controller::{Controller, ControllerCommand};
use crate::io::answer::{Answer, answer};
use crate::io::clock::Clock;
use crate::io::descriptors::DescriptorShare;
use crate::io::executor::{self, Core, ExecutorThread};
use crate::io::mesh::{self, ForeignSender, foreign_lane};
use crate::io::net::{self, BoundListener};
use crate::metrics::MetricsRegistry;
use crate::model::ShardId;
use crate::model::limits::METADATA_UPDATES_IN_FLIGHT_MAX;
use crate::shard::cache_budget::CacheBudget;
use crate::shard::command::Message;
use crate::shard::lifecycle::opening;
use crate::shard::log_dir::LogDir;
use crate::shard::memory_share::MemoryShare;
use crate::shard::placement;
use crate::shard::runtime::PartitionsAtStart;
use crate::shard::upkeep::strays::tell_of_strays;

use super::node_stop::{StopRequest, stop_when_asked};
use super::recovery::{self, Progress, RecoveredAll};
use super::shard_executor::{self, ShardSeat};
use super::shard_lanes::ShardLanes;
use super::{StartError, StopError, controller_executor, leftovers};

/// Messages from outside the mesh that wait for a shard: the updates of the metadata, and one each to start, to stop and to end.
const FOREIGN_MESSAGES_MAX: usize = METADATA_UPDATES_IN_FLIGHT_MAX + 3;

/// Commands that wait for the controller. At the limit whoever has another one waits with it.
const CONTROLLER_COMMANDS_MAX: usize = 1024;

/// What a node is made from.
pub struct NodeParts {
    /// What the properties file says.
    pub config: BrokerConfig,
    /// One shard for each.
    pub shard_cores: Vec<Core>,
    pub controller_core: Core,
    pub listeners: Vec<NodeListener>,
    /// What each shard has.
    pub memory: MemoryShare,
    /// The tails of all logs.
    pub tail_cache_bytes: usize,
    pub connections_max: usize,
    pub open_segments_per_shard: usize,
    pub metrics: MetricsRegistry,
    pub readiness: Arc<Readiness>,
}

/// Where a node listens, and what its clients are told.
pub struct NodeListener {
    pub address: SocketAddr,
    /// With port 0 the port that was found.
    pub advertised: HostPort,
}

/// A node that runs. Dropped without a stop, its executors go on until the process ends.
pub struct Node {
    shards: ShardLanes,
    addresses: Vec<SocketAddr>,
    commands: ForeignSender<ControllerCommand>,
    stop: ForeignSender<StopRequest>,
    _executors: Vec<ExecutorThread<()>>,
}

impl Node {
    /// Opens what is in the data directory, which must be this process's alone, and starts the executors. Blocks while partitions are
    /// recovered; `progress` is told how far that is. Clients connect from now on, and are answered from `serve` on.
    pub fn start(parts: NodeParts, progress: &dyn Progress) -> Result<Self, StartError> {
        let shard_count = u16::try_from(parts.shard_cores.len()).expect("cores are bounded");
        let threads = parts.shard_cores.len();
        let data = parts.config.log_dir.clone();
        let controller = Controller::open(&data, &parts.config)?;
        let image = controller.image().clone();
        let config = Arc::new(controller.config().clone());
        let mut strays = leftovers::clear(&data, &image);
        // Before anything can end this start: the next one removes them.
        tell_of_strays(&strays.found);

        let readiness = &parts.readiness;
        let mut recovered =
            recovery::recover_all(&data, &config, &image, threads, readiness, progress)?;
        tell_of_strays(&recovered.displaced);
        strays.found.append(&mut recovered.displaced);
        opening::sync_opened(&data, &recovered.partitions)?;
        let strays = [strays.found, strays.earlier].concat();
        let partitions = by_owner(recovered, shard_count, strays);

        let mut listeners = bind_all(parts.listeners, threads)?;
        let addresses = listeners[0]
            .iter()
            .map(|(listener, _)| listener.local_addr())
            .collect();
        let (commands, commanded) = foreign_lane::<ControllerCommand>(CONTROLLER_COMMANDS_MAX);
        let connection_descriptors = DescriptorShare::new(parts.connections_max);
        let clock = Clock::system();
        let log_dir = LogDir::new(data);
        let cache_budget = CacheBudget::new(parts.tail_cache_bytes, threads);
        let mut lanes = Vec::with_capacity(threads);
        let mut all_ended = Vec::with_capacity(threads);
        let mut executors = Vec::with_capacity(threads + 1);
        let seats = mesh::seats(threads)
            .into_iter()
            .zip(partitions)
            .zip(&parts.shard_cores);
        for (index, ((seat, partitions), core)) in seats.enumerate() {
            let (ended, has_ended) = answer();
            all_ended.push(has_ended);
            let (home, from_outside) = foreign_lane(FOREIGN_MESSAGES_MAX);
            lanes.push(home);
            let seat = ShardSeat {
                shard: ShardId(index as u16),
                shard_count,
                seat,
                from_outside,
                commands: commands.clone(),
                config: config.clone(),
                image: image.clone(),
                partitions,
                listeners: std::mem::take(&mut listeners[index]),
                clock: clock.clone(),
                metrics: parts.metrics.clone(),
                log_dir: log_dir.clone(),
                cache_budget: cache_budget.clone(),
                memory: parts.memory,
                open_files_max: parts.open_segments_per_shard,
                connection_descriptors: connection_descriptors.clone(),
                ended,
            };
            let name = format!("shard-{index}");
            executors.push(executor::spawn(&name, *core, move || {
                shard_executor::run(seat)
            })?);
        }
        let shards = ShardLanes::new(lanes);
        let (stop, stops) = foreign_lane(1);
        let of_controller = shards.clone();
        executors.push(executor::spawn_small(
            "controller",
            parts.controller_core,
            move || async move {
                let stopping = stop_when_asked(stops, of_controller.clone(), all_ended);
                executor::spawn_local(stopping).detach();
                controller_executor::run(controller, commanded, of_controller, parts.metrics).await;
                // The lanes of the shards lead to this one: it ends with the process.
                std::future::pending::<()>().await;
            },
        )?);
        Ok(Self {
            shards,
            addresses,
            commands,
            stop,
            _executors: executors,
        })
    }

    /// Lets the shards serve their clients.
    pub fn serve(&self) {
        for lane in self.shards.iter() {
            lane.send_blocking(Message::Start);
        }
    }

    /// Where clients are served; the ports are known here if 0 was asked for.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The lane to its controller, for commands that no client's request leads to.
    pub fn controller(&self) -> &ForeignSender<ControllerCommand> {
        &self.commands
    }

    pub fn shard_count(&self) -> usize {
        self.shards.count()
    }

    /// Drains, flushes and marks a clean stop. The answer comes when that is done; a second one is dropped without a value.
    pub fn stop(&self) -> Answer<Result<(), StopError>> {
        let (request, stopped) = answer();
        // Refused, it is dropped, and so is its answer.
        let _second = self.stop.try_send(request);
        stopped
    }
}

/// What each shard begins with.
fn by_owner(
    recovered: RecoveredAll,
    shard_count: u16,
    strays: Vec<PathBuf>,
) -> Vec<PartitionsAtStart> {
    let mut partitions: Vec<PartitionsAtStart> =
        (0..shard_count).map(|_| Default::default()).collect();
    for partition in recovered.partitions {
        let owner = placement::owner_of(partition.partition(), shard_count);
        partitions[owner.index()].recovered.push(partition);
    }
    if let Some(first) = recovered.unopened.first() {
        tracing::error!(
            partitions = recovered.unopened.len(),
            reason = %first.why,
            "partitions could not be opened: they answer KAFKA_STORAGE_ERROR and are tried again"
        );
    }
    for partition in recovered.unopened {
        let owner = placement::owner_of(partition.partition, shard_count);
        partitions[owner.index()].unopened.push(partition);
    }
    partitions[0].strays = strays;
    partitions
}

/// For each shard its sockets of all listeners, with what clients of each are told to connect to.
fn bind_all(
    listeners: Vec<NodeListener>,
    shard_count: usize,
) -> Result<Vec<Vec<(BoundListener, HostPort)>>, StartError> {
    let mut by_shard: Vec<Vec<_>> = (0..shard_count).map(|_| Vec::new()).collect();
    for listener in listeners {
        let bound = net::bind(listener.address, shard_count)?;
        for (shard, bound) in by_shard.iter_mut().zip(bound) {
            let mut advertised = listener.advertised.clone();
            if advertised.port == 0 {
                advertised.port = bound.local_addr().port();
            }
            shard.push((bound, advertised));
        }
    }
    Ok(by_shard)
}
