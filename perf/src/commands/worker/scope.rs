//! What a run may ask of a worker. A run does not log in, so it must not be able to borrow the
//! worker's credentials: neither for another server, nor for an application's topics and groups.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use clap::Args;
use corelog_client::security::{Security, SecurityArguments, SecurityConfigError, unused_warning};

use crate::input::bootstrap;
use crate::kafka::client::named_cluster;
use crate::load::thread_group::LoadOrder;

/// The default start of the names of the topics of `reproduce`.
pub const REPRODUCE_PREFIX: &str = "reproduce-";

/// The names of the temporary topics of all commands start with one of these.
const OWN_PREFIXES: [&str; 2] = ["corelog-perf-", REPRODUCE_PREFIX];

#[derive(Args)]
pub struct WorkerArgs {
    /// Address to listen on, such as 0.0.0.0:9096. Use it only on a trusted network, because any client that connects can start a load.
    /// A run sends no credentials, so give each worker its own TLS and SASL flags
    #[arg(long)]
    pub listen: SocketAddr,
    /// Connect only to these servers and the brokers of their cluster. A worker with credentials needs them [default with
    /// credentials: from --command-config, or $CORELOG_BOOTSTRAP]
    #[arg(long, short, value_parser = bootstrap::parse)]
    bootstrap: Option<String>,
    /// With credentials, also allow the topics whose names start with this, for a run with --topic; may be repeated [default: only
    /// temporary topics]
    #[arg(long, value_name = "PREFIX")]
    topic: Vec<String>,
    #[command(flatten)]
    security: SecurityArguments,
}

#[derive(Debug, thiserror::Error)]
pub enum ScopeError {
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error(
        "a worker with credentials uses them only for the cluster that you name; pass --bootstrap HOST:PORT"
    )]
    NoCluster,
}

/// The default allows everything.
#[derive(Debug, Default)]
pub struct Scope {
    /// The allowed starts of the names of topics and groups. `None` without credentials.
    prefixes: Option<Vec<String>>,
}

impl Scope {
    /// Loads the worker's credentials, and confines this process to the cluster that its flags name.
    pub fn of(arguments: &WorkerArgs) -> Result<(Security, Self), ScopeError> {
        let mut properties = arguments.security.properties(BTreeMap::new())?;
        let of_file = properties.remove("bootstrap.servers");
        let file = arguments.security.command_config.as_deref();
        if let Some(warning) = file.and_then(|file| unused_warning(file, &properties)) {
            eprintln!("{warning}");
        }
        let security = Security::from_properties(&properties)?;
        let (mut named, mut scope) = (arguments.bootstrap.clone(), Self::default());
        if security.has_credentials() {
            let servers = named.or(of_file).or_else(bootstrap::of_environment);
            named = Some(servers.ok_or(ScopeError::NoCluster)?);
            scope.prefixes =
                Some([&OWN_PREFIXES.map(str::to_owned), &arguments.topic[..]].concat());
        }
        if let Some(servers) = named {
            named_cluster::confine_to(&bootstrap::with_ports(&servers));
        }
        Ok((security, scope))
    }

    /// Returns the reason if the worker refuses `order`. Every connection is checked again when it
    /// opens, so the check of the leaders only makes the refusal early and clear.
    pub(super) fn admit(&self, order: &mut LoadOrder) -> Result<(), String> {
        if let Some(prefixes) = &self.prefixes {
            let is_foreign =
                |name: &&String| !prefixes.iter().any(|prefix| name.starts_with(prefix));
            if let Some(name) = names(order).find(is_foreign) {
                return Err(format!(
                    "it uses its credentials only for temporary topics; to allow {name:?}, start it with --topic {name:?}"
                ));
            }
        }
        for leader in order.topics.iter().flat_map(|topic| &topic.leaders) {
            named_cluster::admit(&leader.0).map_err(|error| error.to_string())?;
        }
        // The run may know the same cluster under another name, such as a load balancer's.
        for member in &mut order.members {
            if named_cluster::admit(&member.bootstrap.0).is_err()
                && let Some(leader) = member.topic.leaders.first()
            {
                member.bootstrap = leader.clone();
            }
        }
        Ok(())
    }
}

/// The topics and groups of `order`. A run's groups start with the name of their topic, and its
/// transactional ids with `corelog-perf-`.
fn names(order: &LoadOrder) -> impl Iterator<Item = &String> {
    let readers = order.consumers.iter().chain(&order.scan.readers);
    let members = order.members.iter();
    (order.topics.iter().map(|topic| &topic.name))
        .chain(readers.map(|reader| &reader.topic))
        .chain(order.replays.iter().map(|replay| &replay.topic))
        .chain(members.flat_map(|member| [&member.topic.name, &member.group]))
}
