//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::outage::Outage;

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
