//! The threads that make one executor's file calls.
//!
//! A thread starts when a call finds none idle, so the limits of the queues ([`QueueId`]) and [`DiskThreads`] bound their number. The threads
//! inherit the executor's CPU affinity: as with io_uring, a shard's core does the work of that shard's I/O.

use std::collections::VecDeque;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};
use std::{io, mem, ptr, thread};

use rustc_hash::FxHashMap;
use rustix::event::{EventfdFlags, eventfd};
use slab::Slab;

use super::Completions;
use super::file_call::{self, QueueId};
use crate::driver::request::FileRequest;
use crate::driver::tied_files::Registration;
use crate::executor::thread_limit::DiskThreads;

/// A thread exits after this time without a call, unless it is the last idle one.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// After the system has refused a thread, calls share the existing threads for this long.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(100);

const STACK_BYTES: usize = 256 * 1024;

struct Call {
    key: usize,
    queue: QueueId,
    request: FileRequest,
}

struct Finished {
    thread: usize,
    key: usize,
    queue: QueueId,
    result: i32,
}

struct Shared {
    finished: Mutex<Vec<Finished>>,
    /// Written when `finished` stops being empty.
    event: OwnedFd,
    /// Keeps the data directories locked until the last thread has exited.
    _registration: Registration,
}

#[derive(Default)]
struct Queue {
    /// The calls that run, or are in `FileThreads::admitted`.
    admitted_count: usize,
    waiting: VecDeque<Call>,
}

/// Dropping this discards the calls that have not started. Each thread exits after its current call.
pub(super) struct FileThreads {
    shared: Arc<Shared>,
    threads: Slab<SyncSender<Call>>,
    /// The idle threads, and since when. The last one gets the next call, so that surplus threads stay idle and exit.
    idle: VecDeque<(usize, Instant)>,
    queues: FxHashMap<QueueId, Queue>,
    /// The calls that are within their queue's limit, and have no thread yet.
    admitted: VecDeque<Call>,
    refused_at: Option<Instant>,
    limit: Option<DiskThreads>,
}

impl FileThreads {
    /// Starts one thread, so that calls make progress even if the system refuses all further threads.
    pub fn new(limit: Option<DiskThreads>) -> io::Result<Self> {
        let mut threads = Self {
            shared: Arc::new(Shared {
                finished: Mutex::default(),
                event: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
                _registration: Registration::of_threads(),
            }),
            threads: Slab::new(),
            idle: VecDeque::new(),
            queues: FxHashMap::default(),
            admitted: VecDeque::new(),
            refused_at: None,
            limit,
        };
        let first = threads.spawn()?;
        threads.idle.push_back((first, Instant::now()));
        Ok(threads)
    }

    /// The eventfd that is written when `collect` has something to return.
    pub fn event(&self) -> BorrowedFd<'_> {
        self.shared.event.as_fd()
    }

    pub fn push(&mut self, request: FileRequest, key: usize) {
        let call = Call {
            key,
            queue: QueueId::of(&request),
            request,
        };
        let queue = self.queues.entry(call.queue.clone()).or_default();
        if queue.admitted_count < call.queue.running_count_max(self.limit) {
            queue.admitted_count += 1;
            self.admitted.push_back(call);
        } else {
            queue.waiting.push_back(call);
        }
    }

    /// Gives each admitted call a thread. If none is available, returns when to try again.
    pub fn start_queued(&mut self) -> Option<Duration> {
        while let Some(call) = self.admitted.pop_front() {
            let Some(thread) = self.free_thread() else {
                self.admitted.push_front(call);
                return Some(SHORTAGE_PAUSE);
            };
            let is_sent = self.threads[thread].try_send(call).is_ok();
            assert!(is_sent, "an idle thread accepts a call");
        }
        while self.idle.len() > 1 && self.idle[0].1.elapsed() > IDLE_TIME_MAX {
            self.threads.remove(self.idle[0].0);
            self.idle.pop_front();
        }
        None
    }

    pub fn collect(&mut self, done: &mut Completions) {
        for call in self.shared.finished().drain(..) {
            done.push_back((call.key, call.result));
            self.idle.push_back((call.thread, Instant::now()));
            let queue = self.queues.get_mut(&call.queue);
            let queue = queue.expect("a queue lasts while its calls run");
            match queue.waiting.pop_front() {
                Some(next) => self.admitted.push_back(next),
                None if queue.admitted_count > 1 => queue.admitted_count -= 1,
                None => drop(self.queues.remove(&call.queue)),
            }
        }
    }

    fn free_thread(&mut self) -> Option<usize> {
        static WARNING: Once = Once::new();
        if let Some((thread, _since)) = self.idle.pop_back() {
            return Some(thread);
        }
        let is_at_limit =
            (self.limit).is_some_and(|limit| self.threads.len() >= limit.thread_count);
        let was_refused = (self.refused_at).is_some_and(|time| time.elapsed() < SHORTAGE_PAUSE);
        if is_at_limit || was_refused {
            return None;
        }
        let thread = self.spawn().inspect_err(|error| {
            self.refused_at = Some(Instant::now());
            WARNING.call_once(|| {
                tracing::warn!(%error, "cannot start another thread for disk I/O, so fewer operations run at once: raise the limit on threads (ulimit -u, --pids-limit or TasksMax)");
            });
        });
        thread.ok()
    }

    fn spawn(&mut self) -> io::Result<usize> {
        let (sender, calls) = mpsc::sync_channel(1);
        let (shared, thread) = (Arc::clone(&self.shared), self.threads.vacant_key());
        thread::Builder::new()
            .name("disk-io".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || shared.serve(thread, calls))?;
        Ok(self.threads.insert(sender))
    }
}

impl Shared {
    fn finished(&self) -> MutexGuard<'_, Vec<Finished>> {
        self.finished.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, thread: usize, calls: Receiver<Call>) {
        block_signals();
        for Call {
            key,
            queue,
            request,
        } in calls
        {
            // This also drops the request, so a task that sees the result is again the only owner of its file and buffer.
            let result = file_call::perform(request);
            let mut finished = self.finished();
            let is_first = finished.is_empty();
            finished.push(Finished {
                thread,
                key,
                queue,
                result,
            });
            drop(finished);
            if is_first {
                let written = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
                written.expect("the eventfd's counter is far from its limit");
            }
        }
    }
}

/// Leaves signals to the other threads. Here a signal could interrupt a sync, or wait behind a hung disk.
fn block_signals() {
    let mut all = mem::MaybeUninit::uninit();
    // SAFETY: `sigfillset` initialises the set, and the mask affects only this thread.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_BLOCK, all.as_ptr(), ptr::null_mut());
    }
}
