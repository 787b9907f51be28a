//! Keeps released names working. New code calls the functions that these forward to.

use crate::cluster::Cluster;
use crate::directories::asking_for_reserve;
use crate::error::ClientError;
use crate::log_dirs::{DiskSpace, LogDirs};
use crate::metadata::Broker;
use crate::outage::Outage;
use corelog_metadata::health::released_names::ClusterState;

impl Outage {
    #[doc(hidden)]
    pub fn bear(
        &mut self,
        cluster: &mut Cluster,
        error: ClientError,
        report: impl FnOnce(&ClientError),
    ) -> Result<(), ClientError> {
        self.prepare_retry(cluster, error, report)
    }
}

impl Cluster {
    /// The cluster as the broker that answers sees it.
    pub fn cluster_state(&mut self) -> Result<ClusterState, ClientError> {
        self.detailed_cluster_state().map(Into::into)
    }

    /// Like `describe_log_dirs`, but the total leaves out the blocks that the file system reserves, if the broker reports them. The used
    /// share then equals that of `df`.
    #[doc(hidden)]
    pub fn unreserved_log_dirs(&mut self, broker: &Broker) -> Result<LogDirs, ClientError> {
        self.log_dirs(broker, &asking_for_reserve().with_topics(None))
    }

    /// Like `unreserved_log_dirs`, without the replicas.
    #[doc(hidden)]
    pub fn unreserved_disk_space(
        &mut self,
        broker: &Broker,
    ) -> Result<Option<DiskSpace>, ClientError> {
        let request = asking_for_reserve().with_topics(Some(Vec::new()));
        Ok(self.log_dirs(broker, &request)?.space)
    }
}
