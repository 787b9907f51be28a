//! Decides when a connection's next request may be dispatched. The check runs for every request, because one receive buffer can hold
//! thousands of small requests.

use crate::in_flight::{ConnectionQuota, Permit, Unfinished};
use corelog_api::reply_budget::{HeldReply, ReplyBudget, ReplySize};
use corelog_shard::router::Router;

/// One connection's limits on in-flight requests and unsent responses.
#[derive(Clone)]
pub struct Admission {
    pub quota: ConnectionQuota,
    pub replies: ReplyBudget,
}

impl Admission {
    /// Waits until the connection may receive more of a frame, which will then occupy `wanted_bytes`. Charges those bytes to `unfinished`.
    pub async fn ready_to_receive(
        &self,
        router: &Router,
        unfinished: &mut Unfinished,
        wanted_bytes: usize,
    ) {
        self.quota.ready_to_receive(unfinished, wanted_bytes).await;
        router.ready().await;
    }

    /// Waits until a request with this response size may be dispatched. The caller must then dispatch it without awaiting anything else.
    pub async fn ready_to_dispatch(&self, router: &Router, reply: ReplySize) {
        loop {
            if let Some(lack) = self.quota.lack() {
                lack.await;
            } else if let Some(lack) = self.replies.lack(reply) {
                lack.await;
            } else if !router.is_ready() {
                router.ready().await;
            } else {
                return;
            }
        }
    }

    /// Reserves memory quota for one request and its response. The request's `bytes` are moved from the permit `received` to the new permit.
    pub fn take(&self, received: &mut Permit, bytes: usize, reply: ReplySize) -> Admitted {
        Admitted {
            permit: received.split_request(bytes),
            reply: self.replies.hold(reply),
        }
    }
}

/// The memory quota that an in-flight request holds until its response is sent.
pub struct Admitted {
    pub permit: Permit,
    pub reply: HeldReply,
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use super::*;
    use crate::in_flight::ShardQuota;
    use corelog_api::reply_budget::ShardReplies;
    use corelog_base::model::ShardId;
    use corelog_base::model::limits::MESH_QUEUE_MESSAGES_MAX;
    use corelog_io::executor::{Core, sleep, spawn, spawn_local, yield_now};
    use corelog_io::mesh::pending_ends;
    use corelog_shard::command::Message;

    /// Each connection has received one buffer of small requests, all for a busy shard. The mesh queue (the queue to that shard) must not overflow.
    #[test]
    fn buffered_requests_are_admitted_one_by_one_and_a_mesh_queue_never_exceeds_its_limit() {
        const CONNECTIONS: usize = 300;
        const FRAMES: usize = 1000;
        let is_busy = Arc::new(AtomicBool::new(true));
        let mut pending_ends = pending_ends::<Message>(2).into_iter();
        let (sending, taking) = (pending_ends.next().unwrap(), pending_ends.next().unwrap());
        let busy = is_busy.clone();
        let taker = spawn("taker", Core::Unpinned, move || async move {
            let mut mesh = taking.join().await;
            while busy.load(Ordering::Acquire) {
                sleep(Duration::from_millis(1)).await;
            }
            let mut taken_count = 0;
            while taken_count < CONNECTIONS * FRAMES {
                taken_count += mesh.inboxes[0].recv().await.expect("more").len();
            }
        })
        .unwrap();
        let sender = spawn("sender", Core::Unpinned, move || async move {
            let mesh = sending.join().await;
            let router = Rc::new(Router::new(ShardId(0), 2, mesh.outbox));
            let (quota, replies) = (ShardQuota::default(), ShardReplies::default());
            let dispatched = Rc::new(Cell::new(0));
            let mut tasks = Vec::new();
            for _ in 0..CONNECTIONS {
                let admission = Admission {
                    quota: quota.connection(),
                    replies: replies.connection(),
                };
                let (router, dispatched) = (router.clone(), dispatched.clone());
                tasks.push(spawn_local(async move {
                    let mut received = admission.quota.take_bytes(FRAMES);
                    for _ in 0..FRAMES {
                        admission
                            .ready_to_dispatch(&router, ReplySize::OfRequest)
                            .await;
                        drop(admission.take(&mut received, 1, ReplySize::OfRequest));
                        router.send(ShardId(1), Message::Start);
                        dispatched.set(dispatched.get() + 1);
                        assert!(router.untaken_count() <= MESH_QUEUE_MESSAGES_MAX);
                    }
                }));
            }
            while dispatched.get() < MESH_QUEUE_MESSAGES_MAX {
                yield_now().await;
            }
            for _ in 0..CONNECTIONS {
                yield_now().await;
            }
            assert_eq!(
                dispatched.get(),
                MESH_QUEUE_MESSAGES_MAX,
                "the lane is full"
            );
            is_busy.store(false, Ordering::Release);
            for task in tasks {
                task.await;
            }
            assert_eq!(dispatched.get(), CONNECTIONS * FRAMES);
        })
        .unwrap();
        sender.join();
        taker.join();
    }
}
