//! Starts and ends a coordinator's tasks, and runs its timer.

use std::rc::Rc;
use std::time::Duration;

use crate::coordinators::hosted_coordinator::HostedCoordinator;
use crate::coordinators::writes;
use corelog_io::executor;

/// The shortest wait of a coordinator's timer.
const TICK_MIN: Duration = Duration::from_millis(1);

/// Starts the tasks that run until the coordinator resigns.
pub fn start_tasks<H: HostedCoordinator>(hosted: &Rc<H>) {
    executor::spawn_local(writes::append_writes(hosted.clone())).detach();
    executor::spawn_local(keep_deadlines(hosted.clone())).detach();
}

/// Ends the coordinator and its tasks. Nothing more is appended.
pub fn resign(hosted: &impl HostedCoordinator) {
    hosted.tenure().end();
    hosted.stop();
    hosted.writer().wake();
    hosted.tenure().wake_timer();
    hosted.writer().notify_settled();
    hosted.tenure().partition().changes().notify();
}

/// Calls `tick` at each of the coordinator's deadlines.
async fn keep_deadlines<H: HostedCoordinator>(hosted: Rc<H>) {
    let tenure = hosted.tenure();
    let clock = tenure.context().clock();
    let next_deadline = || tenure.while_serving(hosted.next_deadline());
    while !tenure.has_resigned() {
        tenure.timer.set(next_deadline());
        match tenure.timer.get() {
            None => tenure.earlier.wait().await,
            Some(deadline) => {
                let wait = deadline.since(clock.monotonic()).max(TICK_MIN);
                let _elapsed = executor::timeout(wait, tenure.earlier.wait()).await;
            }
        }
        if next_deadline().is_some_and(|deadline| deadline <= clock.monotonic()) {
            hosted.tick();
        }
    }
}
