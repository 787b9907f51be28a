//! Divides the threads that the system allows this process.
//!
//! Two kinds of pool grow with the load: each shard's threads for disk I/O, and the blocking
//! threads of the remote store's client. They get what all other threads leave, so they can starve
//! neither those threads nor each other.

use corelog_base::config::{AdminSecurityConfig, BrokerConfig, IoBackend};
use corelog_base::model::limits::BLOCKING_THREADS_PER_EXECUTOR;
use corelog_io::executor::thread_limit::{self, DiskThreads, Probed};
use corelog_io::executor::{SMALL_BLOCKING_THREADS, backend};
use corelog_io::page_toucher;
use corelog_io::tls::handshake_threads;
use corelog_server::connection_rules::SHARDS_PER_LOGIN_WORKER;
use corelog_tiering::StoreResources;

use super::recovery;

pub const RAISE_LIMIT: &str = "raise the limit on processes (ulimit -u; docker run --pids-limit; \
    for a pod: the kubelet's podPidsLimit; for a systemd service: TasksMax), or lower the cores \
    config";

/// The main thread, the log writer, the signal handler, the watchdog, the memory watch, the admin
/// listener and the console's worker.
const PROCESS_THREADS: usize = 7;

/// For the console's requests to brokers, the lag lookups of `/metrics`, and commands in the
/// broker's container. Beyond these, the console shows older results and metrics lack some lag.
const ON_DEMAND_THREADS: usize = 10;

/// The listener, two workers and the follower of `_schemas`. Two more connect its clients, and the
/// parser processes of the registry and the console have two each.
const REGISTRY_THREADS: usize = 4 + 2 + 2 * 2;

/// The schema backup, and the thread that connects its client.
const BACKUP_THREADS: usize = 2;

/// A listener with SASL may reload token keys, which takes a second thread for the host name.
const KEY_THREADS: usize = 2;

/// The pools' threads beyond this number are not probed, because each lengthens the start.
const PROBED_SPARE_MAX: usize = 1024;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("only {allowed_count} threads can run, and this node needs up to {needed_count}")]
pub struct TooFewThreads {
    allowed_count: usize,
    needed_count: usize,
}

/// The threads of a node with a given config.
#[derive(Clone, Copy, Debug)]
pub struct ThreadDemand {
    /// With one thread in each pool.
    pub needed_count: usize,
    shard_count: usize,
    disk: DiskThreads,
    store: Option<StoreResources>,
}

/// The pools' sizes under a limit that does not allow their full sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadShares {
    pub allowed_count: usize,
    pub disk: DiskThreads,
    /// For each of the store's threads.
    pub store_blocking_count: usize,
}

impl ThreadDemand {
    /// Call this only after the I/O backend has been selected.
    pub fn of(config: &BrokerConfig, shard_count: usize) -> Self {
        let shard_count = shard_count * usize::from(config.cluster.roles.is_broker());
        let (backend, disk_count) = (backend::current(), config.log_dirs().len().max(1));
        let store = (config.remote_store().filter(|_| shard_count > 0))
            .map(|_| StoreResources::of_broker(shard_count, 0));
        // The executor, one thread for disk I/O, and with io_uring the helper of glommio.
        let of_executor = 2 + usize::from(backend == IoBackend::IoUring);
        let of_shards = shard_count * (of_executor + BLOCKING_THREADS_PER_EXECUTOR);
        // The recovery threads exit before the shards start.
        let of_recovery = recovery::threads_needed(shard_count, disk_count);
        let of_ack_buffers = shard_count * disk_count;
        let has_registry = matches!(config.schema_registry(), Ok(Some(_)));
        let needed_count = PROCESS_THREADS
            + ON_DEMAND_THREADS
            + page_toucher::thread_count()
            + (of_executor + SMALL_BLOCKING_THREADS)
            + of_shards.max(of_recovery)
            + of_ack_buffers
            + security_thread_count(config, shard_count)
            + usize::from(has_registry) * REGISTRY_THREADS
            + store.map_or(0, |store| 2 * store.thread_count + BACKUP_THREADS);
        Self {
            needed_count,
            shard_count,
            disk: DiskThreads::unlimited(backend, disk_count),
            store,
        }
    }

