//! A thread group: the producer and consumer threads that one process runs for one load step.
//!
//! A thread group takes a [`LoadOrder`] and returns a [`LoadResult`]. It knows nothing about the rest of the run or about other thread groups.
//! The thread that calls [`ThreadGroup::work`] samples the counters, and each producer and consumer has its own thread.

mod load_order;
mod load_result;
mod sample;

pub use load_order::{LoadOrder, ProducerOrder, ProducerSettings};
pub use load_result::{Consumed, Edges, GroupResult, LoadResult, TopicLedger};
pub use sample::Sample;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle, sleep};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::kafka::client::cluster::Topic;
use crate::kafka::client::error::ClientError;
use crate::load::consumer::group::Members;
use crate::load::consumer::{
    Assigned, Begun, Following, PassesResult, ReadPlan, Scans, TailResult, passes, tail,
};
use crate::load::keys::Keys;
use crate::load::live::{Live, Totals};
use crate::load::load_stage::LoadStage;
use crate::load::payload::PayloadFile;
use crate::load::producer::lockstep::Lockstep;
use crate::load::producer::{Producer, ProducerPlan, ProducerResult, Window};
use crate::load::schedule::Schedule;
use crate::probe::clock::Clock;

const TICK: Duration = Duration::from_millis(100);
/// How often the counters are reported while consumer lag is deliberately built up or worked off.
const COUNT_TICK: Duration = Duration::from_millis(20);

const SECOND_NS: u64 = 1_000_000_000;

/// The progress that a thread group reports while it runs.
#[derive(Debug, Serialize, Deserialize)]
pub enum LoadEvent {
    /// The measured window begins and ends.
    WindowOpens,
    WindowCloses,
    /// The sample for one second. It covers less than a second if the load ends or changes its `LoadStage`.
    Second(Box<Sample>),
    /// The current counters. Sent every `COUNT_TICK` while the consumer backlog is being built or drained.
    Count(Totals),
    /// The producers have finished. The consumers continue until `ThreadGroupControl::release` is called.
    CatchingUp(Totals),
}

/// Controls a running thread group from another thread.
#[derive(Clone, Default)]
pub struct ThreadGroupControl {
    live: Arc<Live>,
    released: Arc<AtomicBool>,
}

impl ThreadGroupControl {
    /// Stops sending new records. The producers still wait for the requests in flight.
    pub fn stop(&self) {
        self.live.stop();
    }

    /// Switches the load to another stage.
    pub fn enter(&self, stage: LoadStage) {
        self.live.enter(stage);
    }

    /// Tells the consumers that they have read enough. All load threads then exit as soon as the producers finish.
    pub fn release(&self) {
        self.released.store(true, Relaxed);
    }
}

/// A thread group that is connected and ready to start.
pub struct ThreadGroup {
    order: LoadOrder,
    producers: Vec<Producer>,
    following: Following,
    members: Members,
    control: ThreadGroupControl,
}

