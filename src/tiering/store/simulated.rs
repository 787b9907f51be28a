//! A store in memory that all nodes of a simulated cluster share. Its seed decides every delay and fault.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;

use corelog_base::model::TimestampMs;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;

use super::request::{Request, Response};
use super::{Backend, Listed, Sizes, Store};
use crate::error::Failure;
use crate::key::Key;

const SIZES: Sizes = Sizes {
    part_bytes: 16 * 1024,
    // One part at a time, because a simulated request runs only while it is awaited.
    upload_parts_max: 1,
    page_segments_max: 3,
    listing_objects_max: 16,
};

const UPLOAD_PART_COUNT: usize = 4;

/// A delayed write or deletion (see `late_share`) takes effect within this many further calls.
const LATE_CALLS_MAX: u64 = 60;

/// How often a transfer recomputes its share of the bandwidth, if `link_bytes_per_second` is set.
const LINK_STEP: Duration = Duration::from_millis(100);

/// The faults to inject. Each `_share` field is a probability per call.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StoreFaults {
    /// The request and the response are each delayed by up to this time.
    pub delay_max: Duration,
    /// The call fails and has no effect.
    pub error_share: f64,
    /// The call times out and has no effect.
    pub hang_share: f64,
    /// The call takes effect and then fails.
    pub lost_answer_share: f64,
    /// The call fails, and takes effect some calls later. So does a call whose node dies before the request arrives.
    pub late_share: f64,
    /// The bodies of all requests and responses share a link of this speed.
    pub link_bytes_per_second: Option<u64>,
    /// Every call that needs this permission is denied.
    pub missing_permission: Option<StorePermission>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorePermission {
    Read,
    Write,
    List,
    Delete,
    Abort,
}

impl StorePermission {
    pub const ALL: [Self; 5] = [
        Self::Read,
        Self::Write,
        Self::List,
        Self::Delete,
        Self::Abort,
    ];

    fn needed_for(key: &Key, request: &Request) -> &'static [Self] {
        match request {
            Request::Get { .. } | Request::Size => &[Self::Read],
            Request::Put { .. }
            | Request::PutDamaged
            | Request::Begin { .. }
            | Request::Part { .. } => &[Self::Write],
            Request::Complete { .. } | Request::Copy { .. } => &[Self::Read, Self::Write],
            Request::Delete if key.upload_target().is_some() => {
                &[Self::Read, Self::Abort, Self::Delete]
            }
            Request::Delete | Request::DeleteWithoutAbort => &[Self::Delete],
            Request::List { .. } | Request::Folders => &[Self::List],
        }
    }
}

/// A shared handle to a simulated store. Clones refer to the same objects.
#[derive(Clone)]
pub struct SimulatedStore(Arc<Mutex<State>>);

struct State {
    random: u64,
    faults: StoreFaults,
    objects: BTreeMap<Key, (Bytes, TimestampMs)>,
    call_count: u64,
    /// Counts the transfers that share the link's bandwidth: each holds a clone.
    link_users: Arc<()>,
    /// The delayed requests, each with the number of the call before which it takes effect.
    late: Vec<(u64, Sent)>,
}

struct Sent {
    key: Key,
    request: Request,
    at: TimestampMs,
}

/// A request on its way to the store. If it is dropped, a write or deletion still takes effect some calls later.
struct InFlightRequest(SimulatedStore, Option<Sent>);

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        let Some(mut sent) = self.1.take() else {
            return;
        };
        match &mut sent.request {
            Request::Put { memory, .. } => *memory = None,
            Request::Begin { .. }
            | Request::Complete { .. }
            | Request::Copy { .. }
            | Request::Delete
            | Request::DeleteWithoutAbort => {}
            // Reads change nothing, and a late part would not matter, because no upload completes after a failed part.
            Request::Part { .. }
            | Request::Get { .. }
            | Request::Size
            | Request::PutDamaged
            | Request::List { .. }
            | Request::Folders => return,
        }
        let mut state = self.0.lock();
        let due = state.call_count + 1 + state.draw() % LATE_CALLS_MAX;
        state.late.push((due, sent));
    }
}

