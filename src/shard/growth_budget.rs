//! Limits the memory that recompression adds to batches until they are written. The request budget covers only the size that was received.

use std::cell::Cell;
use std::rc::Rc;

use corelog_io::event::Event;
use corelog_io::fifo_lock::FifoLock;

/// When the budget is used up, recompressions wait in FIFO order.
pub struct GrowthBudget {
    shared: Rc<Shared>,
    queue: FifoLock,
    limit_bytes: usize,
}

struct Shared {
    free_bytes: Cell<usize>,
    released: Event,
}

/// A reservation from the budget, released on drop.
pub struct Growth {
    shared: Rc<Shared>,
    bytes: usize,
}

impl GrowthBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            shared: Rc::new(Shared {
                free_bytes: Cell::new(limit_bytes),
                released: Event::new(),
            }),
            queue: FifoLock::default(),
            limit_bytes,
        }
    }

    pub async fn reserve(&self, bytes: usize) -> Growth {
        assert!(bytes <= self.limit_bytes, "a reservation fits the budget");
        let _lock = self.queue.take().await;
        while self.shared.free_bytes.get() < bytes {
            self.shared.released.wait().await;
        }
        self.shared.free_bytes.update(|free| free - bytes);
        Growth {
            shared: self.shared.clone(),
            bytes,
        }
    }
}

impl Growth {
    /// Releases all but `bytes`. `None` if nothing is left.
    pub fn keep(mut self, bytes: usize) -> Option<Self> {
        self.release(self.bytes.saturating_sub(bytes));
        (self.bytes > 0).then_some(self)
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.shared.free_bytes.update(|free| free + bytes);
        self.shared.released.notify();
    }
}

impl Drop for Growth {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn a_reservation_waits_for_room_and_is_not_overtaken_by_smaller_ones() {
        block_on(async {
            let budget = GrowthBudget::new(100);
            let first = budget.reserve(90).await;
            let (mut large, mut small) = (pin!(budget.reserve(60)), pin!(budget.reserve(5)));
            assert!(poll_once(&mut large).await.is_none());
            assert!(poll_once(&mut small).await.is_none());
            let first = first.keep(40);
            let _large = poll_once(&mut large).await.unwrap();
            assert!(poll_once(&mut small).await.is_none());
            drop(first);
            assert!(poll_once(&mut small).await.is_some());
        });
    }
}
