//! Runs the cryptography of clients' TLS handshakes off the executors, on threads of low priority.
//!
//! An RSA signature takes longer than most requests, so a flood of handshakes on a shard would delay established clients. A step is one call that
//! lets rustls process received handshake bytes. Each executor has one step in flight; its other handshakes wait in order, until their deadline.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam::channel::{Receiver, Sender, unbounded};

use crate::executor::sleep;
use crate::mesh::{ForeignSender, foreign_queue};
use crate::sync::fifo_lock::FifoLock;

const CORES_PER_THREAD: usize = 4;

/// The nice value of the handshake threads. When one competes with a fully busy shard for a core, it gets a quarter of the CPU time.
const NICE: libc::c_int = 5;

/// With `HandshakePriority::Paced`, an executor pauses its handshakes for this long after it has spent this much time on them. It does not pause
/// after every step, because on a busy machine each pause adds a wait for the CPU.
const PAUSE: Duration = Duration::from_millis(5);

/// Where a handshake's cryptography runs. Handshakes between nodes do not use the low-priority threads, which starve on an overloaded machine.
#[derive(Clone, Copy, Debug)]
pub enum HandshakePriority {
    /// On the handshake threads.
    Low,
    /// On the executor, one handshake step at a time, using at most about half of the executor's time.
    Paced,
    /// On the executor, at once. For connections that this node opens, whose number it controls.
    Immediate,
}

type Processed = (Box<rustls::Connection>, Result<(), rustls::Error>);
type Step = (Box<rustls::Connection>, ForeignSender<Processed>);

/// The work queue of the handshake threads. It holds one step per executor, plus the steps of handshakes that have timed out. `None` if no
/// thread could be started.
static STEPS: OnceLock<Option<Sender<Step>>> = OnceLock::new();

thread_local! {
    static STEP_LOCK: Rc<FifoLock> = Rc::default();
    static WORK_SINCE_PAUSE: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Starts the handshake threads, which run until the process exits. They inherit the caller's CPU affinity, so call this first from a thread
/// that is not pinned to a core.
pub fn start() {
    // Warm up the random generator now. Its first use collects entropy, which would stall an executor or make a handshake time out.
    aws_lc_rs::rand::fill(&mut [0]).expect("the system has a source of randomness");
    steps();
}

/// How many threads [`start`] starts.
pub fn thread_count() -> usize {
    let core_count = thread::available_parallelism().map_or(1, usize::from);
    core_count.div_ceil(CORES_PER_THREAD)
}

fn steps() -> Option<&'static Sender<Step>> {
    let spawn_all = || {
        let (sender, steps) = unbounded();
        let spawn = |index| {
            let steps = Receiver::clone(&steps);
            thread::Builder::new()
                .name(format!("tls-{index}"))
                .spawn(move || work(&steps))
        };
        let started_count = (0..thread_count()).flat_map(spawn).count();
        (started_count > 0).then_some(sender)
    };
    STEPS.get_or_init(spawn_all).as_ref()
}

/// Runs one handshake step: rustls processes the bytes that it has received. `priority` decides on which thread.
pub(crate) async fn process(
    tls: Box<rustls::Connection>,
    priority: HandshakePriority,
) -> Processed {
    let threads = match priority {
        HandshakePriority::Low => steps(),
        HandshakePriority::Paced => None,
        HandshakePriority::Immediate => return process_here(tls),
    };
    let step_lock = STEP_LOCK.with(Rc::clone);
    let _guard = step_lock.take().await;
    let Some(steps) = threads else {
        let started = Instant::now();
        let processed = process_here(tls);
        WORK_SINCE_PAUSE.set(WORK_SINCE_PAUSE.get() + started.elapsed());
        if WORK_SINCE_PAUSE.get() >= PAUSE {
            sleep(PAUSE).await;
            WORK_SINCE_PAUSE.set(Duration::ZERO);
        }
        return processed;
    };
    let (reply, mut processed) = foreign_queue(1);
    steps
        .send((tls, reply))
        .expect("the handshake threads never end");
    processed
        .recv()
        .await
        .expect("a handshake thread answers every step")
}

fn process_here(mut tls: Box<rustls::Connection>) -> Processed {
    let processed = tls.process_new_packets().map(drop);
    (tls, processed)
}

fn work(steps: &Receiver<Step>) {
    // SAFETY: all zeros is a valid `sched_param`, and on Linux both calls affect only this thread. If they fail, it keeps its priority.
    unsafe {
        // With SCHED_BATCH, this thread does not preempt a shard when it wakes up.
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
        libc::nice(NICE);
    }
    for (tls, reply) in steps {
        let _abandoned = reply.try_send(process_here(tls));
    }
}
