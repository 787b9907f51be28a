//! The partitions whose checkpoint is due, but would save a recovery little work. A checkpoint costs a dozen disk writes, which is more than
//! the records of a quiet partition cost. So these partitions wait for the turns of their log directory, in order.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::schedule::Schedule;
use corelog_io::clock::Monotonic;
use corelog_io::reached::Reached;

pub struct CheckpointQueue {
    context: Rc<WriterContext>,
    /// Ordered by when each partition joined.
    waiting: Schedule,
    /// When the turn that this shard has reserved starts.
    turn: Cell<Option<Monotonic>>,
}

impl CheckpointQueue {
    pub fn new(context: &Rc<WriterContext>) -> Self {
        Self {
            context: context.clone(),
            waiting: Schedule::new(Deadline::CheckpointTurn),
            turn: Cell::new(None),
        }
    }

    /// A partition that waits already keeps its place.
    pub fn add(&self, partition: &Rc<OpenPartition>, now: Monotonic) {
        if !partition.places().awaits_checkpoint() {
            self.waiting.set(partition, now);
        }
    }

    pub fn remove(&self, partition: &OpenPartition) {
        self.waiting.remove(partition);
    }

    pub fn first(&self) -> Option<Rc<OpenPartition>> {
        self.waiting.first().map(|(_, partition)| partition)
    }

    pub fn count(&self) -> usize {
        self.waiting.count()
    }

    pub fn all(&self) -> Vec<Rc<OpenPartition>> {
        self.waiting.all()
    }

    /// Uses up a turn if one has started. Otherwise this shard holds a reservation for a later call.
    pub fn take_turn(&self, now: Monotonic) -> bool {
        let start = self.turn.get().unwrap_or_else(|| {
            let interval = Duration::from_millis(self.context.config().checkpoint_interval_ms);
            let start = self
                .context
                .log_dir()
                .checkpoint_turns()
                .reserve(now, interval);
            Reached::CheckpointPostponed.count_if(start > now);
            start
        });
        self.turn.set(Some(start).filter(|start| *start > now));
        start <= now
    }
}
