//! Supervises a running load step. The main thread watches the clock, the brokers' CPU and the events of the thread groups. A thread group is
//! the producers and consumers of one process: this one, or a remote worker.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use super::Run;
use super::meter::Meter;
use super::remote_workers::{LoadControl, PreparedLoad, ThreadGroupResult};
use super::seconds::SampleMerger;
use super::step_history::StepHistory;
use crate::commands::worker::WorkerError;
use crate::load::live::Totals;
use crate::load::load_stage::LoadStage;
use crate::load::thread_group::LoadEvent;
use crate::output::progress::Extent;
use crate::probe::send_queues::waits_for_network;

/// How long consumers may take to reach the last record after the producers have finished.
const CATCH_UP: Duration = Duration::from_secs(10);

const TICK: Duration = Duration::from_millis(100);

/// A message to the main thread from a thread group (the producers and consumers of one process).
enum ThreadGroupMessage {
    News(LoadEvent),
    Ended(Box<ThreadGroupResult>),
    Lost(WorkerError),
}

/// The raw results of a load step.
pub struct StepRun {
    /// The result of each load-generating process, or None for a remote worker that failed or disconnected.
    pub group_results: Vec<Option<ThreadGroupResult>>,
    /// The error of the first lost worker, which ended the step.
    pub lost: Option<WorkerError>,
    /// The resource use at the start and end of the measured window.
    pub meter_before: Meter,
    pub meter_after: Meter,
}

/// The main thread's view of the thread groups' progress.
struct Watch {
    seconds: SampleMerger,
    /// The latest counters of each thread group.
    totals: Vec<Totals>,
    /// The counters of each thread group whose producers have finished.
    catching_up: Vec<Option<Totals>>,
    group_results: Vec<Option<ThreadGroupResult>>,
    lost: Option<WorkerError>,
    is_stopped: bool,
    is_ending: bool,
    opened: Option<Meter>,
    closed: Option<Meter>,
    released: bool,
    catch_up_until: Option<Instant>,
}

