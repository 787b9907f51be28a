//! The `--bootstrap` and `--timeout` flags that all cluster commands share.

use std::time::Duration;

use clap::Args;

use crate::client::bootstrap::with_default_port;
use crate::client::cluster::Cluster;
use crate::client::connection::ClientOptions;
use crate::client::error::ClientError;
use crate::client::wait::Wait;

use super::tell;
use super::time::parse_timeout;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Enough for a broker that is alive, and soon told of one that is not.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Which cluster, and how long to wait for it.
#[derive(Args, Clone, Debug)]
pub(super) struct ClusterArguments {
    /// Bootstrap servers, comma-separated. The default port is 9092.
    #[arg(
        long,
        short,
        value_name = "HOST[:PORT]",
        env = "CORELOG_BOOTSTRAP",
        value_delimiter = ',',
        default_value = "127.0.0.1:9092"
    )]
    pub(super) bootstrap: Vec<String>,
    /// How long to wait for the cluster without progress, retries included, such as 500ms or 1m [default: 10s; after they have started,
    /// produce waits 2m and consume 45s, to outlast a broker restart]
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    timeout: Option<Duration>,
}

impl ClusterArguments {
    pub(super) fn timeout(&self) -> Duration {
        self.timeout_or(TIMEOUT_DEFAULT)
    }

    /// For waits that have a longer default than a single request.
    pub(super) fn timeout_or(&self, default: Duration) -> Duration {
        self.timeout.unwrap_or(default)
    }

    /// For a command that polls: a silent broker must not use up a long `--timeout` in one request.
    pub(super) fn for_polling(&self) -> Self {
        Self {
            bootstrap: self.bootstrap.clone(),
            timeout: Some(self.timeout().min(TIMEOUT_DEFAULT)),
        }
    }

    pub(super) fn connect(&self) -> Result<Cluster, ClientError> {
        let brief = self.timeout().min(CONNECT_TIMEOUT);
        let options = ClientOptions {
            client_id: "corelog",
            connect_timeout: brief,
            greeting_timeout: brief,
            response_timeout: self.timeout(),
        };
        let brokers: Vec<String> = self
            .bootstrap
            .iter()
            .map(|address| with_default_port(address))
            .collect();
        Cluster::connect_supervised(&brokers, options, Wait::new(self.timeout(), tell))
    }
}
