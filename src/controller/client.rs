//! Sends commands from a shard to the controller, which runs on another thread, and waits for the replies.

use std::rc::Rc;

use crate::{ControllerCommand, Reply};
use corelog_io::answer::answer;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::mesh::ForeignSendError;

/// A function that enqueues a command for the controller's thread.
type Send = dyn Fn(ControllerCommand) -> Result<(), ForeignSendError<ControllerCommand>>;

/// A handle to the controller. Each shard has its own, and clones are cheap.
#[derive(Clone)]
pub struct ControllerClient {
    send: Rc<Send>,
    /// Makes callers send in FIFO order when the queue is full.
    fifo_lock: Rc<FifoLock>,
}

/// The controller no longer accepts commands, or dropped this command, because the broker is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the controller is shutting down")]
pub struct ControllerGone;

impl ControllerClient {
    /// Creates a client from the function that enqueues commands. It needs no limit of its own on commands in flight, because each client
    /// connection has at most one admin request in flight.
    pub fn new(
        send: impl Fn(ControllerCommand) -> Result<(), ForeignSendError<ControllerCommand>> + 'static,
    ) -> Self {
        Self {
            send: Rc::new(send),
            fifo_lock: Rc::default(),
        }
    }

    /// Builds a command with `make` and sends it once the queue has room. Returns the value that the controller passes to the reply.
    pub async fn ask<T: std::marker::Send + 'static>(
        &self,
        make: impl FnOnce(Reply<T>) -> ControllerCommand,
    ) -> Result<T, ControllerGone> {
        let (replier, answer) = answer();
        let mut command = make(Box::new(move |value| replier.send(value)));
        let turn = self.fifo_lock.take().await.ok_or(ControllerGone)?;
        loop {
            match (self.send)(command) {
                Ok(()) => break,
                Err(ForeignSendError::Full(back)) => command = back,
                Err(ForeignSendError::Closed(_)) => return Err(ControllerGone),
            }
            executor::next_tick().await;
        }
        drop(turn);
        answer.await.map_err(|_dropped| ControllerGone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::ProducerId;
    use corelog_io::mesh::foreign_queue;
    use futures_lite::future::block_on;
    use std::thread;

    fn answer_with_seven(command: ControllerCommand) {
        if let ControllerCommand::AllocateProducerId { reply } = command {
            reply(Ok(ProducerId(7)));
        }
    }

    #[test]
    fn an_answer_comes_from_another_thread() {
        let client = ControllerClient::new(|command| {
            thread::spawn(move || answer_with_seven(command));
            Ok(())
        });
        let id = block_on(client.ask(|reply| ControllerCommand::AllocateProducerId { reply }));
        assert_eq!(id.unwrap().unwrap(), ProducerId(7));
    }

    #[test]
    fn a_command_waits_while_the_queue_is_full() {
        executor::block_on(async {
            let (sender, mut receiver) = foreign_queue(1);
            let client = ControllerClient::new(move |command| sender.try_send(command));
            let asked: Vec<_> = (0..3)
                .map(|_| {
                    let client = client.clone();
                    executor::spawn_local(async move {
                        let make = |reply| ControllerCommand::AllocateProducerId { reply };
                        client.ask(make).await
                    })
                })
                .collect();
            for _ in 0..3 {
                answer_with_seven(receiver.recv().await.expect("a command"));
            }
            for answer in asked {
                assert_eq!(answer.await.unwrap().unwrap(), ProducerId(7));
            }
        });
    }

    #[test]
    fn a_dropped_command_fails_its_caller() {
        let client = ControllerClient::new(|command| {
            thread::spawn(move || drop(command));
            Ok(())
        });
        let id = block_on(client.ask(|reply| ControllerCommand::AllocateProducerId { reply }));
        assert_eq!(id.map(drop), Err(ControllerGone));
        let client = ControllerClient::new(|command| Err(ForeignSendError::Closed(command)));
        let id = block_on(client.ask(|reply| ControllerCommand::AllocateProducerId { reply }));
        assert_eq!(id.map(drop), Err(ControllerGone));
    }
}
