//! Runs the code of a node's process, and cleans up after the process is killed.

use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;

use super::context::{Here, enter};
use super::node::{Node, NodeId, ProcessState};
use super::panics::{PANIC, message_of};
use super::world::Shared;

impl Shared {
    /// Runs `work` in the context of a node. A panic fails the run, unless the process had already been killed.
    pub fn guarded<T>(&self, here: Here, work: impl FnOnce() -> T) -> Option<T> {
        self.state.borrow_mut().reset_io_calls();
        let result = panic::catch_unwind(AssertUnwindSafe(|| enter(here, work)));
        let mut state = self.state.borrow_mut();
        match result {
            Ok(value) => Some(value),
            Err(payload) => {
                let message = PANIC.take();
                if state.runs(here) {
                    let message =
                        message.unwrap_or_else(|| message_of(payload.as_ref()).to_owned());
                    state.fail(format!("panic on node {}: {message}", here.node.0));
                }
                None
            }
        }
    }

    /// Cleans up after killed processes: their in-flight calls, tasks, files and sockets.
    pub fn reap_killed_processes(self: &Rc<Self>) {
        loop {
            let dying = {
                let state = self.state.borrow();
                let is_dying = |node: &&Node| node.process == ProcessState::Dying;
                let index = state.nodes.iter().position(|node| is_dying(&node));
                index.map(|index| (NodeId(index as u16), state.nodes[index].incarnation))
            };
            let Some((node, incarnation)) = dying else {
                return;
            };
            let is_selected =
                move |here: Here| here.node == node && here.incarnation == incarnation;
            self.finish_calls_of_dead(is_selected);
            self.finish_device_calls_of_dead(is_selected);
            self.drop_tasks(is_selected);
            // Dropping the tasks may have started new blocking calls. Discard those calls.
            let mut state = self.state.borrow_mut();
            let dropped: Vec<u64> = state
                .calls
                .iter()
                .filter(|(_, call)| is_selected(call.here))
                .map(|(id, _)| *id)
                .collect();
            let dropped: Vec<_> = dropped.iter().map(|id| state.calls.remove(id)).collect();
            let killed_in = state.node(node).killed_in.clone();
            state.trace_line(format_args!(
                "node {} is dead{}",
                node.0,
                killed_in.map_or_else(String::new, |it| format!(", struck in {it}"))
            ));
            let it = state.node_mut(node);
            it.process = ProcessState::Off;
            it.killed_at = None;
            it.operations_left = None;
            it.disks.iter_mut().for_each(|disk| disk.close_all());
            drop(state);
            drop(dropped);
            self.close_sockets(node, incarnation);
        }
    }
}
