//! Periodically checks that the remote store belongs to this cluster, and logs and exports the result. Runs on a broker's first shard.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Gauge;
use corelog_controller::{ControllerCommand, METADATA_DIRECTORY};
use corelog_io::clock::Monotonic;
use corelog_io::{blocking, executor, fs};
use corelog_metadata::MetadataImage;
use corelog_metadata::health::{StoreFault, StoreFaultKind};
use corelog_metadata::store_identity::StoreIdentity;
use corelog_tiering::identity::{Broker, IdentityCheck};

/// The interval of the check is a quarter of `remote.log.sweep.interval.ms`, within these limits.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Until the identity check succeeds or reports a lasting fault, it is repeated this many times in each interval.
const ATTEMPTS_PER_INTERVAL: u32 = 10;

/// A fault that lasts is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub async fn run(access: Rc<StoreAccess>) {
    let context = &access.context;
    if context.config().is_store_read_only() {
        return tracing::warn!(
            "remote.storage.read.only is set, so this broker uploads, evicts and deletes nothing"
        );
    }
    let interval = (access.config().sweep_interval / 4).clamp(INTERVAL_MIN, INTERVAL_MAX);
    // The creation stamp (inode and creation time) reveals a copied data directory. Take it from `__metadata`, because the log directory
    // itself may be a mount point.
    let path = context.log_dirs().home().join(METADATA_DIRECTORY);
    let stamp =
        blocking::run(move || fs::metadata(path).map_or(0, |found| found.creation_stamp())).await;
    let mut check = IdentityCheck::new(access.store.clone(), context.me(), stamp, interval);
    let mut logged: Option<(StoreFault, Monotonic)> = None;
    while !context.is_stopping() {
        check.run_if_due(&*access).await;
        let now = access.now();
        let fault = access.store.standing().fault(now);
        let kind = fault.as_ref().map(|fault| fault.kind);
        let metrics = context.metrics();
        metrics.set_gauge(
            Gauge::RemoteStoreUnusable,
            (kind == Some(StoreFaultKind::Unusable)).into(),
        );
        metrics.set_gauge(
            Gauge::RemoteStoreConflict,
            (kind == Some(StoreFaultKind::Conflict)).into(),
        );
        match (fault, &logged) {
            (None, None) => {}
            (None, Some(_)) => {
                tracing::info!("the fault of the remote store has ended");
                logged = None;
            }
            (Some(fault), Some((before, at)))
                if (fault.kind, fault.takeover_token.is_some())
                    == (before.kind, before.takeover_token.is_some())
                    && now.since(*at) < LOG_INTERVAL => {}
            (Some(fault), _) => {
                tracing::error!(
                    "this broker cannot use the remote store: {}; `corelog cluster health` shows the remedies",
                    fault.reason
                );
                logged = Some((fault, now));
            }
        }
        executor::sleep(interval / ATTEMPTS_PER_INTERVAL).await;
    }
}

impl Broker for StoreAccess {
    fn now(&self) -> Monotonic {
        self.context.clock().monotonic()
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.context.committed_image()
    }

    async fn update(&self, identity: Option<StoreIdentity>) -> Option<Arc<MetadataImage>> {
        let identity = identity.map(Box::new);
        let command = |reply| ControllerCommand::UpdateStoreIdentity { identity, reply };
        self.context.controller().ask(command).await.ok()?
    }

    fn takeover_token(&self) -> Option<String> {
        self.context.config().store_takeover_token()
    }
}
