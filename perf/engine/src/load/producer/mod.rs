//! A producer: one thread that sends on a fixed schedule, however slow the broker is.
//!
//! A producer owns its sockets, batches and ledger (its account of sent and acked records), and does not know how its results are used. It
//! normally blocks only in `poll`, to wait for the next due batch, a response or a writable socket. It also blocks while it reconnects,
//! refreshes its metadata or calls its transaction coordinator.

mod accumulator;
pub mod batch;
pub mod batch_limit;
mod encoder;
pub mod file_fit;
mod file_records;
pub mod frame;
mod keyed;
mod latencies;
pub mod ledger;
mod link;
pub mod lockstep;
mod mixed_batch;
pub mod offset_sums;
mod outcome;
mod path;
pub mod pattern;
mod patterned;
mod plan;
mod record_sums;
pub mod retry;
mod routes;
mod sequence_gaps;
mod size_estimate;
pub mod span;
#[cfg(test)]
mod tests;
pub mod text_tuning;
pub mod transactions;
mod unkeyed;

pub use plan::{ProducerPlan, ProducerResult, Window};

use std::num::NonZeroU64;
use std::sync::Arc;

use rustix::event::{Timespec, poll};

use self::accumulator::Accumulator;
use self::batch::ProducerIdentity;
use self::encoder::BatchEncoder;
use self::frame::{
    Acks, PARTITIONS_PER_REQUEST_MAX, PRODUCE_VERSION_MAX, PRODUCE_VERSION_MIN, PRODUCE_VERSION_V2,
    ProduceFrame,
};
use self::link::Link;
use self::outcome::{Fate, Outcomes};
use self::path::Path;
use self::patterned::Patterned;
use self::retry::REQUEST_TIMEOUT_DEFAULT;
use self::routes::Routes;
use self::span::BatchSpan;
use self::transactions::{TransactionResult, Transactions};
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::Topic;
use crate::kafka::client::connection::{Connection, is_throttled};
use crate::kafka::client::error::ClientError;
use crate::kafka::client::failure::Failure;
use crate::kafka::client::transaction_coordinator::Flow;
use crate::load::live::Live;
use crate::load::load_stage::LoadStage;
use crate::probe::clock::Clock;
use crate::probe::histogram::LatencyHistogram;

/// The back-off after a broker closes or refuses a connection.
const RECONNECT_DELAY_NS: u64 = 100_000_000;

/// The pause after a throttled login. The jitter spreads the producers that were refused together.
const THROTTLED_DELAY_NS: std::ops::Range<u64> = 500_000_000..1_000_000_000;

/// The back-off before a failed batch is retried.
const RESEND_DELAY_NS: u64 = 50_000_000;

/// How often latencies are published to the progress bar. It also limits each `poll`, so that the producer notices when the run is stopped.
const PUBLISH_INTERVAL_NS: u64 = 100_000_000;

/// How often a producer that is ahead of the other classes checks whether they have caught up.
const LOCKSTEP_POLL_NS: u64 = 1_000_000;

pub struct Producer {
    plan: ProducerPlan,
    clock: Clock,
    live: Arc<Live>,
    encoder: BatchEncoder,
    routes: Routes,
    /// The connection to each broker.
    paths: Vec<Path>,
    next_look_up_ns: u64,
    /// Present only if records have keys.
    accumulator: Option<Accumulator>,
    patterned: Option<Box<Patterned>>,
    next_record: u64,
    transactions: Option<Transactions>,
    outcomes: Outcomes,
    lag: LatencyHistogram,
    send_delay: LatencyHistogram,
    next_publish_ns: u64,
}

/// When the producer can send again.
enum Next {
    /// At this time, or earlier if a socket becomes ready.
    At(u64),
    /// Only when a socket becomes ready.
    WhenSocketIsReady,
    NothingToSend,
}

