//! A partition's reference to a consumer that waits for its records.

use std::sync::Weak;

use crate::call::ReplyTo;
use crate::countdown::Countdown;
use crate::long_poll::LongPoll;
use crate::session_watch::Watch;
use corelog_partition::fetch_waiters::WaitsForBytes;

/// A long poll or a fetch session that waits for a partition to change.
#[derive(Clone, Debug)]
pub enum DataWaiter {
    Poll(Weak<LongPoll>),
    /// A consumer's watch on a partition. When the watch closes, it turns into a `Poll` for the
    /// consumer's waiting fetch.
    Watch(Weak<Watch>),
}

impl DataWaiter {
    /// Leaves the wake-up to the end of the request of `countdown`. Returns false if that is not
    /// possible.
    pub(crate) fn is_held_by(&self, countdown: &Countdown) -> bool {
        matches!(self, Self::Poll(poll)
            if poll.upgrade().is_some_and(|poll| poll.may_be_held) && countdown.hold(poll))
    }

    /// Ends the wait, and returns the reply address that wakes the fetch. `None` if no fetch is waiting.
    pub fn take_reply(&self) -> Option<ReplyTo<()>> {
        let poll = match self {
            Self::Poll(poll) => poll.upgrade()?,
            Self::Watch(watch) => watch.upgrade()?.close().upgrade()?,
        };
        poll.take_reply()
    }
}

impl WaitsForBytes for DataWaiter {
    fn count(&mut self, bytes: u64) -> bool {
        if let Self::Watch(watch) = self
            && watch.upgrade().is_some_and(|watch| watch.on_grown(bytes))
        {
            return true;
        }
        self.note_change();
        matches!(self, Self::Poll(poll) if poll.upgrade().is_some_and(|poll| poll.count(bytes)))
    }

    fn is_over(&self) -> bool {
        match self {
            Self::Poll(poll) => poll.upgrade().is_none_or(|poll| poll.is_over()),
            Self::Watch(watch) => watch.strong_count() == 0,
        }
    }

    fn note_change(&mut self) {
        if let Self::Watch(watch) = self {
            let poll = watch.upgrade().map(|watch| watch.close());
            *self = Self::Poll(poll.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn only_the_shard_that_counts_the_last_missing_bytes_wakes_the_fetch() {
        let (reply, answer) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(100, reply));
        let mut owners = [(); 2].map(|()| DataWaiter::Poll(Arc::downgrade(&poll)));
        assert!(!owners[0].count(60));
        assert!(owners[1].count(60));
        assert!(!owners[0].count(60) && owners[0].is_over());
        assert_eq!(owners[1].take_reply().unwrap().fill(()), None);
        assert!(owners[0].take_reply().is_none());
        assert_eq!(answer.wait(), Ok(()));
    }

    #[test]
    fn a_poll_is_over_once_its_fetch_stops_waiting() {
        let poll = Arc::new(LongPoll::new(100, ReplyTo::outside().0));
        let mut owner = DataWaiter::Poll(Arc::downgrade(&poll));
        drop(poll);
        assert!(owner.is_over() && !owner.count(1_000));
        assert!(owner.take_reply().is_none());
    }
}