    /// The threads with all pools at their full sizes.
    pub fn wanted_count(&self) -> usize {
        let of_store = |store: StoreResources| store.thread_count * (store.blocking_count_max - 1);
        self.needed_count
            + self.shard_count * (self.disk.thread_count - 1)
            + self.store.map_or(0, of_store)
    }

    /// Tries how many threads this process may have. Returns `None` if no limit is in reach.
    pub fn probe(&self) -> Result<Option<ThreadShares>, TooFewThreads> {
        let probed_count = self
            .wanted_count()
            .min(self.needed_count + PROBED_SPARE_MAX);
        match thread_limit::probe(probed_count) {
            Probed::AllStarted => Ok(None),
            Probed::RefusedAt(allowed_count) => self.within(allowed_count),
        }
    }

    /// Each pool gets the same fraction of its full size.
    fn within(&self, allowed_count: usize) -> Result<Option<ThreadShares>, TooFewThreads> {
        let needed_count = self.needed_count;
        let spare_count = allowed_count
            .checked_sub(needed_count)
            .ok_or(TooFewThreads {
                allowed_count,
                needed_count,
            })?;
        let wanted_spare_count = self.wanted_count() - needed_count;
        let share = |full_count: usize| 1 + (full_count - 1) * spare_count / wanted_spare_count;
        Ok((spare_count < wanted_spare_count).then(|| ThreadShares {
            allowed_count,
            disk: DiskThreads {
                thread_count: share(self.disk.thread_count),
                ..self.disk
            },
            store_blocking_count: self
                .store
                .map_or(1, |store| share(store.blocking_count_max)),
        }))
    }

    /// What the limit costs, for the log and for preflight.
    pub fn describe(&self, shares: &ThreadShares) -> String {
        format!(
            "only {} threads can run, of up to {} that this node can use: each shard gets {} for \
             disk I/O instead of {}, so a slow or hung disk delays more requests",
            shares.allowed_count,
            self.wanted_count(),
            shares.disk.thread_count,
            self.disk.thread_count,
        )
    }
}

/// The threads for TLS handshakes, logins, and the reloading of certificates and token keys.
fn security_thread_count(config: &BrokerConfig, shard_count: usize) -> usize {
    let registry = config.schema_registry().ok().flatten();
    let http: Vec<AdminSecurityConfig> = (config.admin_security().into_iter())
        .chain(registry.map(|registry| registry.security))
        .collect();
    let protocols = || config.listeners.iter().map(|listener| listener.protocol);
    let uses_tls = protocols().any(|protocol| protocol.uses_tls())
        || config.peer_tls.is_some()
        || http.iter().any(|listener| listener.tls.is_some());
    let sasl_count = protocols().filter(|protocol| protocol.uses_sasl()).count();
    let http_login_count = http.iter().filter(|listener| listener.uses_sasl).count();
    usize::from(uses_tls) * (1 + handshake_threads::thread_count())
        + usize::from(sasl_count > 0) * shard_count.div_ceil(SHARDS_PER_LOGIN_WORKER)
        + sasl_count * KEY_THREADS
        + http_login_count * (1 + KEY_THREADS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pools_fit_into_every_limit_that_is_accepted() {
        for (shard_count, disk_count) in [(1, 1), (2, 12), (64, 3)] {
            let store = StoreResources::of_broker(shard_count, 0);
            let demand = ThreadDemand {
                needed_count: 50,
                shard_count,
                disk: DiskThreads::unlimited(IoBackend::Epoll, disk_count),
                store: Some(store),
            };
            assert!(demand.within(49).is_err());
            for allowed_count in 50..demand.wanted_count() {
                let shares = demand.within(allowed_count).unwrap().unwrap();
                let used_count = 50
                    + shard_count * (shares.disk.thread_count - 1)
                    + store.thread_count * (shares.store_blocking_count - 1);
                assert!(used_count <= allowed_count, "{shares:?}");
                assert!(allowed_count - used_count < shard_count + store.thread_count);
            }
            assert_eq!(demand.within(demand.wanted_count()), Ok(None));
        }
    }
}