impl Producer {
    /// Connects to every leader. An unreachable broker is an error here, whereas during the load it is only counted in the results.
    pub fn connect(plan: ProducerPlan, clock: Clock, live: Arc<Live>) -> Result<Self, ClientError> {
        let encoder = plan.encoder();
        let partitioning_keys = plan.keys.as_ref().filter(|_| plan.pattern.is_none());
        let accumulator = partitioning_keys.map(|keys| {
            let seed = u64::from(plan.run.0) << 32 | u64::from(plan.number.0);
            Accumulator::new(
                keys,
                seed,
                plan.topic.leaders.len(),
                encoder.limit(),
                plan.linger,
            )
        });
        let start =
            |transactions| Transactions::start(transactions, &plan, clock, Arc::clone(&live));
        let mut producer = Self {
            transactions: plan.transactions.map(start).transpose()?,
            routes: Routes::new(&plan.topic.leaders, plan.number.0 as usize),
            outcomes: Outcomes::new(&plan, clock),
            patterned: plan
                .pattern
                .as_ref()
                .map(|pattern| Box::new(Patterned::new(&plan, pattern))),
            accumulator,
            encoder,
            paths: Vec::new(),
            next_look_up_ns: 0,
            next_record: 0,
            lag: LatencyHistogram::new(),
            send_delay: LatencyHistogram::new(),
            next_publish_ns: 0,
            plan,
            clock,
            live,
        };
        if let Some((id, epoch)) = producer
            .transactions
            .as_ref()
            .map(|transactions| transactions.identity)
        {
            producer
                .encoder
                .begin_epoch(ProducerIdentity { id, epoch }, &producer.outcomes.ledger);
        }
        for broker in 0..producer.routes.addresses().len() {
            let link = producer.open_link(broker, Connection::open_as)?;
            producer.paths.push(Path::Up {
                link,
                free_since_ns: 0,
            });
        }
        Ok(producer)
    }

    fn partitions_per_request_max(&self) -> usize {
        self.plan
            .topic
            .leaders
            .len()
            .min(PARTITIONS_PER_REQUEST_MAX)
    }

    fn full_batches_per_request(&self) -> usize {
        (self.plan.request_bytes_max / self.encoder.batch_bytes_max())
            .max(1)
            .min(self.partitions_per_request_max())
    }

    fn open_link(
        &self,
        broker: usize,
        open: fn(&str, ClientId) -> Result<Connection, ClientError>,
    ) -> Result<Box<Link>, ClientError> {
        let transactions = self.transactions.as_ref();
        let (version_min, version_max) = match transactions.map(|transactions| transactions.flow) {
            Some(Flow::V2) => (PRODUCE_VERSION_V2, PRODUCE_VERSION_V2),
            Some(Flow::Classic) | None => (PRODUCE_VERSION_MIN, PRODUCE_VERSION_MAX),
        };
        Link::new(
            open(&self.routes.addresses()[broker].0, self.plan.client_id)?,
            version_min,
            version_max,
            |version| {
                let slots = vec![Vec::new(); self.partitions_per_request_max()];
                let timeout = self
                    .plan
                    .retry
                    .request_timeout
                    .unwrap_or(REQUEST_TIMEOUT_DEFAULT);
                ProduceFrame::new(
                    version,
                    self.plan.client_id,
                    transactions.map(Transactions::id),
                    self.plan.acks,
                    timeout,
                    &self.plan.topic.name,
                    slots,
                )
            },
        )
        .map(Box::new)
    }

    /// Sets the load's start time on the producer's clock, and shifts the plan's relative times to it. Call it once, before `run`.
    pub fn begin_at(&mut self, start_ns: u64) {
        self.plan.schedule = self.plan.schedule.later_by(start_ns);
        self.plan.window = self.plan.window.later_by(start_ns);
        self.plan.drain_until_ns += start_ns;
        self.outcomes = Outcomes::new(&self.plan, self.clock);
    }

    pub fn run(mut self) -> ProducerResult {
        // Reduce the timer slack: the default of 50 us would be the main cause of late sends. If the call fails, the report shows the delays.
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
        loop {
            self.end_early_if_asked();
            let now_ns = self.clock.now_ns();
            self.expire_requests(now_ns);
            self.follow_leaders(now_ns);
            self.reconnect(now_ns);
            let has_gap = self.outcomes.partition_with_gap().is_some();
            let next = if has_gap || self.outcomes.has_resends() {
                self.resend(now_ns)
            } else if self.transactions.is_some() {
                self.send_in_transaction(now_ns)
            } else {
                self.send_new(now_ns)
            };
            if now_ns >= self.next_publish_ns {
                self.outcomes.publish(&self.live);
                self.next_publish_ns = now_ns + PUBLISH_INTERVAL_NS;
            }
            let drained =
                matches!(next, Next::NothingToSend) && self.paths.iter().all(Path::is_idle);
            if drained || now_ns >= self.plan.drain_until_ns {
                break;
            }
            self.exchange(next, now_ns);
        }
        self.finish()
    }