impl SimulatedStore {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            random: seed,
            faults: StoreFaults::default(),
            objects: BTreeMap::new(),
            call_count: 0,
            link_users: Arc::default(),
            late: Vec::new(),
        })))
    }

    /// A client for one start of one node. Its calls must run on an executor, unless no fault is set.
    pub fn connect(&self) -> Store {
        let backend = Backend::Simulated(self.clone());
        Store::new("simulated://".into(), backend, SIZES, UPLOAD_PART_COUNT)
    }

    pub fn set_faults(&self, faults: StoreFaults) {
        self.lock().faults = faults;
    }

    /// Applies all delayed writes and deletions now. Returns their number.
    pub fn land_late_changes(&self) -> usize {
        self.lock().land(u64::MAX)
    }

    /// All objects and unfinished uploads, in order.
    pub fn keys(&self) -> Vec<Key> {
        self.lock().objects.keys().cloned().collect()
    }

    pub fn object(&self, key: &Key) -> Option<Bytes> {
        self.lock().objects.get(key).map(|(bytes, _)| bytes.clone())
    }

    /// Overwrites or removes an object, as damage would.
    pub fn replace(&self, key: &Key, bytes: Option<Bytes>) {
        let objects = &mut self.lock().objects;
        match bytes {
            Some(bytes) => objects.insert(key.clone(), (bytes, TimestampMs(0))),
            None => objects.remove(key),
        };
    }

    pub fn call_count(&self) -> u64 {
        self.lock().call_count
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn perform(self, key: Key, request: Request) -> Result<Response, Failure> {
        let (fate, [outward, back]) = self.lock().begin_call();
        let failure = |what: &str| Err(Failure::Other(format!("simulated {what}")));
        match fate {
            Fate::Error => {
                pause(outward).await;
                return failure("error");
            }
            Fate::Hang => {
                sleep(request.idle_max()).await;
                let seconds = request.idle_max().as_secs();
                return Err(Failure::TimedOut { seconds });
            }
            Fate::Answer | Fate::LostAnswer | Fate::Late => {}
        }
        self.pass_link(request.body_bytes()).await;
        let missing = self.lock().faults.missing_permission;
        if let Some(missing) =
            missing.filter(|missing| StorePermission::needed_for(&key, &request).contains(missing))
        {
            pause(outward).await;
            return Err(Failure::Denied(format!("simulated lack of {missing:?}")));
        }
        let at = Clock::system().now();
        let mut travelling = InFlightRequest(self.clone(), Some(Sent { key, request, at }));
        pause(outward).await;
        let Some(sent) = travelling.1.take_if(|_| fate != Fate::Late) else {
            return failure("broken connection");
        };
        let response = self.lock().apply(sent);
        pause(back).await;
        if fate == Fate::LostAnswer {
            return failure("lost answer");
        }
        if let Ok(Response::Bytes(bytes)) = &response {
            self.pass_link(bytes.len() as u64).await;
        }
        response
    }

    async fn pass_link(&self, size_bytes: u64) {
        let (users, mut left_bytes) = (self.lock().link_users.clone(), size_bytes as f64);
        loop {
            let Some(link_rate) = self.lock().faults.link_bytes_per_second else {
                return;
            };
            let rate = link_rate as f64 / (Arc::strong_count(&users) - 1) as f64;
            let step_bytes = rate * LINK_STEP.as_secs_f64();
            if left_bytes < step_bytes {
                return pause(Duration::from_secs_f64(left_bytes / rate)).await;
            }
            sleep(LINK_STEP).await;
            left_bytes -= step_bytes;
        }
    }
}

