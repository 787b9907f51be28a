//! The connection from the coordinator (the `corelog-perf run` process) to one load-generating worker.

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use super::clock_offset::{ClockExchange, ClockOffset};
use super::connect;
use super::error::WorkerError;
use super::message::{
    Ended, FromWorker, Greeting, GreetingAnswer, ToWorker, ToolVersion, WorkerHost,
};
use super::wire::{
    FRAME_BYTES_MAX, FrameWriter, GREETING_BYTES_MAX, Heartbeat, SILENCE_MAX, WireError, split,
};
use crate::kafka::client::connection::security;
use crate::load::ledger_part::LedgerParts;
use crate::load::load_stage::LoadStage;
use crate::load::thread_group::{LoadEvent, LoadOrder};
use crate::probe::clock::Clock;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many times the worker is asked for its time in one clock measurement. The fastest round trip is used.
const CLOCK_EXCHANGES: usize = 20;

/// How long a worker may take to connect its producers.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(120);

type Incoming = Result<(u64, FromWorker), WireError>;

pub struct Link {
    address: String,
    host: WorkerHost,
    clock: Clock,
    writer: FrameWriter,
    /// The received messages, each with its arrival time on the local clock.
    incoming: Receiver<Incoming>,
    has_sent_payload_file: bool,
    _heartbeat: Heartbeat,
}

/// Controls a worker's load from another thread. Send errors are ignored, because a lost worker needs no commands.
#[derive(Clone)]
pub struct LinkControl(FrameWriter);

impl LinkControl {
    pub fn stop(&self) {
        let _ = self.0.write(&ToWorker::Stop);
    }

    pub fn enter(&self, stage: LoadStage) {
        let _ = self.0.write(&ToWorker::Enter { stage });
    }

    pub fn release(&self) {
        let _ = self.0.write(&ToWorker::Release);
    }

    #[cfg(test)]
    pub fn hang_up(&self) {
        self.0.close();
    }
}

impl Link {
    /// Connects to the worker and reserves it for this run.
    pub fn open(address: &str, clock: Clock) -> Result<Self, WorkerError> {
        Self::open_in_group(address, clock, None)
    }

