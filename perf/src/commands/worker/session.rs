//! The load-generating worker's side of a connection from a coordinator (a `corelog-perf run` process).

use std::io::Write;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};

use super::message::{
    Ended, FromWorker, Greeting, GreetingAnswer, ToWorker, ToolVersion, WorkerHost,
};
use super::occupancy::Occupancy;
use super::own_cpu::OwnCpu;
use super::scope::Scope;
use super::wire::{
    FRAME_BYTES_MAX, FrameReader, FrameWriter, GREETING_BYTES_MAX, Heartbeat, WireError, split,
};
use crate::kafka::client::connection::security;
use crate::load::ledger_part::parts;
use crate::load::live::Totals;
use crate::load::payload::FILE_BYTES_MAX;
use crate::load::thread_group::{LoadEvent, LoadOrder, ThreadGroup, ThreadGroupControl};
use crate::output::escape::printable;
use crate::output::plural::counted;
use crate::probe::clock::Clock;
use crate::results::provenance::this_machine;

/// Why a session is over.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    #[error("refused: {0}")]
    Refused(String),
    #[error("run aborted: {0}")]
    Wire(#[from] WireError),
    #[error("run aborted: the coordinator sent an unexpected message")]
    UnexpectedMessage,
    #[error("cannot set up the session: {0}")]
    System(#[from] std::io::Error),
}

/// The state of the session's load.
enum Stage {
    Idle,
    Prepared(Box<ThreadGroup>),
    AtWork {
        control: ThreadGroupControl,
        thread: JoinHandle<()>,
        has_ended: Arc<AtomicBool>,
    },
}

pub struct Session {
    name: String,
    reader: FrameReader,
    writer: FrameWriter,
    clock: Clock,
    stage: Stage,
    scope: Arc<Scope>,
    /// Empty if the run has no payload file.
    payload_file: Arc<Vec<u8>>,
}

impl Session {
    /// Serves one coordinator until it disconnects. `name` identifies the coordinator in terminal output.
    pub fn serve(
        stream: TcpStream,
        name: &str,
        occupancy: &Occupancy,
        scope: Arc<Scope>,
    ) -> Result<(), SessionEnd> {
        let (mut reader, writer) = split(stream)?;
        let greeting: Greeting = reader.read(GREETING_BYTES_MAX)?;
        let (theirs, ours) = (greeting.coordinator, ToolVersion::this());
        let taken = if theirs == ours {
            occupancy
                .take(name, greeting.group)
                .map_err(|occupied| occupied.to_string())
        } else {
            Err(format!(
                "the worker runs {ours}, but the coordinator runs {theirs}"
            ))
        };
        writer.write(&GreetingAnswer {
            worker: ours,
            refused: taken.as_ref().err().cloned(),
        })?;
        let _place = taken.map_err(SessionEnd::Refused)?;
        say(name, "run started");
        let clock = Clock::start();
        writer.write(&WorkerHost {
            hostname: rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
            machine: this_machine(),
            origin_unix_ns: clock.origin_unix_ns(),
        })?;
        let _heartbeat = Heartbeat::start(&writer, FromWorker::Alive)?;
        let mut session = Self {
            name: name.to_owned(),
            reader,
            writer,
            clock,
            stage: Stage::Idle,
            scope,
            payload_file: Arc::default(),
        };
        let end = session.follow();
        if session.is_at_work() {
            say(name, "lost the coordinator; stopping the load");
        }
        session.end_load();
        end
    }

    fn follow(&mut self) -> Result<(), SessionEnd> {
        loop {
            match self.reader.read(FRAME_BYTES_MAX) {
                Ok(ToWorker::Alive) => {}
                Ok(ToWorker::Clock) => {
                    let at_ns = self.clock.now_ns();
                    self.writer.write(&FromWorker::Clock { at_ns })?;
                }
                Ok(ToWorker::PayloadFile { size_bytes }) => {
                    let bytes = self.reader.read_raw(size_bytes, FILE_BYTES_MAX as usize)?;
                    self.payload_file = Arc::new(bytes);
                }
                Ok(ToWorker::Prepare {
                    security_protocol, ..
                }) if security_protocol != security().protocol().name() => {
                    let reason = format!(
                        "the run connects with {security_protocol}, but the worker with {}; start the worker with matching TLS and SASL flags",
                        security().protocol().name()
                    );
                    self.writer.write(&FromWorker::CannotPrepare { reason })?;
                }
                Ok(ToWorker::Prepare {
                    order,
                    origin_unix_ns,
                    ..
                }) => self.prepare(*order, origin_unix_ns)?,
                Ok(ToWorker::Begin { start_ns }) => self.begin(start_ns)?,
                Ok(ToWorker::Stop) => {
                    if let Stage::AtWork { control, .. } = &self.stage {
                        say(&self.name, "stopping the load");
                        control.stop();
                    }
                }
                Ok(ToWorker::Enter { stage }) => {
                    if let Stage::AtWork { control, .. } = &self.stage {
                        control.enter(stage);
                    }
                }
                Ok(ToWorker::Release) => {
                    if let Stage::AtWork { control, .. } = &self.stage {
                        control.release();
                    }
                }
                Err(WireError::Closed) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn prepare(&mut self, mut order: LoadOrder, origin_unix_ns: i64) -> Result<(), SessionEnd> {
        let bytes = &self.payload_file;
        if !order.payload_files().all(|file| file.set_bytes(bytes)) {
            return Err(SessionEnd::UnexpectedMessage);
        }
        // Join the previous load's thread. It has already sent `Ended`, so this does not block.
        self.end_load();
        if let Err(reason) = self.scope.admit(&mut order) {
            say(&self.name, &format!("refused the load: {reason}"));
            return Ok(self.writer.write(&FromWorker::CannotPrepare { reason })?);
        }
        let length = match order.has_backlog {
            true => "until the backlog is drained and measured".to_owned(),
            false => format!("for {:.0} s", order.window.end_ns as f64 / 1e9),
        };
        let (producers, consumers) = (order.producers.len(), order.consumers.len());
        let consumers = consumers + order.members.len();
        say(
            &self.name,
            &format!(
                "running {} and {} {length}",
                counted(producers, "producer"),
                counted(consumers, "consumer")
            ),
        );
        let clock = self.clock.with_origin_unix_ns(origin_unix_ns);
        let answer = match ThreadGroup::gather(order, clock) {
            Ok(thread_group) => {
                self.stage = Stage::Prepared(Box::new(thread_group));
                FromWorker::Ready
            }
            Err(error) => {
                say(&self.name, &format!("cannot start the load: {error}"));
                FromWorker::CannotPrepare {
                    reason: error.to_string(),
                }
            }
        };
        Ok(self.writer.write(&answer)?)
    }

    fn begin(&mut self, start_ns: u64) -> Result<(), SessionEnd> {
        let Stage::Prepared(thread_group) = std::mem::replace(&mut self.stage, Stage::Idle) else {
            return Err(SessionEnd::UnexpectedMessage);
        };
        let control = thread_group.control();
        let (writer, name) = (self.writer.clone(), self.name.clone());
        let has_ended = Arc::new(AtomicBool::new(false));
        let ended = Arc::clone(&has_ended);
        let body = move || work(*thread_group, start_ns, &writer, &name, &ended);
        let thread = thread::Builder::new().name("crew".to_owned()).spawn(body)?;
        self.stage = Stage::AtWork {
            control,
            thread,
            has_ended,
        };
        Ok(())
    }

    fn is_at_work(&self) -> bool {
        matches!(&self.stage, Stage::AtWork { has_ended, .. } if !has_ended.load(Relaxed))
    }

    /// Stops a running load and waits for its thread, so that no load outlives its coordinator.
    fn end_load(&mut self) {
        if let Stage::AtWork {
            control, thread, ..
        } = std::mem::replace(&mut self.stage, Stage::Idle)
        {
            control.stop();
            control.release();
            thread.join().expect("the load does not panic");
        }
    }
}

/// Runs the load, and sends its progress and then its results. Write errors are ignored, because the session detects a lost coordinator.
fn work(
    thread_group: ThreadGroup,
    start_ns: u64,
    writer: &FrameWriter,
    name: &str,
    has_ended: &AtomicBool,
) {
    let mut totals = Totals::default();
    let (mut opened, mut closed) = (OwnCpu::read(), OwnCpu::read());
    let mut news = |news: LoadEvent| {
        match &news {
            LoadEvent::WindowOpens => opened = OwnCpu::read(),
            LoadEvent::WindowCloses => closed = OwnCpu::read(),
            LoadEvent::CatchingUp(now) => totals = *now,
            LoadEvent::Second(_) | LoadEvent::Count(_) => {}
        }
        let _ = writer.write(&FromWorker::News(news));
    };
    let mut load = thread_group.work(start_ns, &mut news);
    has_ended.store(true, Relaxed);
    say(
        name,
        &format!(
            "load finished: {} acknowledged, {} failed, {} consumed",
            counted(totals.acked_records, "record"),
            totals.failed_records,
            totals.consumed_records
        ),
    );
    let ledgers = std::mem::take(&mut load.ledgers);
    let scans = std::mem::take(&mut load.scans).into_iter();
    let sent = ledgers
        .iter()
        .flat_map(parts)
        .map(FromWorker::Ledger)
        .chain(scans.map(|scan| FromWorker::Scan(Box::new(scan))))
        .try_for_each(|message| writer.write(&message))
        .and_then(|()| {
            let (cpu, machine) = closed.since(&opened);
            writer.write(&FromWorker::Ended(Box::new(Ended { load, cpu, machine })))
        });
    if let Err(error) = sent {
        say(name, &format!("cannot send the results: {error}"));
    }
}

/// Prints one line, and ignores a closed stdout.
pub fn say(name: &str, what: &str) {
    let _ = writeln!(std::io::stdout(), "{name}: {}", printable(what));
}
