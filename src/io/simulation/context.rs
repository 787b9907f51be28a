//! Tracks which simulated world, node and executor the current code runs in.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::node::NodeId;
use super::world::Shared;
use crate::test_hooks::planted::Planted;

/// Where code runs: on a node, in one of its lives (a start begins a new one).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Here {
    pub node: NodeId,
    pub life: u32,
    /// `None` in a blocking call, and in a start.
    pub executor: Option<u32>,
}

thread_local! {
    static WORLD: RefCell<Option<Rc<Shared>>> = const { RefCell::new(None) };
    static PLANTED: Cell<Option<Planted>> = const { Cell::new(None) };
    static HERE: Cell<Option<Here>> = const { Cell::new(None) };
}

/// Nothing outside a simulation.
pub(crate) fn here() -> Option<Here> {
    HERE.get()
}

/// What is planted in the world of the code that runs.
pub(crate) fn planted_here() -> Option<Planted> {
    here().and(PLANTED.get())
}

/// How often the machine of the code that runs has started anew.
pub(crate) fn boot_count() -> Option<u32> {
    let node = here()?.node;
    Some(world().state.borrow().node(node).boot_count)
}

pub(super) fn plant(planted: Option<Planted>) {
    PLANTED.set(planted);
}

/// The world of this thread. Panics where there is none: whoever asks was inside one.
pub(super) fn world() -> Rc<Shared> {
    WORLD
        .with_borrow(Clone::clone)
        .expect("what a simulation made is used inside it")
}

/// Nothing once the world is gone: what outlives it is dropped in peace.
pub(super) fn world_if_any() -> Option<Rc<Shared>> {
    WORLD
        .try_with(|world| world.borrow().clone())
        .ok()
        .flatten()
}

pub(super) fn set_world(world: Option<Rc<Shared>>) {
    WORLD.set(world);
}

/// Runs `work` as code of `here`.
pub(super) fn enter<T>(here: Here, work: impl FnOnce() -> T) -> T {
    let _back = Back(HERE.replace(Some(here)));
    work()
}

/// Runs `work` as code of no node.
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
