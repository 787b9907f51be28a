//! The state that all shards share to admit new connections: the limits, and the login state of each SASL listener.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::accept::NewConnection;
use crate::connection_rates::ConnectionRates;
use crate::large_requests::LargeRequests;
use crate::per_ip::{ConnectionsPerIp, UnresolvedOverride};
use crate::shard_choice::ShardChoice;
use corelog_api::sasl_session::ListenerLogin;
use corelog_base::config::{BrokerConfig, ConfigError};
use corelog_controller::ScramChange;
use corelog_io::descriptors::DescriptorShare;
use corelog_io::worker_pool::WorkerPool;
use corelog_sasl::{Authenticator, SetupError};

/// Password and token checks get one worker thread per this many shards, and at least one thread.
pub const SHARDS_PER_LOGIN_WORKER: usize = 4;

#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    #[error(transparent)]
    Override(#[from] UnresolvedOverride),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Sasl(#[from] SetupError),
    #[error("cannot start the threads that check logins: {0}")]
    Workers(#[from] io::Error),
}

/// The limits and login state that apply to new connections. Clones share all connection counts and rates.
#[derive(Clone)]
pub struct ConnectionRules {
    pub(super) per_ip: ConnectionsPerIp,
    pub(super) rates: ConnectionRates,
    /// The rules of each listener, in the order of `BrokerConfig::listeners`.
    pub(super) listeners: Vec<ListenerRules>,
    pub(super) shard_count: usize,
    /// The memory for requests that are larger than one shard's.
    pub(super) large_requests: LargeRequests,
    /// What limited the broker's connections at its start.
    pub(super) limit_name: &'static str,
    pub(super) shard_choice: ShardChoice<NewConnection>,
}

#[derive(Clone)]
pub(super) struct ListenerRules {
    /// Counts the listener's open connections.
    pub connections: DescriptorShare,
    pub login: Option<Arc<ListenerLogin>>,
}

impl ConnectionRules {
    /// Builds the rules from the config. Does blocking I/O to resolve host names, and to read JAAS files and the keys of token issuers.
    pub fn new(config: &BrokerConfig, shard_count: usize) -> Result<Self, RulesError> {
        let uses_sasl = config.listeners.iter().any(|own| own.protocol.uses_sasl());
        let worker_count = shard_count.div_ceil(SHARDS_PER_LOGIN_WORKER);
        let workers = uses_sasl.then(|| WorkerPool::start("login", worker_count));
        let workers = workers.transpose()?;
        let mut listeners = Vec::new();
        for listener in &config.listeners {
            let login = match workers.clone().filter(|_| listener.protocol.uses_sasl()) {
                Some(workers) => Some(Arc::new(ListenerLogin {
                    authenticator: Authenticator::for_listener(config, &listener.name)?,
                    settings: config.sasl_settings(&listener.name)?,
                    workers,
                    initial_users: OnceLock::new(),
                })),
                None => None,
            };
            let connections = DescriptorShare::new(usize::MAX);
            listeners.push(ListenerRules { connections, login });
        }
        Ok(Self {
            per_ip: ConnectionsPerIp::new(&config.connections_per_ip_overrides)?,
            rates: ConnectionRates::default(),
            listeners,
            shard_count,
            large_requests: LargeRequests::default(),
            limit_name: "max.connections",
            shard_choice: ShardChoice::new(shard_count, config.listeners.len()),
        })
    }

    pub fn limited_by(self, limit_name: &'static str) -> Self {
        Self { limit_name, ..self }
    }

    /// Lets the users of `sasl.scram.initial.users.file` log in until the cluster has stored its first SCRAM users. Later calls do nothing.
    pub fn admit_initial_users(&self, users: &[ScramChange]) {
        for login in self.logins() {
            login.initial_users.get_or_init(|| users.to_vec());
        }
    }

    pub fn offers_scram(&self) -> bool {
        let mut mechanisms = self
            .logins()
            .flat_map(|login| login.authenticator.mechanisms());
        mechanisms.any(|mechanism| mechanism.scram().is_some())
    }

    fn logins(&self) -> impl Iterator<Item = &ListenerLogin> {
        self.listeners.iter().filter_map(|own| own.login.as_deref())
    }
}
