//! Puts responses back in request order. Requests are dispatched one after another, but may complete in any order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use futures_lite::future::poll_once;

use crate::admission::Admitted;
use corelog_api::reply::{PendingReply, Reply, RequestId};
use corelog_base::protocol::response::ResponseError;
use corelog_io::clock::Monotonic;
use corelog_io::event::Event;

/// A dispatched request.
pub struct Dispatched {
    pub id: RequestId,
    pub reply: PendingReply,
    pub received_at: Monotonic,
    pub frame_bytes: usize,
    pub admitted: Admitted,
}

/// A request whose response is ready.
pub struct Completed {
    pub id: RequestId,
    pub reply: Result<Reply, ResponseError>,
    pub received_at: Monotonic,
    pub frame_bytes: usize,
    pub admitted: Admitted,
}

#[derive(Clone, Default)]
pub struct ResponseOrder {
    inner: Rc<Inner>,
}

#[derive(Default)]
struct Inner {
    queue: RefCell<VecDeque<Dispatched>>,
    changed: Event,
    is_closed: Cell<bool>,
    /// The number of dispatched requests that `next` or `next_ready` has not returned yet.
    open_count: Cell<usize>,
    /// The total size of the requests that `open_count` counts.
    open_bytes: Cell<usize>,
}

impl ResponseOrder {
    pub fn push(&self, request: Dispatched) {
        let open_bytes = self.inner.open_bytes.get();
        self.inner
            .open_bytes
            .set(open_bytes + request.admitted.permit.bytes());
        self.inner.queue.borrow_mut().push_back(request);
        self.inner.open_count.set(self.inner.open_count.get() + 1);
        self.inner.changed.notify();
    }

    /// Signals that no more requests will be pushed. `next` returns `None` after the queued requests.
    pub fn close(&self) {
        self.inner.is_closed.set(true);
        self.inner.changed.notify();
    }

    pub fn is_empty(&self) -> bool {
        self.inner.open_count.get() == 0
    }

    /// The bytes held by dispatched requests that `next` or `next_ready` has not returned yet.
    pub fn open_bytes(&self) -> usize {
        self.inner.open_bytes.get()
    }

    /// Completes when every request dispatched so far is completed.
    pub async fn drained(&self) {
        while !self.is_empty() {
            self.inner.changed.wait().await;
        }
    }

    /// Waits for the response to the oldest request. Returns `None` once the queue is closed and empty.
    pub async fn next(&self) -> Option<Completed> {
        loop {
            let changed = self.inner.changed.wait();
            let first = self.inner.queue.borrow_mut().pop_front();
            match first {
                Some(request) => return Some(self.complete(request).await),
                None if self.inner.is_closed.get() => return None,
                None => changed.await,
            }
        }
    }

    /// Returns the response to the oldest request if it is ready without waiting.
    pub async fn next_ready(&self) -> Option<Completed> {
        let mut request = self.inner.queue.borrow_mut().pop_front()?;
        let reply = match request.admitted.reply.lack_to_build() {
            Some(_) => None,
            None => poll_once(&mut request.reply).await,
        };
        match reply {
            Some(reply) => Some(self.completed(request, reply)),
            None => {
                self.inner.queue.borrow_mut().push_front(request);
                None
            }
        }
    }

    async fn complete(&self, mut request: Dispatched) -> Completed {
        loop {
            // Any poll may build the response, so check before each poll that the budget for response memory has space.
            let step = poll_fn(|context| match request.admitted.reply.lack_to_build() {
                Some(lack) => Poll::Ready(Err(lack)),
                None => request.reply.as_mut().poll(context).map(Ok),
            });
            match step.await {
                Ok(reply) => return self.completed(request, reply),
                Err(lack) => lack.await,
            }
        }
    }

    fn completed(&self, request: Dispatched, reply: Result<Reply, ResponseError>) -> Completed {
        self.inner.open_count.set(self.inner.open_count.get() - 1);
        let open_bytes = self.inner.open_bytes.get();
        self.inner
            .open_bytes
            .set(open_bytes - request.admitted.permit.bytes());
        self.inner.changed.notify();
        let Dispatched {
            id,
            received_at,
            frame_bytes,
            mut admitted,
            ..
        } = request;
        // Charge the response's size to the budget for response memory, unless it is already charged (`held`), as that of a fetch is.
        if let Ok(reply) = &reply
            && reply.held.is_none()
        {
            admitted.reply.settle(reply.size_bytes());
        }
        Completed {
            id,
            reply,
            received_at,
            frame_bytes,
            admitted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_flight::ShardQuota;
    use corelog_api::reply_budget::{ReplySize, ShardReplies};
    use futures_lite::future::block_on;
    use kafka_protocol::messages::ApiKey;

    fn request(correlation_id: i32, done: Rc<Cell<bool>>) -> Dispatched {
        let reply = poll_fn(move |_| match done.get() {
            true => Poll::Ready(Ok(Reply::default())),
            false => Poll::Pending,
        });
        Dispatched {
            id: RequestId {
                key: ApiKey::Produce,
                version: 3,
                correlation_id,
            },
            reply: Box::pin(reply),
            received_at: Monotonic::ZERO,
            frame_bytes: 0,
            admitted: Admitted {
                permit: ShardQuota::default()
                    .connection()
                    .take_bytes(0)
                    .split_request(0),
                reply: ShardReplies::default()
                    .connection()
                    .hold(ReplySize::OfRequest),
            },
        }
    }

    #[test]
    fn replies_leave_in_the_order_of_requests() {
        let order = ResponseOrder::default();
        let (first, second) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(true)));
        order.push(request(1, first.clone()));
        order.push(request(2, second));
        assert!(
            block_on(order.next_ready()).is_none(),
            "the second is ready but the first is not"
        );
        first.set(true);
        assert_eq!(
            block_on(order.next_ready()).map(|it| it.id.correlation_id),
            Some(1)
        );
        assert_eq!(
            block_on(order.next_ready()).map(|it| it.id.correlation_id),
            Some(2)
        );
        assert!(order.is_empty());
    }

    #[test]
    fn a_closed_queue_ends_after_the_dispatched_requests() {
        let order = ResponseOrder::default();
        order.push(request(1, Rc::new(Cell::new(true))));
        order.close();
        assert!(block_on(order.next()).is_some());
        assert!(block_on(order.next()).is_none());
        assert!(block_on(poll_once(order.drained())).is_some());
    }

    #[test]
    fn large_replies_that_were_admitted_together_exceed_the_limit_by_at_most_one() {
        const MIB: usize = 1 << 20;
        let shard = ShardReplies::with_limits(8 * MIB, 16 * MIB);
        let admit = |_| {
            let mut listing = request(1, Rc::default());
            listing.admitted.reply = shard.connection().hold(ReplySize::OfState);
            listing.reply = Box::pin(async {
                Ok(Reply {
                    pieces: vec![vec![0; 10 * MIB].into()],
                    ..Reply::default()
                })
            });
            let order = ResponseOrder::default();
            order.push(listing);
            order
        };
        let orders: Vec<_> = (0..10).map(admit).collect();
        let unsent = block_on(orders[0].next()).unwrap();
        assert!(block_on(orders[1].next_ready()).is_none());
        let mut waiting = Box::pin(orders[2].next());
        assert!(block_on(poll_once(&mut waiting)).is_none());
        assert_eq!(shard.used_bytes(), 19 * MIB);
        drop(unsent);
        assert!(block_on(poll_once(&mut waiting)).is_some());
    }
}
