//! Limits the TLS handshakes that the shards of this node have in flight to each other node.
//!
//! A peer listener does one handshake step at a time, and every handshake has a deadline. If thousands of connections arrive together,
//! each gets a part of its handshake, none completes, and all are opened again. So the connections wait here, where waiting costs nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use corelog_base::config::HostPort;
use corelog_io::executor::timeout;

/// The handshakes that all other brokers together have in flight to one listener. Each broker has an equal share, and at least one.
const HANDSHAKES_PER_LISTENER: u32 = 32;

/// The largest share of one broker.
const HANDSHAKES_PER_BROKER_MAX: u32 = 8;

/// After this wait the attempt to connect fails, so that its requests do not wait in line for a node that is unreachable.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Shared by all shards. Permits are granted in the order of the calls.
#[derive(Debug, Default)]
pub(super) struct HandshakePermits {
    other_broker_count: AtomicU32,
    /// An entry is in use while a permit for its listener is held or awaited.
    by_listener: Mutex<BTreeMap<HostPort, Weak<Semaphore>>>,
}

impl HandshakePermits {
    pub fn set_broker_count(&self, count: usize) {
        let others = u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX);
        self.other_broker_count.store(others, Ordering::Relaxed);
    }

    /// `None` after `WAIT_MAX`.
    pub async fn acquire(&self, listener: &HostPort) -> Option<OwnedSemaphorePermit> {
        // A handshake counts once for each broker, because every broker may be doing the same.
        let weight = self.other_broker_count.load(Ordering::Relaxed).clamp(
            HANDSHAKES_PER_LISTENER / HANDSHAKES_PER_BROKER_MAX,
            HANDSHAKES_PER_LISTENER,
        );
        let permit = self.semaphore_of(listener).acquire_many_owned(weight);
        timeout(WAIT_MAX, permit).await.ok()?.ok()
    }

    fn semaphore_of(&self, listener: &HostPort) -> Arc<Semaphore> {
        let mut all = self
            .by_listener
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.get(listener)
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| {
                let semaphore = Arc::new(Semaphore::new(HANDSHAKES_PER_LISTENER as usize));
                all.retain(|_, other| other.strong_count() > 0);
                all.insert(listener.clone(), Arc::downgrade(&semaphore));
                semaphore
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::limits::MEMBERS_MAX;
    use corelog_io::simulation::run_alone;

    #[test]
    fn brokers_share_the_handshakes_of_a_listener_and_a_busy_listener_delays_no_other() {
        run_alone(async |_| {
            let [busy, idle] = ["a:9093", "b:9093"].map(|text| HostPort::parse(text).unwrap());
            for (broker_count, share) in [(0, 8), (3, 8), (9, 4), (17, 2), (MEMBERS_MAX, 1)] {
                let permits = HandshakePermits::default();
                permits.set_broker_count(broker_count);
                let mut held = Vec::new();
                while let Some(permit) = permits.acquire(&busy).await {
                    held.push(permit);
                }
                assert_eq!(held.len(), share, "{broker_count} brokers");
                assert!(permits.acquire(&idle).await.is_some());
                held.pop();
                assert!(permits.acquire(&busy).await.is_some());
            }
        });
    }
}
