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
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::executor::timeout;

/// The most TLS handshakes that all other brokers together may have in flight to one peer listener. Each gets an equal share, and at least one.
const HANDSHAKES_PER_LISTENER: u32 = 32;

/// The most TLS handshakes that one broker may have in flight to one peer listener.
const HANDSHAKES_PER_BROKER_MAX: u32 = 8;

/// The longest wait for a permit. Then the attempt to connect fails, so that requests do not queue up for a node that is unreachable.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// A handshake that takes this long is close to its deadline of 3 s, which shows that the listener is overloaded with handshakes.
const SLOW_HANDSHAKE: Duration = Duration::from_millis(1500);

/// The round trips for TCP, TLS and the hello, which do not count towards `SLOW_HANDSHAKE`.
const HANDSHAKE_ROUND_TRIP_COUNT: u32 = 3;

/// The permits for this node's outgoing TLS handshakes, shared by all shards. They are granted in the order of the calls.
#[derive(Debug, Default)]
pub(super) struct HandshakePermits {
    other_broker_count: AtomicU32,
    /// The semaphore for each remote peer listener. An entry lives only while one of its permits is held or awaited.
    by_listener: Mutex<BTreeMap<HostPort, Weak<Listener>>>,
}

#[derive(Debug)]
struct Listener {
    semaphore: Arc<Semaphore>,
    /// The fewest semaphore permits that one handshake takes. A higher weight allows fewer concurrent handshakes. A slow handshake doubles the
    /// weight, and any other lowers it by 1.
    weight: AtomicU32,
}

/// The permission for one TLS handshake. Dropping it adapts the listener's `weight` to how long the handshake took.
pub(super) struct HandshakePermit {
    listener: Arc<Listener>,
    clock: Clock,
    granted_at: Monotonic,
    round_trip: Duration,
    permits: OwnedSemaphorePermit,
}

impl HandshakePermit {
    /// The TCP connection is open. The peer's kernel has answered, so the time until now shows the
    /// distance and not the listener's load.
    pub fn on_connected(&mut self) {
        self.round_trip = self.clock.monotonic().since(self.granted_at);
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        let slow = SLOW_HANDSHAKE + HANDSHAKE_ROUND_TRIP_COUNT * self.round_trip;
        // If two shards update `weight` at once, one update is lost, which only delays the adaptation.
        let weight = if self.clock.monotonic().since(self.granted_at) >= slow {
            HANDSHAKES_PER_LISTENER.min(2 * self.permits.num_permits() as u32)
        } else {
            self.listener
                .weight
                .load(Ordering::Relaxed)
                .saturating_sub(1)
        };
        self.listener.weight.store(weight, Ordering::Relaxed);
    }
}

impl HandshakePermits {
    pub fn set_broker_count(&self, count: usize) {
        let others = u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX);
        self.other_broker_count.store(others, Ordering::Relaxed);
    }

    /// Waits for permission to start a TLS handshake with the listener at `address`. Returns `None` after `WAIT_MAX`.
    pub async fn acquire(&self, address: &HostPort) -> Option<HandshakePermit> {
        let listener = self.listener_at(address);
        // Take one semaphore permit for each other broker, because all of them may be connecting to the same listener at the same time.
        let weight = self.other_broker_count.load(Ordering::Relaxed).clamp(
            HANDSHAKES_PER_LISTENER / HANDSHAKES_PER_BROKER_MAX,
            HANDSHAKES_PER_LISTENER,
        );
        let weight = weight.max(listener.weight.load(Ordering::Relaxed));
        let permits = listener.semaphore.clone().acquire_many_owned(weight);
        let permits = timeout(WAIT_MAX, permits).await.ok()?.ok()?;
        let clock = Clock::system();
        Some(HandshakePermit {
            listener,
            granted_at: clock.monotonic(),
            clock,
            round_trip: Duration::ZERO,
            permits,
        })
    }

    fn listener_at(&self, address: &HostPort) -> Arc<Listener> {
        let mut all = self
            .by_listener
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.get(address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let listener = Arc::new(Listener {
                semaphore: Arc::new(Semaphore::new(HANDSHAKES_PER_LISTENER as usize)),
                weight: AtomicU32::new(0),
            });
            all.retain(|_, other| other.strong_count() > 0);
            all.insert(address.clone(), Arc::downgrade(&listener));
            listener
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
                held.clear();
                assert!(permits.acquire(&busy).await.is_some());
            }
        });
    }

    #[test]
    fn a_far_listener_does_not_count_as_overloaded() {
        run_alone(async |_| {
            let (permits, address) = (
                HandshakePermits::default(),
                HostPort::parse("a:9093").unwrap(),
            );
            let (listener, round_trip) = (permits.listener_at(&address), Duration::from_secs(1));
            let mut permit = permits.acquire(&address).await.unwrap();
            corelog_io::executor::sleep(round_trip).await;
            permit.on_connected();
            corelog_io::executor::sleep(2 * round_trip).await;
            drop(permit);
            assert_eq!(listener.weight.load(Ordering::Relaxed), 0);
        });
    }

    #[test]
    fn slow_handshakes_lower_the_share_to_one_and_fast_handshakes_restore_it() {
        run_alone(async |_| {
            let (permits, address) = (
                HandshakePermits::default(),
                HostPort::parse("a:9093").unwrap(),
            );
            let _in_use = permits.listener_at(&address);
            // Counts the permits that can be held at once. The last `acquire` waits `WAIT_MAX`, so the held ones count as slow handshakes.
            let share = async || {
                let mut held = Vec::new();
                while let Some(permit) = permits.acquire(&address).await {
                    held.push(permit);
                }
                held.len()
            };
            for expected in [8, 4, 2, 1, 1] {
                assert_eq!(share().await, expected);
            }
            for _ in 0..HANDSHAKES_PER_LISTENER {
                assert!(permits.acquire(&address).await.is_some());
            }
            assert_eq!(share().await, 8);
        });
    }
}
