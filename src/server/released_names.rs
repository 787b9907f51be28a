//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::roster::ConnectionActivity;
use corelog_io::clock::Clock;
use std::future::Future;

impl ConnectionActivity {
    #[doc(hidden)]
    pub async fn without_haste<T>(&self, clock: &Clock, wait: impl Future<Output = T>) -> T {
        self.pause_request_timeout(clock, wait).await
    }
}