    fn send_new(&mut self, now_ns: u64) -> Next {
        if let Some(lockstep) = &mut self.plan.lockstep
            && !lockstep.advance_to(self.next_record)
            && !self.plan.schedule.is_over(now_ns)
            && !self.live.is_stopped()
        {
            return Next::At(now_ns + LOCKSTEP_POLL_NS);
        }
        if let Some(mut state) = self.patterned.take() {
            let next = self.send_burst(&mut state, now_ns);
            self.patterned = Some(state);
            next
        } else if self.accumulator.is_some() {
            self.send_keyed(now_ns)
        } else {
            self.send_due(now_ns)
        }
    }

    /// Stops scheduling new records once the load is in `LoadStage::Ending`. Requests in flight get as long to complete as at a normal end.
    fn end_early_if_asked(&mut self) {
        if self.live.stage() != LoadStage::Ending {
            return;
        }
        // Move the end of the schedule and of the measured window to now. Later calls change nothing, because `early_ns` is then 0.
        let end_ns = self.clock.now_ns();
        let early_ns = self.plan.window.end_ns.saturating_sub(end_ns);
        if early_ns > 0 {
            self.plan.schedule = self.plan.schedule.ending_at(end_ns);
            self.plan.window.end_ns = end_ns;
            self.plan.drain_until_ns -= early_ns;
            self.outcomes.end_at(end_ns);
        }
    }

    /// Starts one request with batches of new records. `due_ns` is when they were ready to send, to measure how late this producer is (`lag`).
    fn start_request(&mut self, broker: usize, spans: Vec<BatchSpan>, due_ns: u64, now_ns: u64) {
        if let Path::Up { free_since_ns, .. } = &self.paths[broker] {
            let lag_ns = now_ns.saturating_sub(due_ns.max(*free_since_ns));
            self.lag.record_ns(lag_ns);
        }
        let (mut sent_records, mut sent_bytes) = (0, 0);
        for span in &spans {
            sent_records += u64::from(span.record_count);
            sent_bytes += self.outcomes.value_sizes.total_bytes(span);
            span.each_intended(&self.plan.schedule, |intended_ns, record_count| {
                self.send_delay
                    .record_many_ns(now_ns.saturating_sub(intended_ns), record_count);
            });
        }
        Live::add(&self.live.sent_records, sent_records);
        Live::add(&self.live.sent_bytes, sent_bytes);
        self.enter_transaction(&spans, now_ns);
        if self.outcomes.has_failed_transaction() {
            // Discard the batches, because their transaction has failed. If AddPartitionsToTxn failed, sending them would leave a hanging
            // transaction on a broker that does not verify partitions (`transaction.partition.verification.enable`).
            return self.outcomes.discard(spans, &self.live);
        }
        self.write_request(broker, spans);
    }

    /// Encodes a request and writes as much as the socket accepts. The connection must be ready.
    fn write_request(&mut self, broker: usize, spans: Vec<BatchSpan>) {
        let Path::Up { link, .. } = &mut self.paths[broker] else {
            unreachable!("a ready path is up")
        };
        let (schedule, encoder, clock) = (&self.plan.schedule, &mut self.encoder, &self.clock);
        let wire_bytes = link.start(spans, clock.now_ns(), |slot, span| {
            encoder.encode(slot, span, schedule, clock)
        });
        Live::add(&self.live.wire_bytes, wire_bytes as u64);
        Live::add(&self.live.produce_requests, 1);
        Live::add(&self.live.requests_in_flight, 1);
        self.write(broker);
    }