async fn pause(delay: Duration) {
    if !delay.is_zero() {
        sleep(delay).await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Answer,
    Error,
    Hang,
    LostAnswer,
    Late,
}

impl State {
    /// SplitMix64.
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// A random number that is at least 0 and below 1.
    fn draw_share(&mut self) -> f64 {
        (self.draw() >> 11) as f64 / (1u64 << 53) as f64
    }

    fn begin_call(&mut self) -> (Fate, [Duration; 2]) {
        self.call_count += 1;
        self.land(self.call_count);
        let faults = self.faults;
        let shares = [
            (Fate::Error, faults.error_share),
            (Fate::Hang, faults.hang_share),
            (Fate::LostAnswer, faults.lost_answer_share),
            (Fate::Late, faults.late_share),
        ];
        let fault = shares
            .into_iter()
            .find(|(_, share)| self.draw_share() < *share);
        let delays = [(); 2].map(|()| faults.delay_max.mul_f64(self.draw_share()));
        (fault.map_or(Fate::Answer, |(fate, _)| fate), delays)
    }

    fn land(&mut self, call_number: u64) -> usize {
        let due: Vec<_> = self
            .late
            .extract_if(.., |(due, _)| *due <= call_number)
            .collect();
        let count = due.len();
        for (_, sent) in due {
            let _unanswered = self.apply(sent);
        }
        count
    }

    fn bytes_of(&self, key: &Key) -> Result<Bytes, Failure> {
        let (bytes, _) = self.objects.get(key).ok_or(Failure::NotFound)?;
        Ok(bytes.clone())
    }

    /// Executes a request. The parts of an unfinished multipart upload accumulate in its marker object.
    fn apply(&mut self, Sent { key, request, at }: Sent) -> Result<Response, Failure> {
        let (written_key, bytes) = match request {
            Request::Get { range, .. } => {
                let bytes = self.bytes_of(&key)?;
                let range = range.unwrap_or(0..u64::MAX);
                let [start, end] =
                    [range.start, range.end].map(|at| at.min(bytes.len() as u64) as usize);
                return Ok(Response::Bytes(bytes.slice(start..end)));
            }
            Request::Size => return Ok(Response::Size(self.bytes_of(&key)?.len() as u64)),
            Request::Put { buffers, .. } => (key, buffers.concat().into()),
            Request::Begin { marker } => (marker, Bytes::new()),
            Request::Part {
                upload, buffers, ..
            } => {
                let parts = [vec![self.bytes_of(&upload.marker)?], buffers].concat();
                (upload.marker, parts.concat().into())
            }
            Request::Complete { upload, .. } => {
                let (bytes, _) = self
                    .objects
                    .remove(&upload.marker)
                    .ok_or(Failure::NotFound)?;
                (key, bytes)
            }
            Request::Copy { to } => (to, self.bytes_of(&key)?),
            Request::PutDamaged => return Ok(Response::Done),
            Request::Delete | Request::DeleteWithoutAbort => {
                self.objects.remove(&key);
                return Ok(Response::Done);
            }
            Request::List { after, count_max } => {
                let objects = self.objects_in(&key, after).take(count_max);
                return Ok(Response::Objects(objects.collect()));
            }
            Request::Folders => {
                let prefix_bytes = key.as_prefix().len();
                let folder_of = |object: Listed| {
                    Some(key.join(object.key.as_str()[prefix_bytes..].split_once('/')?.0))
                };
                let mut folders: Vec<_> =
                    self.objects_in(&key, None).filter_map(folder_of).collect();
                folders.dedup();
                return Ok(Response::Folders(folders));
            }
        };
        self.objects.insert(written_key, (bytes, at));
        Ok(Response::Id(String::new()))
    }

    fn objects_in(&self, folder: &Key, after: Option<Key>) -> impl Iterator<Item = Listed> {
        let prefix = folder.as_prefix();
        let after = after.unwrap_or_default().max(Key::new(prefix.clone()));
        let objects = self
            .objects
            .range((Bound::Excluded(after), Bound::Unbounded));
        let inside = objects.take_while(move |(key, _)| key.as_str().starts_with(&prefix));
        inside.map(|(key, (bytes, modified))| Listed {
            key: key.clone(),
            size_bytes: bytes.len() as u64,
            modified: *modified,
        })
    }
}
