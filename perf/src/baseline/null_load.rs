//! Sends the benchmark's Produce requests at the maximum rate to the null broker, which discards all records. That measures the throughput
//! and cost of the client and the network alone.

use std::time::{Duration, Instant};

use corelog_client::security::Security;
use corelog_report::model::run::NullLoadBaseline;

use crate::input::quantity::Rate;
use crate::kafka::client::cluster::{BrokerAddress, Topic};
use crate::kafka::client::connection::SecurityScope;
use crate::kafka::client::error::ClientError;
use crate::kafka::null_broker::{NullBroker, NullBrokerError};
use crate::load::payload::PayloadPool;
use crate::load::producer::Window;
use crate::load::record::RunId;
use crate::load::thread_group::{LoadEvent, LoadOrder, ThreadGroup};
use crate::probe::clock::Clock;
use crate::probe::cpu::this_process_cpu_seconds;
use crate::setup::plan::LoadPlan;

/// The delay between the last connection and the first record.
const START_DELAY: Duration = Duration::from_millis(10);

/// How long to wait for the last responses.
const DRAIN: Duration = Duration::from_secs(2);

/// How long the null broker may take to notice that its clients have disconnected.
const SESSIONS_TIMEOUT: Duration = Duration::from_secs(2);

/// The load for the null broker. It uses the plan's topics, partitions, producers, batch size and in-flight limit, and ignores its rates,
/// consumers and idempotence.
#[derive(Clone, Copy)]
pub struct NullLoad<'a> {
    pub plan: &'a LoadPlan,
    /// One pool for each part of the plan.
    pub payloads: &'a [PayloadPool],
}

#[derive(Debug, thiserror::Error)]
pub enum NullLoadError {
    #[error(transparent)]
    Broker(#[from] NullBrokerError),
    #[error("the null broker: {0}")]
    Client(#[from] ClientError),
    #[error("the null broker acked nothing")]
    NothingAcked,
    #[error("the null broker's connections had not ended after {} s", SESSIONS_TIMEOUT.as_secs())]
    Sessions,
}

pub fn measure(load: NullLoad<'_>, how_long: Duration) -> Result<NullLoadBaseline, NullLoadError> {
    // Disable TLS and SASL for these connections, because the null broker supports neither.
    let _plaintext = SecurityScope::enter(Security::default());
    let any_port = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    let partitions = load
        .plan
        .parts()
        .iter()
        .map(|part| part.partitions)
        .fold(1, u32::max);
    let broker = NullBroker::start(any_port, partitions)?;
    let clock = Clock::start();
    let order = order(load, &BrokerAddress(broker.address().to_string()), how_long);
    let producers = order.producers.len() as u32;
    let thread_group = ThreadGroup::gather(order, clock)?;
    // Let the load end as soon as the producers finish, because there are no consumers to wait for.
    thread_group.control().release();
    let (cpu_before_s, null_before_s) = (this_process_cpu_seconds(), broker.ended_sessions_cpu_s());
    // Compute the rate up to the last ack, not the last sample. This load is so short that a sample taken late would distort the rate.
    let (mut acked_bytes, mut last_ack_ns) = (0, 0);
    let start_ns = clock.now_ns() + START_DELAY.as_nanos() as u64;
    thread_group.work(start_ns, &mut |news| {
        if let LoadEvent::Second(sample) = news {
            acked_bytes = sample.totals.acked_bytes;
            last_ack_ns = last_ack_ns.max(sample.last_ack_ns.unwrap_or(0));
        }
    });
    let deadline = Instant::now() + SESSIONS_TIMEOUT;
    if !broker.await_sessions(deadline) {
        return Err(NullLoadError::Sessions);
    }
    let null_s = broker.ended_sessions_cpu_s() - null_before_s;
    let client_s = this_process_cpu_seconds() - cpu_before_s - null_s;
    if acked_bytes == 0 || last_ack_ns == 0 {
        return Err(NullLoadError::NothingAcked);
    }
    let (acked_gb, seconds) = (acked_bytes as f64 / 1e9, last_ack_ns as f64 / 1e9);
    Ok(NullLoadBaseline {
        producers,
        seconds,
        mb_per_s: acked_bytes as f64 / 1e6 / seconds,
        client_cpu_s_per_gb: client_s / acked_gb,
        null_broker_cpu_s_per_gb: null_s / acked_gb,
    })
}

fn order(load: NullLoad<'_>, broker: &BrokerAddress, how_long: Duration) -> LoadOrder {
    let NullLoad { plan, payloads } = load;
    let end_ns = how_long.as_nanos() as u64;
    let topic = |(number, part): (usize, &LoadPlan)| Topic {
        name: format!("null-{number}"),
        brokers: Vec::new(),
        leaders: vec![broker.clone(); part.partitions as usize],
    };
    let mut settings = plan.producer_settings(payloads, Rate::Max);
    for part in &mut settings {
        part.transactions = None;
    }
    LoadOrder {
        run: RunId(0),
        topics: plan.of_topics().enumerate().map(topic).collect(),
        producers: plan.producer_orders(Rate::Max, 1, end_ns),
        consumers: Vec::new(),
        members: Vec::new(),
        has_backlog: false,
        replays: Vec::new(),
        scan: Default::default(),
        window: Window {
            start_ns: 0,
            end_ns,
        },
        drain_until_ns: end_ns + DRAIN.as_nanos() as u64,
        settings,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};

    #[test]
    fn every_producer_of_the_plan_is_acked_and_both_sides_have_their_own_cost() {
        let flags = [
            "corelog-perf",
            "run",
            "--partitions",
            "3",
            "--producers",
            "2",
            "--topics",
            "2",
        ];
        let Command::Run(arguments) = Cli::try_parse_from(flags).unwrap().command else {
            panic!("another command");
        };
        let plan = arguments.plan().unwrap();
        let payloads = [plan.open_payloads().unwrap()];
        let load = NullLoad {
            plan: &plan,
            payloads: &payloads,
        };
        let measured = measure(load, Duration::from_millis(50)).unwrap();
        assert_eq!(measured.producers, 4);
        assert!(measured.mb_per_s > 0.0, "{measured:?}");
        assert!(measured.client_cpu_s_per_gb > 0.0, "{measured:?}");
        assert!(measured.null_broker_cpu_s_per_gb > 0.0, "{measured:?}");
    }
}