impl ThreadGroup {
    /// Connects every producer, and waits until all members have joined each consumer group. An unreachable broker is an error here, whereas
    /// during the load it is only counted in the results.
    pub fn gather(mut order: LoadOrder, clock: Clock) -> Result<Self, ClientError> {
        order.payload_files().for_each(PayloadFile::rewind);
        let control = ThreadGroupControl::default();
        let key_plans = order.settings.iter().map(|settings| settings.keys);
        let keys: Vec<_> = key_plans
            .map(|keys| Keys::new(keys.distributor, keys.count, keys.zipf_exponent).map(Arc::new))
            .collect();
        let closed_rate = |producer: &ProducerOrder| match producer.schedule {
            Schedule::Closed { .. } => order.settings[producer.class].class_records_per_s,
            Schedule::Paced { .. } => None,
        };
        let closed_rates: Option<Vec<f64>> = order.producers.iter().map(closed_rate).collect();
        let mut locksteps = Lockstep::of_producers(&closed_rates.unwrap_or_default()).into_iter();
        let topics: Vec<Arc<Topic>> = order.topics.iter().cloned().map(Arc::new).collect();
        let connect = |producer: &ProducerOrder| {
            let settings = &order.settings[producer.class];
            let plan = ProducerPlan {
                run: order.run,
                number: producer.number,
                identity: producer.identity,
                topic: Arc::clone(&topics[producer.topic]),
                schedule: producer.schedule,
                window: order.window,
                drain_until_ns: order.drain_until_ns,
                client_id: settings.client_id,
                acks: settings.acks,
                retry: settings.retry,
                transactions: settings.transactions,
                linger: settings.linger,
                in_flight_max: settings.in_flight_max,
                message_bytes: settings.message_bytes,
                size_mix: settings.size_mix.clone(),
                batch_bytes_max: settings.batch_bytes_max,
                request_bytes_max: settings.request_bytes_max,
                keys: keys[producer.class].clone(),
                pattern: settings.pattern.clone(),
                lockstep: locksteps.next(),
                readings: settings.readings,
                payloads: settings.payloads.clone(),
                compression: settings.compression,
            };
            Producer::connect(plan, clock, Arc::clone(&control.live))
        };
        let producers = order
            .producers
            .iter()
            .map(connect)
            .collect::<Result<_, _>>()?;
        let following = Following {
            run: order.run,
            clock,
            live: Arc::clone(&control.live),
            begun: Arc::new(OnceLock::new()),
            scans: Arc::new(Scans::new(order.run, &order.scan.topics)),
        };
        let members = Members::gather(std::mem::take(&mut order.members), following.clone())?;
        Ok(Self {
            order,
            producers,
            following,
            members,
            control,
        })
    }

    pub fn control(&self) -> ThreadGroupControl {
        self.control.clone()
    }

    /// Starts the load at `start_ns` on the thread group's clock. Returns when all threads have exited, which happens only after the caller has
    /// called [`ThreadGroupControl::release`].
    pub fn work(self, start_ns: u64, on_event: &mut dyn FnMut(LoadEvent)) -> LoadResult {
        let Self {
            order,
            producers,
            following,
            members,
            control,
        } = self;
        let ThreadGroupControl { live, released } = control;
        let clock = following.clock;
        members.begin(Begun {
            start_ns,
            window: order.window.later_by(start_ns),
        });
        let follow = |name: &str, plans: Vec<ReadPlan>, following: &Following| {
            let start = |(number, plan)| {
                let (following, released) = (following.clone(), Arc::clone(&released));
                spawn(format!("{name}-{number}"), move || {
                    tail(plan, &following, &Assigned, &|| released.load(Relaxed))
                })
            };
            let threads = plans.into_iter().enumerate().map(start);
            threads.collect::<Vec<JoinHandle<TailResult>>>()
        };
        let consumers = follow("consumer", order.consumers, &following);
        let unmeasured = Following {
            live: Arc::default(),
            begun: Arc::default(),
            ..following.clone()
        };
        let audit_readers = follow("audit", order.scan.readers, &unmeasured);
        let producers: Vec<JoinHandle<ProducerResult>> = producers
            .into_iter()
            .enumerate()
            .map(|(number, mut producer)| {
                spawn(format!("producer-{number}"), move || {
                    producer.begin_at(start_ns);
                    sleep(Duration::from_nanos(
                        start_ns.saturating_sub(clock.now_ns()),
                    ));
                    producer.run()
                })
            })
            .collect();

        let replays_done = Arc::new(AtomicBool::new(false));
        let replays: Vec<JoinHandle<PassesResult>> = order
            .replays
            .into_iter()
            .enumerate()
            .map(|(number, plan)| {
                let (live, done) = (Arc::clone(&live), Arc::clone(&replays_done));
                spawn(format!("replay-{number}"), move || {
                    passes(&plan, clock, &live, &done)
                })
            })
            .collect();

        let elapsed_ns = || clock.now_ns().saturating_sub(start_ns);
        let is_done = || producers.iter().all(JoinHandle::is_finished);
        let measured = watch(
            &order.window,
            start_ns,
            &live,
            elapsed_ns,
            is_done,
            on_event,
        );
        replays_done.store(true, Relaxed);
        let produced = join(producers);
        let replayed = join(replays);
        let last = Sample::take(start_ns, elapsed_ns(), &live);
        on_event(LoadEvent::Second(Box::new(last)));
        on_event(LoadEvent::CatchingUp(live.totals()));
        while !released.load(Relaxed) {
            sleep(TICK);
            on_event(LoadEvent::CatchingUp(live.totals()));
        }
        let topics: Vec<_> = order.producers.iter().map(|it| it.topic).collect();
        let consumed = Consumed {
            tails: join(consumers),
            members: members.leave(),
            missed_records: live.totals().missed_records,
        };
        join(audit_readers);
        LoadResult {
            scans: following.scans.started(),
            ..LoadResult::of(measured, &topics, produced, consumed, &replayed)
        }
    }
}

