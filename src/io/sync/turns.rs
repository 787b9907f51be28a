//! An async lock that tasks on one executor acquire in FIFO order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::oneshot::{OneshotSender, oneshot};

/// The queue.
#[derive(Default)]
pub struct Turns(Rc<Queue>);

#[derive(Default)]
struct Queue {
    is_taken: Cell<bool>,
    is_closed: Cell<bool>,
    /// Each is handed the turn itself.
    waiting: RefCell<VecDeque<OneshotSender<Turn>>>,
}

/// The proof that nobody else has a turn, until it is dropped.
#[must_use = "the lock is released when this guard is dropped"]
pub struct Turn(Rc<Queue>);

impl Turns {
    /// Completes when everybody who asked before is done. `None` once the queue is closed.
    pub async fn take(&self) -> Option<Turn> {
        if self.0.is_closed.get() {
            return None;
        }
        self.wait().await
    }

    /// The turn now, if nobody has it.
    pub fn try_take(&self) -> Option<Turn> {
        let is_free = !self.0.is_closed.get() && !self.0.is_taken.replace(true);
        is_free.then(|| Turn(self.0.clone()))
    }

    /// From this call on nobody gets a turn any more, whoever waits included. The future is the last one, which comes when the present one
    /// is over. To be called once.
    pub fn close(&self) -> impl Future<Output = Turn> + use<'_> {
        assert!(
            !self.0.is_closed.replace(true),
            "the lock is closed only once"
        );
        // Outside the borrow: whoever is told may look at the queue.
        let refused = self.0.waiting.take();
        drop(refused);
        async { self.wait().await.expect("the lock is not closed twice") }
    }

    async fn wait(&self) -> Option<Turn> {
        if !self.0.is_taken.replace(true) {
            return Some(Turn(self.0.clone()));
        }
        let (next, turn) = oneshot();
        self.0.waiting.borrow_mut().push_back(next);
        turn.await.ok()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        loop {
            let next = self.0.waiting.borrow_mut().pop_front();
            match next {
                Some(gone) if gone.is_abandoned() => {}
                Some(next) => return next.send(Self(self.0.clone())),
                None => return self.0.is_taken.set(false),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::executor::{block_on, sleep, spawn_local, timeout};

    const A_MOMENT: Duration = Duration::from_millis(2);

    #[test]
    fn turns_are_taken_one_at_a_time_in_the_order_of_asking() {
        block_on(async {
            let turns = Rc::new(Turns::default());
            let seen = Rc::new(RefCell::new(Vec::new()));
            let tasks: Vec<_> = (0..5)
                .map(|number| {
                    let (turns, seen) = (turns.clone(), seen.clone());
                    spawn_local(async move {
                        let turn = turns.take().await;
                        seen.borrow_mut().push(number);
                        sleep(A_MOMENT).await;
                        seen.borrow_mut().push(number);
                        drop(turn);
                    })
                })
                .collect();
            for task in tasks {
                task.await;
            }
            assert_eq!(*seen.borrow(), [0, 0, 1, 1, 2, 2, 3, 3, 4, 4]);
        });
    }

    #[test]
    fn who_gave_up_waiting_holds_up_nobody() {
        block_on(async {
            let turns = Rc::new(Turns::default());
            let held = turns.try_take().expect("it is free");
            assert!(turns.try_take().is_none());
            assert!(timeout(A_MOMENT, turns.take()).await.is_err());
            let waits = turns.clone();
            let next = spawn_local(async move { waits.take().await.is_some() });
            drop(held);
            assert!(next.await);
            assert!(turns.try_take().is_some());
        });
    }

    #[test]
    fn after_the_last_turn_was_asked_for_nobody_gets_one() {
        block_on(async {
            let turns = Rc::new(Turns::default());
            let held = turns.try_take();
            let waits = turns.clone();
            let refused = spawn_local(async move { waits.take().await.is_none() });
            sleep(A_MOMENT).await;
            let closes = turns.clone();
            let last = spawn_local(async move { closes.close().await });
            assert!(refused.await, "also before the last turn has come");
            drop(held);
            drop(last.await);
            assert!(turns.take().await.is_none());
        });
    }
}
