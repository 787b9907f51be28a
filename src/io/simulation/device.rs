//! Simulates asynchronous file I/O, which uses io_uring outside the simulation.
//!
//! A request takes effect when it completes. If the process is killed, a request in flight may be applied fully, partly or not at all.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};

use rand::RngExt;
use rand::rngs::StdRng;

use super::context::{Here, here, world};
use super::disk::{ChangeMark, Inode};
use super::disks::DiskId;
use super::files::{Fate, Operation, SimulatedFile, SimulatedOpen};
use super::schedule::Due;
use super::world::{Shared, State};

const REQUEST_NS_MIN: u64 = 10_000;
const REQUEST_NS_MAX: u64 = 400_000;
/// The maximum latency of a sync, which is slower than other requests.
const SYNC_NS_MAX: u64 = 4_000_000;

enum Request {
    Write {
        position: u64,
        bytes: Arc<[u8]>,
    },
    Read {
        position: u64,
        len_bytes: usize,
    },
    Resize {
        size_bytes: u64,
    },
    Allocate {
        size_bytes: u64,
    },
    /// Syncs the changes that had completed when the request was submitted.
    Sync {
        mark: ChangeMark,
    },
}

impl Request {
    fn operation(&self) -> Operation {
        match self {
            Self::Write { .. } => Operation::Write,
            Self::Read { .. } => Operation::Read,
            Self::Resize { .. } => Operation::Resize,
            Self::Allocate { .. } => Operation::Allocate,
            Self::Sync { .. } => Operation::Sync,
        }
    }

    fn describe(&self, path: &Path) -> String {
        match self {
            Self::Write { position, bytes } => {
                format!("{} bytes at {position} of {}", bytes.len(), path.display())
            }
            Self::Read { position, .. } => format!("at {position} of {}", path.display()),
            Self::Resize { size_bytes } | Self::Allocate { size_bytes } => {
                format!("{} to {size_bytes}", path.display())
            }
            Self::Sync { .. } => path.display().to_string(),
        }
    }
}

/// The result of a request: a byte count, or the bytes that were read.
enum Done {
    Bytes(usize),
    Read(Vec<u8>),
}

type Answer = Rc<RefCell<(Option<io::Result<Done>>, Option<Waker>)>>;

/// A request in flight.
pub(super) struct DeviceCall {
    here: Here,
    disk: DiskId,
    inode: Inode,
    path: PathBuf,
    request: Request,
    answer: Answer,
}

/// A simulated file that an executor has opened for asynchronous I/O.
#[derive(Debug)]
pub(crate) struct DeviceFile {
    file: SimulatedFile,
    here: Here,
    inode: Inode,
}

impl DeviceFile {
    pub async fn open(path: &Path, open: SimulatedOpen) -> io::Result<Self> {
        wait(REQUEST_NS_MAX).await;
        let file = open.open(path)?;
        let inode = file.inode();
        Ok(Self {
            file,
            here: here().expect("files are opened by a node"),
            inode,
        })
    }

