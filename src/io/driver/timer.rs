//! Timers. Setting or dropping one costs no system call: the earliest deadline becomes the timeout of the executor's sleep.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::Driver;
use crate::clock::{Monotonic, since_boot};

/// The upper bound on one sleep of an executor. If no timer is due when it ends, the executor just sleeps again.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The deadline, in nanoseconds since the executor's `Driver` was created.
    due_ns: u64,
    sequence: u64,
}

pub(super) struct Timers {
    started: Monotonic,
    set_count: u64,
    /// The pending timers, ordered by deadline. A timer is removed when it is due or dropped.
    waiting: BTreeMap<Key, Waker>,
    /// The timers that may end before their deadline, by the time from which they may. They do not shorten the executor's sleep.
    early: BTreeMap<Key, Key>,
}

fn saturating_ns(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Timers {
    pub fn new() -> Self {
        Self {
            started: since_boot(),
            set_count: 0,
            waiting: BTreeMap::new(),
            early: BTreeMap::new(),
        }
    }

    pub fn until_first(&self) -> Duration {
        self.waiting.keys().next().map_or(SLEEP_MAX, |first| {
            let due = Duration::from_nanos(first.due_ns);
            due.saturating_sub(since_boot().since(self.started))
                .min(SLEEP_MAX)
        })
    }

    pub fn take_due(&mut self, now: Monotonic) -> Option<Waker> {
        let now_ns = now.as_ns().saturating_sub(self.started.as_ns());
        if let Some(early) = self.early.first_entry()
            && early.key().due_ns <= now_ns
        {
            return self.waiting.remove(&early.remove());
        }
        let first = self.waiting.first_entry()?;
        (first.key().due_ns <= now_ns).then(|| first.remove())
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.waiting.len() + self.early.len()
    }
}

/// A future that completes the first time that the event loop polls the driver after the deadline.
#[derive(Debug)]
pub struct Timer {
    driver: Weak<Driver>,
    key: Key,
    early: Option<Key>,
}

impl Timer {
    pub fn after(duration: Duration) -> Self {
        Self::new(|now_ns| now_ns.saturating_add(saturating_ns(duration)))
    }

    /// Also completes if the executor is awake within `slack` before the deadline.
    pub fn with_slack(duration: Duration, slack: Duration) -> Self {
        let mut timer = Self::after(duration);
        let early = Key {
            due_ns: timer.key.due_ns.saturating_sub(saturating_ns(slack)),
            ..timer.key
        };
        let driver = Driver::current();
        driver.timers.borrow_mut().early.insert(early, timer.key);
        timer.early = Some(early);
        timer
    }

    pub fn at_multiple_of(period: Duration) -> Self {
        Self::new(|now_ns| (now_ns + 1).next_multiple_of(saturating_ns(period)))
    }

    fn new(due_ns: impl FnOnce(u64) -> u64) -> Self {
        let driver = Driver::current();
        let mut timers = driver.timers.borrow_mut();
        timers.set_count += 1;
        let key = Key {
            due_ns: due_ns(saturating_ns(since_boot().since(timers.started))),
            sequence: timers.set_count,
        };
        timers.waiting.insert(key, Waker::noop().clone());
        Self {
            driver: Rc::downgrade(&driver),
            key,
            early: None,
        }
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let driver = self.driver.upgrade().expect("the timer's executor runs");
        let mut timers = driver.timers.borrow_mut();
        let Some(waker) = timers.waiting.get_mut(&self.key) else {
            return Poll::Ready(());
        };
        waker.clone_from(cx.waker());
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(driver) = self.driver.upgrade() {
            if let Some(early) = &self.early {
                driver.timers.borrow_mut().early.remove(early);
            }
            let _waker = driver.timers.borrow_mut().waiting.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::poll_once;

    use super::*;
    use crate::executor::{block_on, sleep};

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_timer_ends_at_any_wake_up_within_its_slack_and_not_before() {
        block_on(async {
            let (within, before) = (
                Timer::with_slack(HOUR, HOUR),
                Timer::with_slack(HOUR, HOUR / 2),
            );
            sleep(Duration::from_millis(1)).await;
            assert_eq!(poll_once(within).await, Some(()));
            assert_eq!(poll_once(before).await, None);
            assert_eq!(Driver::current().timers.borrow().count(), 0);
        });
    }

    #[test]
    fn slack_does_not_shorten_the_sleep_of_an_idle_executor() {
        block_on(async {
            let _timer = Timer::with_slack(HOUR, HOUR);
            assert!(Driver::current().timers.borrow().until_first() > HOUR / 2);
        });
    }
}
