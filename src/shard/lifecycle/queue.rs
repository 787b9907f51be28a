//! The queue of metadata updates that a shard has yet to apply. One task applies them one at a time, in the order in which the controller
//! made them. So an older image never replaces a newer one, however long an update takes.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_io::event::Signal;
use corelog_io::planted::Planted;

/// The controller limits the queue to `METADATA_UPDATES_IN_FLIGHT_MAX` updates.
#[derive(Debug)]
pub struct MetadataQueue<T> {
    waiting: RefCell<VecDeque<T>>,
    added: Signal,
}

impl<T> Default for MetadataQueue<T> {
    fn default() -> Self {
        Self {
            waiting: RefCell::default(),
            added: Signal::new(),
        }
    }
}

impl<T> MetadataQueue<T> {
    pub fn push(&self, change: T) {
        self.waiting.borrow_mut().push_back(change);
        self.added.raise();
    }

    fn take(&self) -> Option<T> {
        let mut waiting = self.waiting.borrow_mut();
        match Planted::MetadataOutOfOrder.is_here() {
            true => waiting.pop_back(),
            false => waiting.pop_front(),
        }
    }

    /// Waits for an update and takes the oldest. Cancel-safe: dropping the future loses no update.
    pub async fn next(&self) -> T {
        loop {
            let next = self.take();
            if let Some(change) = next {
                return change;
            }
            self.added.wait().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::time::Duration;

    use super::*;
    use corelog_io::executor;

    #[test]
    fn an_update_waits_for_the_previous_update_however_long_that_takes() {
        executor::block_on(async {
            let queue = Rc::new(MetadataQueue::default());
            let followed = Rc::new(RefCell::new(Vec::new()));
            let (changes, done) = (queue.clone(), followed.clone());
            executor::spawn_local(async move {
                loop {
                    let (number, takes_ms) = changes.next().await;
                    executor::sleep(Duration::from_millis(takes_ms)).await;
                    done.borrow_mut().push(number);
                }
            })
            .detach();
            for change in [(1, 30), (2, 0), (3, 10), (4, 0)] {
                queue.push(change);
                executor::sleep(Duration::from_millis(1)).await;
            }
            while followed.borrow().len() < 4 {
                executor::sleep(Duration::from_millis(1)).await;
            }
            assert_eq!(*followed.borrow(), [1, 2, 3, 4]);
        });
    }

    #[test]
    fn a_cancelled_wait_loses_no_update() {
        executor::block_on(async {
            let queue = MetadataQueue::default();
            let limit = Duration::from_millis(2);
            assert!(executor::timeout(limit, queue.next()).await.is_err());
            queue.push(1);
            queue.push(2);
            assert_eq!((queue.next().await, queue.next().await), (1, 2));
        });
    }
}
