//! Completes the waiting fetches of a produce request together, when all of its shards have replied.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_io::executor::{self, Task};
use corelog_shard::countdown::{Countdown, Joined};
use corelog_shard::runtime::Shard;

/// The longest that a slow partition of a produce request delays the consumers of its other
/// partitions, counted from the start of the request.
const HOLD_MAX: Duration = Duration::from_millis(10);

/// Wakes the fetches when it is dropped, also if the producer's connection closes.
struct Hold {
    shard: Rc<Shard>,
    countdown: Arc<Countdown>,
}

/// Returns a task that completes when all shards have replied. It cannot be part of the response's
/// future, which waits for the earlier responses of its connection.
pub(super) fn until_replied(shard: &Rc<Shard>, joined: Joined) -> Task<()> {
    let Joined { countdown, mut all } = joined;
    countdown.hold_fetches();
    let shard = shard.clone();
    let hold = Hold { shard, countdown };
    executor::spawn_local(async move {
        let replied = executor::timeout(HOLD_MAX, &mut all).await;
        drop(hold);
        if replied.is_err() {
            all.await;
        }
    })
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.shard.router().release_fetches(&self.countdown);
    }
}
