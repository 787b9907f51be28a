//! The `--bootstrap`, `--timeout`, TLS and SASL flags of every command that connects to a cluster.

use std::collections::BTreeMap;
use std::path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;

use corelog_client::bootstrap::{with_default_port, without_login};
use corelog_client::cluster::Cluster;
use corelog_client::connection::ClientOptions;
use corelog_client::error::ClientError;
use corelog_client::security::{
    Security, SecurityArguments, SecurityConfigError, SecurityFailure, unused_warning,
};
use corelog_client::wait::Wait;
use corelog_metadata::health::ConnectionFlags;
use corelog_mirror::Endpoint;

use super::print_notice;
use super::time::parse_timeout;

const BOOTSTRAP_DEFAULT: &str = "127.0.0.1:9092";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Long enough for a running broker, and short enough to report an unreachable broker quickly.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Which cluster, and how long to wait for it.
#[derive(Args, Clone, Debug)]
pub(super) struct ClusterArguments {
    /// Bootstrap servers, comma-separated. The default port is 9092 [default: bootstrap.servers in --command-config, or 127.0.0.1:9092]
    #[arg(
        long,
        short,
        value_name = "HOST[:PORT]",
        env = "CORELOG_BOOTSTRAP",
        hide_env_values = true,
        value_delimiter = ',',
        value_parser = without_login
    )]
    bootstrap: Vec<String>,
    /// How long to wait for the cluster without progress, retries included, such as 500ms or 1m [default: 10s; after they have started,
    /// produce waits 2m and consume 45s, to outlast a broker restart]
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    #[command(flatten)]
    security: SecurityArguments,
    /// Caches the bootstrap servers and security settings. The files that the flags name are read only once, because they may be pipes.
    #[arg(skip)]
    loaded: Arc<OnceLock<(Vec<String>, Security)>>,
    /// How many bootstrap servers `prefer_next_broker` has rotated from the front of the list to its end.
    #[arg(skip)]
    skipped_count: usize,
}

impl ClusterArguments {
    pub(super) fn timeout(&self) -> Duration {
        self.timeout_or(TIMEOUT_DEFAULT)
    }

    /// `--timeout`, or `default` if the flag is not given. For waits whose default is longer than that of a single request.
    pub(super) fn timeout_or(&self, default: Duration) -> Duration {
        self.timeout.unwrap_or(default)
    }

    /// These arguments with `default` as the timeout unless `--timeout` is given. For a request that may take longer than most.
    pub(super) fn with_default_timeout(&self, default: Duration) -> Self {
        Self {
            timeout: Some(self.timeout_or(default)),
            ..self.clone()
        }
    }

    /// These arguments with the timeout capped at `TIMEOUT_DEFAULT`. For a command that polls, so that one request to an unresponsive broker
    /// cannot use up a long `--timeout`.
    pub(super) fn for_polling(&self) -> Self {
        Self {
            timeout: Some(self.timeout().min(TIMEOUT_DEFAULT)),
            ..self.clone()
        }
    }

    /// Makes the next connection try the next bootstrap server first.
    pub(super) fn prefer_next_broker(&mut self) {
        self.skipped_count += 1;
    }

    /// The connection flags (bootstrap servers, TLS and SASL) to put into commands that this command suggests to the user. They include values
    /// from the environment and from defaults, and use absolute paths, so that those commands also work in another shell.
    pub(super) fn flags(&self) -> ConnectionFlags {
        let brokers = self
            .load()
            .map_or_else(|_| self.bootstrap.clone(), |(brokers, _)| brokers);
        let mut security = self.security.clone();
        let files = [
            &mut security.command_config,
            &mut security.tls_ca,
            &mut security.tls_cert,
            &mut security.tls_key,
            &mut security.sasl_password_file,
            &mut security.sasl_token_file,
        ];
        for file in files.into_iter().flatten() {
            if let Ok(absolute) = path::absolute(&*file) {
                *file = absolute;
            }
        }
        let words = security.words();
        words
            .iter()
            .fold(ConnectionFlags::new(&brokers), |flags, word| {
                match word.split_once('=') {
                    Some((flag, value)) => flags.with_value(flag, value),
                    None => flags.with_words(word),
                }
            })
    }

    /// The bootstrap servers, at least one, and how to connect to them.
    fn load(&self) -> Result<(Vec<String>, Security), SecurityConfigError> {
        if let Some(loaded) = self.loaded.get() {
            return Ok(loaded.clone());
        }
        let mut properties = self.security.properties(BTreeMap::new())?;
        let servers = properties.remove("bootstrap.servers");
        let file = self.security.command_config.as_deref();
        if let Some(warning) = file.and_then(|file| unused_warning(file, &properties)) {
            print_notice(&warning);
        }
        let security = Security::from_properties(&properties)?;
        let brokers = if self.bootstrap.is_empty() {
            let servers = servers.as_deref().unwrap_or(BOOTSTRAP_DEFAULT);
            servers.split(',').map(with_default_port).collect()
        } else {
            self.bootstrap
                .iter()
                .map(|address| with_default_port(address))
                .collect()
        };
        Ok(self.loaded.get_or_init(|| (brokers, security)).clone())
    }

    /// The TLS and SASL settings, for connecting to the schema registry, which accepts the same users and certificates as the brokers.
    pub(super) fn security(&self) -> Result<Security, ClientError> {
        let loaded = self.load();
        Ok(loaded
            .map_err(|error| SecurityFailure::from(error).at(""))?
            .1)
    }

    /// The cluster as the target of a mirror.
    pub(super) fn endpoint(&self) -> Result<Endpoint, ClientError> {
        let (addresses, security) = self
            .load()
            .map_err(|error| SecurityFailure::from(error).at(""))?;
        Ok(Endpoint {
            addresses,
            security,
            timeout: self.timeout(),
        })
    }

    pub(super) fn connect(&self) -> Result<Cluster, ClientError> {
        let brief = self.timeout().min(CONNECT_TIMEOUT);
        let options = ClientOptions {
            client_id: "corelog",
            connect_timeout: brief,
            greeting_timeout: brief,
            response_timeout: self.timeout(),
        };
        let (mut brokers, security) = self
            .load()
            .map_err(|error| SecurityFailure::from(error).at(""))?;
        let first = self.skipped_count % brokers.len();
        brokers.rotate_left(first);
        Cluster::connect_secured(
            &brokers,
            options,
            security,
            Wait::new(self.timeout(), print_notice),
        )
    }
}
