//! Tracks which simulated world, node and executor the current code runs in.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::node::NodeId;
use super::world::Shared;
use crate::test_hooks::planted::Planted;

/// Identifies where code runs: the node, the incarnation of its process, and the executor. Each process start is a new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Here {
    pub node: NodeId,
    pub incarnation: u32,
    /// `None` in a blocking call and during the node's startup.
    pub executor: Option<u32>,
}

thread_local! {
    static WORLD: RefCell<Option<Rc<Shared>>> = const { RefCell::new(None) };
    static PLANTED: Cell<Option<Planted>> = const { Cell::new(None) };
    static HERE: Cell<Option<Here>> = const { Cell::new(None) };
}

/// Returns `None` outside a simulation.
pub(crate) fn here() -> Option<Here> {
    HERE.get()
}

/// Returns the deliberate bug that is enabled in the current world, if any.
pub(crate) fn planted_here() -> Option<Planted> {
    here().and(PLANTED.get())
}

/// Returns how often the current node's machine has rebooted.
pub(crate) fn boot_count() -> Option<u32> {
    let node = here()?.node;
    Some(world().state.borrow().node(node).boot_count)
}

/// Whether the running code belongs to a node none of whose disks a test has tampered with.
pub fn are_disks_untouched() -> bool {
    here().is_some_and(|here| {
        !world()
            .state
            .borrow()
            .node(here.node)
            .disks
            .is_any_tampered()
    })
}

/// Counts the mounts of the current node's disk that holds `path`, from 1.
pub(crate) fn mount_number(path: &std::path::Path) -> Option<u32> {
    let (node, world) = (here()?.node, world());
    let state = world.state.borrow();
    let node = state.node(node);
    let remounts = node.remount_counts.get(&node.disks.id_of(path));
    Some(1 + remounts.copied().unwrap_or(0))
}

pub(super) fn plant(planted: Option<Planted>) {
    PLANTED.set(planted);
}

/// Returns this thread's world. Panics if there is none, because only simulated objects call this.
pub(super) fn world() -> Rc<Shared> {
    WORLD
        .with_borrow(Clone::clone)
        .expect("what a simulation made is used inside it")
}

/// Returns `None` after the world is dropped, so that objects that outlive the world can be dropped without a panic.
pub(super) fn world_if_any() -> Option<Rc<Shared>> {
    WORLD
        .try_with(|world| world.borrow().clone())
        .ok()
        .flatten()
}

pub(super) fn set_world(world: Option<Rc<Shared>>) {
    WORLD.set(world);
}

/// Runs `work` in the context `here`.
pub(super) fn enter<T>(here: Here, work: impl FnOnce() -> T) -> T {
    let _back = Back(HERE.replace(Some(here)));
    work()
}

/// Runs `work` outside the context of any node.
pub(super) fn outside(work: impl FnOnce()) {
    let _back = Back(HERE.take());
    work();
}

struct Back(Option<Here>);

impl Drop for Back {
    fn drop(&mut self) {
        HERE.set(self.0);
    }
}
