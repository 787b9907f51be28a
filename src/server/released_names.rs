//! Keeps released names working. New code calls the functions that these forward to.

use crate::per_ip::{ConnectionsPerIp, CountedConnection};
use crate::roster::ConnectionActivity;
use corelog_io::clock::Clock;
use std::future::Future;
use std::net::IpAddr;

impl ConnectionActivity {
    #[doc(hidden)]
    pub async fn without_haste<T>(&self, clock: &Clock, wait: impl Future<Output = T>) -> T {
        self.pause_request_timeout(clock, wait).await
    }
}

impl ConnectionsPerIp {
    /// Counts a new connection from `address`. `None` if the address is at its limit, which is `default_max` unless it has an override.
    pub fn admit(&self, address: IpAddr, default_max: u32) -> Option<CountedConnection> {
        self.admit_with(address, default_max, self.overrides_at_start())
    }
}