    /// Retries failed batches in order, before any new batch is sent. It waits until no request is in flight, then sends one to each leader.
    fn resend(&mut self, now_ns: u64) -> Next {
        if !self.paths.iter().all(Path::is_idle) {
            return Next::WhenSocketIsReady;
        }
        if !self.close_sequence_gaps() {
            return Next::At(now_ns + RECONNECT_DELAY_NS);
        }
        if !self.outcomes.has_resends() {
            return Next::At(now_ns);
        }
        if now_ns < self.outcomes.resend_from_ns() {
            return Next::At(self.outcomes.resend_from_ns());
        }
        for broker in 0..self.paths.len() {
            if matches!(self.paths[broker], Path::Down { .. }) {
                continue;
            }
            let batches_max = self.full_batches_per_request();
            let spans = self.outcomes.take_resends(batches_max, |partition| {
                self.routes.leader_of(partition) == broker
            });
            if !spans.is_empty() {
                self.write_request(broker, spans);
            }
        }
        Next::At(now_ns + RESEND_DELAY_NS)
    }

    /// Closes each connection whose oldest request has waited for `request.timeout.ms`, as Kafka's Java client does.
    fn expire_requests(&mut self, now_ns: u64) {
        let Some(timeout) = self.plan.retry.request_timeout else {
            return;
        };
        for broker in 0..self.paths.len() {
            if let Path::Up { link, .. } = &self.paths[broker]
                && let Some(since_ns) = link.waiting_since_ns()
                && now_ns.saturating_sub(since_ns) > timeout.as_nanos() as u64
            {
                self.broke(broker, "no response within request.timeout.ms");
            }
        }
    }

    /// Refreshes the metadata if a leader is unreachable, has stopped responding, or has returned an error.
    fn follow_leaders(&mut self, now_ns: u64) {
        if now_ns < self.next_look_up_ns {
            return;
        }
        let is_missed = |(broker, path)| {
            matches!(path, &Path::Down { .. }) && self.routes.led_count(broker) > 0
        };
        let is_sure =
            self.outcomes.take_was_refused() || self.paths.iter().enumerate().any(is_missed);
        let silent: Vec<_> = (0..self.paths.len())
            .filter(|it| self.paths[*it].is_silent(now_ns))
            .collect();
        if !is_sure && silent.is_empty() {
            return;
        }
        let topic = &self.plan.topic;
        let mut others = topic.brokers.clone();
        others.retain(|it| {
            silent
                .iter()
                .all(|broker| self.routes.addresses()[*broker] != *it)
        });
        if let Some(now) = Topic::look_up(&topic.name, &others)
            && let Some(leaders) = now.leaders.get(..topic.leaders.len())
        {
            self.routes.follow(leaders);
            self.paths
                .resize_with(self.routes.addresses().len(), || Path::Down {
                    retry_ns: now_ns,
                });
        }
        for broker in silent {
            if self.routes.led_count(broker) == 0 {
                self.broke(broker, "the leader stopped responding and was replaced");
            }
        }
        self.next_look_up_ns = self.clock.now_ns()
            + if is_sure {
                RESEND_DELAY_NS
            } else {
                path::SILENCE_NS / 4
            };
    }

    fn reconnect(&mut self, now_ns: u64) {
        for broker in 0..self.paths.len() {
            if matches!(self.paths[broker], Path::Down { retry_ns } if retry_ns <= now_ns) {
                let is_needed = self.routes.led_count(broker) > 0;
                // A pause for this broker would also stop the links to the others.
                let open = Connection::open_without_backoff;
                self.paths[broker] = match is_needed.then(|| self.open_link(broker, open)) {
                    Some(Ok(link)) => Path::Up {
                        link,
                        free_since_ns: self.clock.now_ns(),
                    },
                    Some(Err(error)) if is_throttled(&error) => Path::Down {
                        retry_ns: self.clock.now_ns() + rand::random_range(THROTTLED_DELAY_NS),
                    },
                    _ => Path::Down {
                        retry_ns: self.clock.now_ns() + RECONNECT_DELAY_NS,
                    },
                };
            }
        }
    }

