//! The appends of a coordinator that are in flight. `writes` starts and completes them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::call::Call;
use crate::command::AppendReply;
use crate::coordinators::late_appends::LateAppends;
use crate::hosted::token::AppendReceipt;
use crate::reply_group::ReplySlot;
use crate::write::intake::Intake;
use corelog_io::event::{Event, Signal};

/// A batch that waits for its acknowledgement.
pub(super) struct OwnAppend<W> {
    pub writes: Vec<W>,
    pub size_bytes: usize,
    pub receipt: AppendReceipt,
    pub done: Call<Vec<AppendReply>>,
    /// Another recipient of the append's result, besides the coordinator: the sender of a transaction marker.
    pub forward_to: Option<ReplySlot<AppendReply>>,
}

/// Appends one coordinator's batches and tracks their acks. `W` is the id by which the coordinator identifies a write.
pub struct StateWriter<W> {
    pub(super) intake: Rc<Intake>,
    pub(super) has_writes: Signal,
    /// The batches that are appended and not yet acknowledged, in log order.
    pub(super) appends: RefCell<VecDeque<OwnAppend<W>>>,
    pub(super) is_awaiting_acks: Cell<bool>,
    /// The batches that are in the log but timed out before the ISR acknowledged them. They precede all of `appends` in the log.
    pub(super) late: RefCell<LateAppends<W>>,
    pub(super) is_awaiting_late: Cell<bool>,
    pub(super) settled: Event,
}

impl<W> StateWriter<W> {
    pub fn new(intake: &Rc<Intake>) -> Self {
        Self {
            intake: intake.clone(),
            has_writes: Signal::new(),
            appends: RefCell::default(),
            is_awaiting_acks: Cell::new(false),
            late: RefCell::default(),
            is_awaiting_late: Cell::new(false),
            settled: Event::new(),
        }
    }

    /// Wakes the writer task, which takes the coordinator's batches at the end of this event-loop iteration.
    pub fn wake(&self) {
        self.has_writes.raise();
    }

    pub fn intake(&self) -> &Rc<Intake> {
        &self.intake
    }

    /// Wakes `settle`, so that it checks again whether all of the coordinator's writes are finished.
    pub fn notify_settled(&self) {
        self.settled.notify();
    }
}