impl Run<'_> {
    /// Runs the thread groups until all have exited.
    pub(super) fn supervise_step(
        &mut self,
        thread_groups: Vec<PreparedLoad<'_>>,
        start_ns: u64,
        history: &mut StepHistory,
    ) -> StepRun {
        let controls: Vec<LoadControl> = thread_groups.iter().map(PreparedLoad::control).collect();
        let (sender, events) = channel();
        thread::scope(|scope| {
            for (number, thread_group) in thread_groups.into_iter().enumerate() {
                let sender = sender.clone();
                let body = move || {
                    // The send cannot fail: the main thread receives until every thread group has exited.
                    let news = |news| drop(sender.send((number, ThreadGroupMessage::News(news))));
                    let end = match thread_group.work(start_ns, news) {
                        Ok(result) => ThreadGroupMessage::Ended(Box::new(result)),
                        Err(error) => ThreadGroupMessage::Lost(error),
                    };
                    drop(sender.send((number, end)));
                };
                thread::Builder::new()
                    .name(format!("crew-{number}"))
                    .spawn_scoped(scope, body)
                    .expect("the system has room for a thread");
            }
            drop(sender);
            self.watch(&controls, &events, start_ns, history)
        })
    }

    fn watch(
        &mut self,
        controls: &[LoadControl],
        events: &Receiver<(usize, ThreadGroupMessage)>,
        start_ns: u64,
        history: &mut StepHistory,
    ) -> StepRun {
        let broker_ports = &self.ports_of_own_load();
        let mut watch = Watch {
            seconds: SampleMerger::new(controls.len()),
            totals: vec![Totals::default(); controls.len()],
            catching_up: vec![None; controls.len()],
            group_results: controls.iter().map(|_| None).collect(),
            lost: None,
            is_stopped: false,
            is_ending: false,
            opened: None,
            closed: None,
            released: false,
            catch_up_until: None,
        };
        loop {
            if !watch.is_stopped && (self.interrupt.is_asked() || watch.lost.is_some()) {
                controls.iter().for_each(LoadControl::stop);
                watch.is_stopped = true;
            }
            if !watch.is_ending && self.arguments.embedding.ends_load.load(Relaxed) {
                controls
                    .iter()
                    .for_each(|control| control.enter(LoadStage::Ending));
                history
                    .timeline
                    .end_at(self.clock.now_ns().saturating_sub(start_ns));
                watch.is_ending = true;
            }
            if let Some(backlog) = &mut history.backlog {
                let elapsed_ns = self.clock.now_ns().saturating_sub(start_ns);
                if let Some(stage) = backlog.next(elapsed_ns, &watch.all_totals()) {
                    controls.iter().for_each(|control| control.enter(stage));
                }
                if backlog.stage() == LoadStage::Ending {
                    history.timeline.end_at(elapsed_ns);
                }
            }
            if !watch.released && watch.is_caught_up() {
                controls.iter().for_each(LoadControl::release);
                watch.released = true;
            }
            match events.recv_timeout(TICK) {
                Ok((_, ThreadGroupMessage::News(LoadEvent::WindowOpens))) => {
                    watch
                        .opened
                        .get_or_insert_with(|| Meter::read(&self.brokers));
                }
                Ok((_, ThreadGroupMessage::News(LoadEvent::WindowCloses))) => {
                    watch
                        .closed
                        .get_or_insert_with(|| Meter::read(&self.brokers));
                }
                Ok((thread_group, event)) => {
                    watch.take(thread_group, event);
                    while let Some(second) = watch.seconds.next() {
                        history.add(&second);
                        if watch.closed.is_none()
                            && !broker_ports.is_empty()
                            && history.backlogs.are_producers_pressed()
                        {
                            history.network_waits.push(waits_for_network(broker_ports));
                        }
                        self.show(history);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        let read_meter = || Meter::read(&self.brokers);
        StepRun {
            group_results: watch.group_results,
            lost: watch.lost,
            meter_before: watch.opened.unwrap_or_else(read_meter),
            meter_after: watch.closed.unwrap_or_else(read_meter),
        }
    }

    /// The ports that this process's producers send to. Empty if workers generate the load.
    fn ports_of_own_load(&self) -> Vec<u16> {
        let topics = self.topics.iter().filter(|_| self.plan.workers.is_empty());
        let leaders = topics.flat_map(|topic| &topic.leaders);
        let ports = leaders.filter_map(|leader| leader.0.rsplit_once(':')?.1.parse().ok());
        Vec::from_iter(ports.collect::<BTreeSet<u16>>())
    }

    fn show(&mut self, history: &StepHistory) {
        let timeline = &history.timeline;
        let Some(second) = timeline.seconds.last() else {
            return;
        };
        let p99 = second
            .p99_ms
            .map_or_else(String::new, |p99| format!(", p99 {p99:.2} ms"));
        let consumed = if second.consumed_mb_per_s > 0.0 {
            format!(", consumed {:.0} MB/s", second.consumed_mb_per_s)
        } else {
            String::new()
        };
        let replayed = second
            .replay_mb_per_s
            .map_or_else(String::new, |rate| format!(", replayed {rate:.0} MB/s"));
        let backlog = history
            .unread()
            .unwrap_or_else(|| history.backlogs.progress());
        let failed: u64 = timeline
            .seconds
            .iter()
            .map(|second| second.failed_records)
            .sum();
        let message = format!(
            "{:.0} MB/s{p99}{consumed}{replayed}{backlog}, {} in flight, {failed} failed",
            second.acked_mb_per_s, second.requests_in_flight
        );
        self.progress.at(
            Extent::Time(Duration::from_secs_f64(second.at_s + second.seconds)),
            &message,
        );
    }
}

impl Watch {
    fn take(&mut self, thread_group: usize, event: ThreadGroupMessage) {
        match event {
            ThreadGroupMessage::News(LoadEvent::WindowOpens | LoadEvent::WindowCloses) => {}
            ThreadGroupMessage::News(LoadEvent::Second(sample)) => {
                self.totals[thread_group] = sample.totals;
                self.seconds.reported(thread_group, *sample);
            }
            ThreadGroupMessage::News(LoadEvent::Count(totals)) => {
                self.totals[thread_group] = totals
            }
            ThreadGroupMessage::News(LoadEvent::CatchingUp(totals)) => {
                self.totals[thread_group] = totals;
                self.seconds.ended(thread_group);
                self.catching_up[thread_group] = Some(totals);
            }
            ThreadGroupMessage::Ended(result) => self.group_results[thread_group] = Some(*result),
            ThreadGroupMessage::Lost(error) => {
                self.seconds.ended(thread_group);
                self.catching_up[thread_group].get_or_insert_default();
                self.lost.get_or_insert(error);
            }
        }
    }

    fn all_totals(&self) -> Totals {
        let mut all = Totals::default();
        self.totals.iter().for_each(|totals| all.add(totals));
        all
    }

    /// Whether the consumers may stop. The producers must be done, and one of these must hold: all acknowledged records are read, `CATCH_UP` has
    /// passed, or the step was stopped. Records that are still unread then are missing from the consumers' results.
    fn is_caught_up(&mut self) -> bool {
        if !self.catching_up.iter().all(Option::is_some) {
            return false;
        }
        let until = *self
            .catch_up_until
            .get_or_insert_with(|| Instant::now() + CATCH_UP);
        let totals =
            |of: fn(&Totals) -> u64| -> u64 { self.catching_up.iter().flatten().map(of).sum() };
        self.is_stopped
            || totals(Totals::passed_records) >= totals(|all| all.records_to_consume)
            || Instant::now() >= until
    }
}
