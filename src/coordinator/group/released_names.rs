//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::group::coordinator::Coordinator;
use crate::group::write::Effects;
use crate::group::write::GroupWriteId;
use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;

impl<T> Coordinator<T> {
    #[doc(hidden)]
    pub fn on_confirmed(
        &mut self,
        write: GroupWriteId,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        self.on_committed(write, now, wall)
    }
}