    /// Like `open`, but other runs with the same `group` id may use the worker at the same time.
    pub fn open_in_group(
        address: &str,
        clock: Clock,
        group: Option<u64>,
    ) -> Result<Self, WorkerError> {
        let not_there = |source| WorkerError::Connect {
            address: address.to_owned(),
            source,
        };
        let no_worker = |source| WorkerError::NoWorker {
            address: address.to_owned(),
            source,
        };
        let stream = connect(address, CONNECT_TIMEOUT).map_err(not_there)?;
        let (mut reader, writer) = split(stream).map_err(not_there)?;
        let ours = ToolVersion::this();
        let greeting = Greeting {
            coordinator: ours.clone(),
            group,
        };
        writer.write(&greeting).map_err(no_worker)?;
        let answer: GreetingAnswer = reader.read(GREETING_BYTES_MAX).map_err(no_worker)?;
        if answer.worker != ours {
            return Err(WorkerError::OtherVersion {
                address: address.to_owned(),
                theirs: Box::new(answer.worker),
                ours: Box::new(ours),
            });
        }
        if let Some(reason) = answer.refused {
            return Err(WorkerError::Refused {
                address: address.to_owned(),
                reason,
            });
        }
        let host = reader.read(GREETING_BYTES_MAX).map_err(no_worker)?;
        let (forward, incoming) = channel();
        let reading = move || {
            loop {
                let message = reader.read(FRAME_BYTES_MAX);
                let message = match message {
                    Ok(FromWorker::Alive) => continue,
                    Ok(message) => Ok((clock.now_ns(), message)),
                    Err(error) => Err(error),
                };
                let is_over = message.is_err();
                if forward.send(message).is_err() || is_over {
                    break;
                }
            }
        };
        thread::Builder::new()
            .name("worker-link".to_owned())
            .spawn(reading)
            .map_err(not_there)?;
        let heartbeat = Heartbeat::start(&writer, ToWorker::Alive).map_err(not_there)?;
        Ok(Self {
            address: address.to_owned(),
            host,
            clock,
            writer,
            incoming,
            has_sent_payload_file: false,
            _heartbeat: heartbeat,
        })
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn host(&self) -> &WorkerHost {
        &self.host
    }

    pub fn control(&self) -> LinkControl {
        LinkControl(self.writer.clone())
    }

    /// Measures the worker's clock offset. Call it only while no load runs.
    pub fn measure_clock(&mut self) -> Result<ClockOffset, WorkerError> {
        let mut exchanges = Vec::with_capacity(CLOCK_EXCHANGES);
        for _ in 0..CLOCK_EXCHANGES {
            let asked_ns = self.clock.now_ns();
            self.send_message(&ToWorker::Clock)?;
            match self.next(SILENCE_MAX)? {
                (answered_ns, FromWorker::Clock { at_ns }) => exchanges.push(ClockExchange {
                    asked_ns,
                    answered_ns,
                    theirs_ns: at_ns,
                }),
                _ => return Err(self.unexpected_message()),
            }
        }
        Ok(ClockOffset::of(&exchanges).expect("there was an exchange"))
    }

    /// Asks the worker to connect its producers. `await_ready` receives the result.
    pub fn prepare(
        &mut self,
        mut order: LoadOrder,
        offset: ClockOffset,
    ) -> Result<(), WorkerError> {
        if !self.has_sent_payload_file
            && let Some(file) = order.payload_files().next()
        {
            let size_bytes = file.bytes().len();
            self.writer
                .write_with_raw(&ToWorker::PayloadFile { size_bytes }, file.bytes())
                .map_err(|source| WorkerError::Lost {
                    address: self.address.clone(),
                    source,
                })?;
            self.has_sent_payload_file = true;
        }
        self.send_message(&ToWorker::Prepare {
            order: Box::new(order),
            origin_unix_ns: self.clock.origin_unix_ns() - offset.offset_ns,
            security_protocol: security().protocol().name().to_owned(),
        })
    }

    pub fn await_ready(&mut self) -> Result<(), WorkerError> {
        match self.next(PREPARE_TIMEOUT)? {
            (_, FromWorker::Ready) => Ok(()),
            (_, FromWorker::CannotPrepare { reason }) => Err(WorkerError::CannotPrepare {
                address: self.address.clone(),
                reason,
            }),
            _ => Err(self.unexpected_message()),
        }
    }

    /// Starts the load at `start_ns` on the local clock. Returns when the worker has sent its results or is lost.
    pub fn work(
        &mut self,
        start_ns: u64,
        offset: ClockOffset,
        mut on_event: impl FnMut(LoadEvent),
    ) -> Result<Ended, WorkerError> {
        self.send_message(&ToWorker::Begin {
            start_ns: offset.theirs_ns(start_ns),
        })?;
        let mut ledgers = LedgerParts::default();
        let mut scans = Vec::new();
        loop {
            // No timeout is needed here: the reader thread watches the worker's heartbeats.
            match self
                .received(
                    self.incoming
                        .recv()
                        .map_err(|_| RecvTimeoutError::Disconnected),
                )?
                .1
            {
                FromWorker::News(news) => on_event(news),
                FromWorker::Ledger(part) => {
                    ledgers.add(part).map_err(|source| WorkerError::Ledger {
                        address: self.address.clone(),
                        source,
                    })?
                }
                FromWorker::Scan(scan) => scans.push(*scan),
                FromWorker::Ended(mut ended) => {
                    ended.load.scans = scans;
                    ended.load.ledgers = ledgers.into_ledgers();
                    return Ok(*ended);
                }
                _ => return Err(self.unexpected_message()),
            }
        }
    }

    fn send_message(&self, message: &ToWorker) -> Result<(), WorkerError> {
        self.writer
            .write(message)
            .map_err(|source| self.lost(source))
    }

    /// Returns the next message that is not a heartbeat.
    fn next(&self, timeout: Duration) -> Result<(u64, FromWorker), WorkerError> {
        self.received(self.incoming.recv_timeout(timeout))
    }

    fn received(
        &self,
        received: Result<Incoming, RecvTimeoutError>,
    ) -> Result<(u64, FromWorker), WorkerError> {
        match received {
            Ok(message) => message.map_err(|source| self.lost(source)),
            Err(RecvTimeoutError::Timeout) => Err(self.lost(WireError::Silent)),
            Err(RecvTimeoutError::Disconnected) => Err(self.lost(WireError::Closed)),
        }
    }

    fn lost(&self, source: WireError) -> WorkerError {
        WorkerError::Lost {
            address: self.address.clone(),
            source,
        }
    }

    fn unexpected_message(&self) -> WorkerError {
        WorkerError::UnexpectedMessage {
            address: self.address.clone(),
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.writer.close();
    }
}