    pub fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.file.stat()?.size_bytes)
    }

    pub fn free_bytes(&self) -> u64 {
        let world = world();
        let state = world.state.borrow();
        let disk = &state.node(self.here.node).disks[self.file.disk()];
        disk.capacity_bytes().saturating_sub(disk.used_bytes())
    }

    /// Returns the number of bytes written.
    pub async fn write(&self, position: u64, bytes: &[u8]) -> io::Result<usize> {
        let bytes = Arc::from(bytes);
        match self.ask(Request::Write { position, bytes }).await? {
            Done::Bytes(written_bytes) => Ok(written_bytes),
            Done::Read(_) => unreachable!("it was a write"),
        }
    }

    pub async fn read(&self, position: u64, len_bytes: usize) -> io::Result<Vec<u8>> {
        match self
            .ask(Request::Read {
                position,
                len_bytes,
            })
            .await?
        {
            Done::Read(bytes) => Ok(bytes),
            Done::Bytes(_) => unreachable!("it was a read"),
        }
    }

    pub async fn truncate(&self, size_bytes: u64) -> io::Result<()> {
        self.ask(Request::Resize { size_bytes }).await.map(drop)
    }

    pub async fn allocate(&self, size_bytes: u64) -> io::Result<()> {
        self.ask(Request::Allocate { size_bytes }).await.map(drop)
    }

    pub async fn sync(&self) -> io::Result<()> {
        let mark = {
            let world = world();
            let state = world.state.borrow();
            state.node(self.here.node).disks[self.file.disk()].mark(self.inode)
        };
        self.ask(Request::Sync { mark }).await.map(drop)
    }

    async fn ask(&self, request: Request) -> io::Result<Done> {
        let answer = Answer::default();
        let world = world();
        {
            let state = &mut *world.state.borrow_mut();
            if !state.runs(self.here) {
                return Err(io::Error::other("the process was killed"));
            }
            if let Request::Sync { .. } = request
                && state
                    .node(self.here.node)
                    .failed_syncs
                    .contains(&(self.file.disk(), self.inode))
            {
                let path = self.file.path().display();
                state.fail(format!(
                    "{path} was synced again after a failed sync, which cannot make the data \
                     durable"
                ));
            }
            // As in the kernel, a request in flight keeps its file open.
            let disk = self.file.disk();
            state.node_mut(self.here.node).disks[disk].note_opened(self.inode);
            let longest_ns = match request {
                Request::Sync { .. } => SYNC_NS_MAX,
                _ => REQUEST_NS_MAX,
            };
            let mut after_ns = state.rng.random_range(REQUEST_NS_MIN..longest_ns);
            let faults = state.node(self.here.node).faults_of(disk);
            let is_segment_write = matches!(request, Request::Write { .. })
                && self
                    .file
                    .path()
                    .extension()
                    .is_some_and(|name| name == "log")
                && !self.file.path().ends_with("metadata.log");
            let share = if is_segment_write {
                faults.stalls.max(faults.segment_write_stalls)
            } else {
                faults.stalls
            };
            if state.rng.random_bool(share) {
                let most_ns = u64::try_from(faults.stall.as_nanos()).unwrap_or(u64::MAX / 4);
                after_ns += state.rng.random_range(0..=most_ns);
            }
            let id = state.next_call;
            state.next_call += 1;
            let call = DeviceCall {
                here: self.here,
                disk,
                inode: self.inode,
                path: self.file.path().to_owned(),
                request,
                answer: Rc::clone(&answer),
            };
            state.device_calls.insert(id, call);
            let here = self.here;
            let complete = move |world: &Rc<Shared>| {
                world.unless_hung(
                    here,
                    Some(disk),
                    Box::new(move |world| world.complete_device_call(id)),
                );
            };
            let at = state.now_ns + after_ns;
            state.schedule.at(at, Due::Run(Box::new(complete)));
        }
        poll_fn(|cx| {
            let (done, waker) = &mut *answer.borrow_mut();
            match done.take() {
                Some(done) => Poll::Ready(done),
                None => {
                    *waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}

async fn wait(longest_ns: u64) {
    let until_ns = {
        let world = world();
        let state = &mut *world.state.borrow_mut();
        state.now_ns + state.rng.random_range(REQUEST_NS_MIN..longest_ns)
    };
    super::schedule::wait_until(until_ns).await;
}

impl Shared {
    fn complete_device_call(self: &Rc<Self>, id: u64) {
        let waker = {
            let state = &mut *self.state.borrow_mut();
            let Some(call) = state.device_calls.remove(&id) else {
                return;
            };
            let done = call.perform(state);
            let node = state.node_mut(call.here.node);
            if let (Request::Sync { .. }, Err(_)) = (&call.request, &done) {
                node.failed_syncs.insert((call.disk, call.inode));
            }
            node.disks[call.disk].note_closed(call.inode);
            let (answer, waker) = &mut *call.answer.borrow_mut();
            *answer = Some(done);
            waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Completes the requests that a killed process had already submitted to the device.
    pub(super) fn finish_device_calls_of_dead(&self, is_selected: impl Fn(Here) -> bool) {
        let state = &mut *self.state.borrow_mut();
        let ids: Vec<u64> = state
            .device_calls
            .iter()
            .filter(|(_, call)| is_selected(call.here))
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            if let Some(call) = state.device_calls.remove(&id) {
                call.happen_or_not(state);
            }
        }
    }
}

impl DeviceCall {
    fn perform(&self, state: &mut State) -> io::Result<Done> {
        let operation = self.request.operation();
        let fate = state.fate(
            self.here,
            self.disk,
            operation,
            &self.request.describe(&self.path),
        );
        if let Request::Write { bytes, .. } = &self.request {
            state.trace.note(crc32fast::hash(bytes));
        }
        let half = match fate {
            Fate::Happens => return self.happen(state),
            Fate::FailsAfter(error) => return self.happen(state).and(Err(error)),
            // After a failed sync the bytes stay in the device: with O_DIRECT, the kernel has no dirty page that it could discard.
            Fate::Fails(error) => return Err(error),
            Fate::FailsHalf(error) => Some(error),
            Fate::Short => None,
        };
        let State { nodes, rng, .. } = state;
        let node = &mut nodes[self.here.node.index()];
        match (&self.request, half) {
            (Request::Write { position, bytes }, Some(error)) => {
                node.disks[self.disk]
                    .write_torn(self.inode, *position, bytes, || rng.random_bool(0.5));
                Err(error)
            }
            (_, Some(error)) => Err(error),
            (Request::Write { position, bytes }, None) => {
                let some = rng.random_range(0..bytes.len());
                let now_ms = node.clock.now().0;
                node.disks[self.disk].write(self.inode, *position, &bytes[..some], now_ms)?;
                Ok(Done::Bytes(some))
            }
            (_, None) => match self.happen(state)? {
                Done::Read(mut bytes) if !bytes.is_empty() => {
                    let some = state.rng.random_range(0..bytes.len());
                    bytes.truncate(some);
                    Ok(Done::Read(bytes))
                }
                done => Ok(done),
            },
        }
    }

    fn happen(&self, state: &mut State) -> io::Result<Done> {
        let node = state.node_mut(self.here.node);
        let now_ms = node.clock.now().0;
        let disk = &mut node.disks[self.disk];
        match &self.request {
            Request::Write { position, bytes } => {
                disk.write(self.inode, *position, bytes, now_ms)?;
                Ok(Done::Bytes(bytes.len()))
            }
            Request::Read {
                position,
                len_bytes,
            } => {
                let mut bytes = vec![0; *len_bytes];
                let read_bytes = disk.read(self.inode, *position, &mut bytes)?;
                bytes.truncate(read_bytes);
                Ok(Done::Read(bytes))
            }
            Request::Resize { size_bytes } => disk
                .resize(self.inode, *size_bytes, now_ms)
                .map(|()| Done::Bytes(0)),
            Request::Allocate { size_bytes } => disk
                .allocate(self.inode, *size_bytes, now_ms)
                .map(|()| Done::Bytes(0)),
            Request::Sync { mark } => {
                disk.sync_file(self.inode, *mark);
                Ok(Done::Bytes(0))
            }
        }
    }

    /// Applies a request of a dead process fully, partly or not at all.
    fn happen_or_not(&self, state: &mut State) {
        match state.rng.random_range(0..3) {
            0 => {}
            1 => {
                // The process is dead, so no task receives the result.
                let _unheard = self.happen(state);
            }
            _ => {
                if let Request::Write { position, bytes } = &self.request {
                    let State { nodes, rng, .. } = state;
                    let rng: &mut StdRng = rng;
                    nodes[self.here.node.index()].disks[self.disk].write_torn(
                        self.inode,
                        *position,
                        bytes,
                        || rng.random_bool(0.5),
                    );
                }
            }
        }
    }
}