/// Reports a sample every second until the producers finish, and records the totals when the window opens and closes.
fn watch(
    window: &Window,
    start_ns: u64,
    live: &Live,
    elapsed_ns: impl Fn() -> u64,
    is_done: impl Fn() -> bool,
    on_event: &mut dyn FnMut(LoadEvent),
) -> Edges {
    let (mut opened, mut closed) = (None, None);
    let mut next_second_ns = SECOND_NS;
    let mut stage = live.stage();
    while !is_done() {
        let now_ns = elapsed_ns();
        let entered = live.stage();
        if entered != stage {
            let sample = Sample::take(start_ns, now_ns, live);
            on_event(LoadEvent::Second(Box::new(Sample { stage, ..sample })));
            stage = entered;
        }
        let is_counted = matches!(stage, LoadStage::Building | LoadStage::Draining);
        if is_counted {
            on_event(LoadEvent::Count(live.totals()));
        }
        if opened.is_none() && now_ns >= window.start_ns {
            opened = Some((now_ns, live.totals()));
            on_event(LoadEvent::WindowOpens);
        }
        let is_over = now_ns >= window.end_ns || live.is_stopped() || stage == LoadStage::Ending;
        if opened.is_some() && closed.is_none() && is_over {
            closed = Some((now_ns, live.totals()));
            on_event(LoadEvent::WindowCloses);
        }
        if now_ns >= next_second_ns {
            let sample = Sample::take(start_ns, now_ns, live);
            on_event(LoadEvent::Second(Box::new(sample)));
            next_second_ns += SECOND_NS;
        }
        let wait_ns = [window.start_ns, window.end_ns, next_second_ns]
            .into_iter()
            .filter(|edge| *edge > now_ns)
            .map(|edge| edge - now_ns)
            .min()
            .unwrap_or(u64::MAX)
            .min(if is_counted { COUNT_TICK } else { TICK }.as_nanos() as u64);
        sleep(Duration::from_nanos(wait_ns));
    }
    if live.stage() != stage {
        let sample = Sample::take(start_ns, elapsed_ns(), live);
        on_event(LoadEvent::Second(Box::new(Sample { stage, ..sample })));
    }
    // If the producers finished before the measured window opened or closed, open or close it now.
    let mut at_end = |news| {
        on_event(news);
        (elapsed_ns(), live.totals())
    };
    let (opened_ns, before) = opened.unwrap_or_else(|| at_end(LoadEvent::WindowOpens));
    let (closed_ns, after) = closed.unwrap_or_else(|| at_end(LoadEvent::WindowCloses));
    Edges {
        opened_ns,
        closed_ns,
        before,
        after,
    }
}

fn join<T>(threads: Vec<JoinHandle<T>>) -> Vec<T> {
    threads
        .into_iter()
        .map(|thread| thread.join().expect("no load thread panics"))
        .collect()
}

fn spawn<T: Send + 'static>(
    name: String,
    body: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    thread::Builder::new()
        .name(name)
        .spawn(body)
        .expect("the system has room for a thread")
}