    /// Waits until a socket is ready or the next batch is due. Then writes pending request bytes and reads responses, without blocking.
    fn exchange(&mut self, next: Next, now_ns: u64) {
        let latest_ns = (now_ns + PUBLISH_INTERVAL_NS).min(self.plan.drain_until_ns);
        let until_ns = match next {
            Next::At(at_ns) => at_ns.min(latest_ns),
            Next::WhenSocketIsReady | Next::NothingToSend => latest_ns,
        };
        let until_ns = self
            .paths
            .iter()
            .fold(until_ns, |until_ns, path| match path {
                Path::Down { retry_ns } => until_ns.min(*retry_ns),
                Path::Up { .. } => until_ns,
            });
        let wait_ns = until_ns.saturating_sub(self.clock.now_ns());
        let timeout = Timespec {
            tv_sec: (wait_ns / 1_000_000_000) as i64,
            tv_nsec: (wait_ns % 1_000_000_000) as i64,
        };
        // With one connection and a zero timeout, skip `poll` and read directly: the `poll` would cost as much as the read itself.
        if let ([Path::Up { link, .. }], 0) = (&self.paths[..], wait_ns)
            && !link.is_writing()
        {
            return self.read(0);
        }
        let mut fds: Vec<_> = self.paths.iter().filter_map(Path::poll_fd).collect();
        // Ignore the error: an interrupted `poll` only shortens the wait.
        let _ = poll(&mut fds, Some(&timeout));
        let stirred: Vec<_> = fds.iter().map(|fd| !fd.revents().is_empty()).collect();
        let mut stirred = stirred.into_iter();
        for broker in 0..self.paths.len() {
            let is_up = self.paths[broker].poll_fd().is_some();
            if is_up && stirred.next() == Some(true) {
                self.write(broker);
                self.read(broker);
            }
        }
    }

    fn write(&mut self, broker: usize) {
        let Path::Up {
            link,
            free_since_ns,
        } = &mut self.paths[broker]
        else {
            return;
        };
        if !link.is_writing() {
            return;
        }
        let answered = self.plan.acks != Acks::None;
        match link.write(answered) {
            Ok(unanswered) => {
                if !link.is_writing() {
                    *free_since_ns = self.clock.now_ns();
                    self.live.moved(link.take_traffic());
                }
                if let Some(spans) = unanswered {
                    self.outcomes.written_without_ack(&spans, &self.live);
                }
            }
            Err(error) => self.broke(broker, &error.to_string()),
        }
    }

    fn read(&mut self, broker: usize) {
        let Path::Up {
            link,
            free_since_ns,
        } = &mut self.paths[broker]
        else {
            return;
        };
        let (outcomes, live, clock) = (&mut self.outcomes, &self.live, self.clock);
        let was_full = link.in_flight_count() >= self.plan.in_flight_max || link.awaits_login();
        let mut answered = false;
        let result = link.read(|answer| {
            answered = true;
            outcomes.answered(answer, live);
        });
        if answered && was_full {
            *free_since_ns = clock.now_ns();
        }
        live.moved(link.take_traffic());
        if let Err(error) = result {
            self.broke(broker, &error.to_string());
        }
    }

    fn broke(&mut self, broker: usize, reason: &str) {
        let now_ns = self.clock.now_ns();
        if let Path::Up { link, .. } = std::mem::replace(
            &mut self.paths[broker],
            Path::Down {
                retry_ns: now_ns + RECONNECT_DELAY_NS,
            },
        ) {
            let requests = link.in_flight_count() as u64;
            Live::subtract(&self.live.requests_in_flight, requests);
            self.outcomes
                .unanswered(link.abandon(), reason, now_ns, &self.live);
        }
    }

    fn finish(mut self) -> ProducerResult {
        let mut unanswered = Vec::new();
        for path in std::mem::take(&mut self.paths) {
            if let Path::Up { link, .. } = path {
                Live::subtract(&self.live.requests_in_flight, link.in_flight_count() as u64);
                unanswered.extend(link.abandon());
            }
        }
        self.outcomes.never_answered(unanswered, &self.live);
        self.outcomes
            .settle(Fate::Failed(Failure::NeverAnswered), &self.live);
        if !self.live.is_stopped() {
            self.outcomes.never_sent(self.next_record);
            for left in self.accumulator.iter().flat_map(Accumulator::left) {
                self.outcomes.never_taken(left.record);
            }
        }
        self.outcomes.publish(&self.live);
        let transactions = self
            .transactions
            .map_or_else(TransactionResult::new, Transactions::finish);
        self.outcomes
            .into_result(self.lag, self.send_delay, transactions)
    }
}
