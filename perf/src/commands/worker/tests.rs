//! Two workers on loopback against brokers in this process.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use super::message::{
    FromWorker, Greeting, GreetingAnswer, PROTOCOL_VERSION, ToWorker, ToolVersion, WorkerHost,
};
use super::wire::{FRAME_BYTES_MAX, FrameReader, FrameWriter, GREETING_BYTES_MAX, split};
use super::{Ended, Link, Worker, WorkerError};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::{BrokerAddress, Topic};
use crate::kafka::client::fake_broker::{Appended, FakeBroker, Reaction};
use crate::kafka::compression::Compression;
use crate::kafka::null_broker::NullBroker;
use crate::load::audit::{Anomaly, AuditFindings, PartitionAudit};
use crate::load::keys::KeyDistributor;
use crate::load::keys::KeyPlan;
use crate::load::payload::PayloadPool;
use crate::load::producer::Window;
use crate::load::producer::batch::ProducerIdentity;
use crate::load::producer::frame::Acks;
use crate::load::producer::ledger::Ledger;
use crate::load::record::{ProducerNumber, RunId};
use crate::load::schedule::Schedule;
use crate::load::thread_group::ProducerSettings;
use crate::load::thread_group::{LoadEvent, LoadOrder, LoadResult, ProducerOrder};
use crate::probe::clock::Clock;

const RUN: RunId = RunId(11);
const RECORDS_PER_SECOND: f64 = 1000.0;
const END_NS: u64 = 1_000_000_000;

/// An order for one second of load, with one producer and one leader per topic.
fn order(leaders: &[&str]) -> LoadOrder {
    let producer = |topic| ProducerOrder {
        number: ProducerNumber(topic as u32),
        identity: ProducerIdentity::NONE,
        class: 0,
        topic,
        schedule: Schedule::Paced {
            start_ns: 0,
            end_ns: END_NS,
            records_per_second: RECORDS_PER_SECOND,
        },
    };
    let topic = |(number, leader): (usize, &&str)| Topic {
        name: format!("t{number}"),
        brokers: Vec::new(),
        leaders: vec![BrokerAddress((*leader).to_owned()); 2],
    };
    LoadOrder {
        run: RUN,
        topics: leaders.iter().enumerate().map(topic).collect(),
        producers: (0..leaders.len()).map(producer).collect(),
        consumers: Vec::new(),
        members: Vec::new(),
        has_backlog: false,
        replays: Vec::new(),
        scan: Default::default(),
        window: Window {
            start_ns: 0,
            end_ns: END_NS,
        },
        drain_until_ns: 20 * END_NS,
        settings: vec![ProducerSettings {
            acks: Acks::All,
            retry: Default::default(),
            linger: Duration::from_millis(10),
            in_flight_max: 1,
            message_bytes: 100,
            size_mix: None,
            client_id: ClientId::OWN,
            batch_bytes_max: 100_000,
            request_bytes_max: 1_000_000,
            keys: KeyPlan {
                distributor: KeyDistributor::NoKey,
                count: 1,
                zipf_exponent: 1.0,
            },
            payloads: PayloadPool::Random {
                random_bytes_ratio: 0.5,
                pool_size: 3,
            },
            compression: Compression::None,
            transactions: None,
            pattern: None,
            class_records_per_s: None,
            readings: 0,
        }],
    }
}

fn worker() -> String {
    let any_port = "127.0.0.1:0".parse().expect("an address");
    let worker = Worker::start(any_port, super::Scope::default()).expect("it listens");
    worker.address().to_string()
}

/// Starts a null broker (a stub that acknowledges records), which accepts connections until it is dropped.
fn null_broker() -> (NullBroker, String) {
    let any_port = "127.0.0.1:0".parse().expect("an address");
    let broker = NullBroker::start(any_port, 2).expect("it listens");
    let address = broker.address().to_string();
    (broker, address)
}

/// Distributes the order over the workers and returns their results.
fn work(workers: &[String], order: LoadOrder) -> Vec<Result<Ended, WorkerError>> {
    let clock = Clock::start();
    let mut links = Vec::new();
    for (address, order) in workers.iter().zip(order.deal(workers.len())) {
        let mut link = Link::open(address, clock).expect("it serves");
        let offset = link.measure_clock().expect("it answers");
        link.prepare(order, offset).expect("it listens");
        link.await_ready().expect("the broker is there");
        links.push((link, offset));
    }
    let start_ns = clock.now_ns() + 100_000_000;
    let threads: Vec<_> = links
        .into_iter()
        .map(|(mut link, offset)| {
            thread::spawn(move || {
                let control = link.control();
                link.work(start_ns, offset, |news| {
                    if matches!(news, LoadEvent::CatchingUp(_)) {
                        control.release();
                    }
                })
            })
        })
        .collect();
    threads
        .into_iter()
        .map(|thread| thread.join().expect("no panic"))
        .collect()
}

fn merged(ended: Vec<Result<Ended, WorkerError>>) -> LoadResult {
    ended
        .into_iter()
        .map(|ended| ended.expect("it worked to the end").load)
        .reduce(LoadResult::merged_with)
        .expect("there are workers")
}

#[test]
fn rates_of_two_workers_add_up_and_the_merged_histogram_holds_every_record() {
    let (_open, broker) = null_broker();
    let all = merged(work(&[worker(), worker()], order(&[&broker, &broker])));
    let records = 2 * RECORDS_PER_SECOND as u64;
    assert_eq!(all.latency.summary().expect("latencies").count, records);
    assert_eq!(all.send_delay.summary().expect("delays").count, records);
    let sent = |ledger: &Ledger| -> u64 { ledger.streams.iter().map(|it| it.sent_count).sum() };
    let mut by_topic: Vec<_> = all
        .ledgers
        .iter()
        .map(|of| (of.topic, of.ledger.producer, sent(&of.ledger)))
        .collect();
    by_topic.sort_unstable();
    let each = RECORDS_PER_SECOND as u64;
    assert_eq!(
        by_topic,
        [(0, ProducerNumber(0), each), (1, ProducerNumber(1), each)]
    );
    assert!(all.errors.is_empty() && all.unsent_records == 0, "{all:?}");
    let acked = all.measured.after.acked_records - all.measured.before.acked_records;
    assert!(acked > 0 && acked <= records, "{acked}");
}

#[test]
fn workers_get_a_payload_file_larger_than_a_frame_and_start_in_different_parts_of_it() {
    let half_bytes = 100 * (super::wire::FRAME_BYTES_MAX / 200 + 1);
    let halves = [vec![b'a'; half_bytes], vec![b'b'; half_bytes]].concat();
    let brokers = [(); 2].map(|()| FakeBroker::start(|_| Reaction::Append));
    let mut order = order(&[&brokers[0].address, &brokers[1].address]);
    let file = crate::load::payload::PayloadFile::new(halves, 100);
    order.settings[0].payloads = PayloadPool::File(file);
    assert!(merged(work(&[worker(), worker()], order)).errors.is_empty());
    let last_payload_bytes = brokers.map(|broker| {
        let records = broker.appended.try_recv().expect("a batch").records;
        records[records.len() - 2]
    });
    assert_eq!(last_payload_bytes, *b"ab");
}

/// Checks each topic's log against the workers' ledgers, which list the records that were acknowledged.
fn audit(load: &LoadResult, logs: &[Vec<Appended>]) -> AuditFindings {
    let mut findings = AuditFindings::default();
    for (topic, log) in logs.iter().enumerate() {
        let ledgers: Vec<Ledger> = load
            .ledgers
            .iter()
            .filter(|of| of.topic == topic)
            .map(|of| of.ledger.clone())
            .collect();
        for partition in 0..2 {
            let name = format!("t{topic}");
            let mut audit = PartitionAudit::new(RUN, &name, partition, &ledgers, 0);
            for appended in log.iter().filter(|it| it.partition as usize == partition) {
                let mut records = appended.records.to_vec();
                records[..8].copy_from_slice(&appended.base_offset.to_be_bytes());
                whole_batches(&records).for_each(|batch| audit.batch(&batch));
            }
            findings.merge(audit.finish());
        }
    }
    findings
}

#[test]
fn the_audit_covers_every_record_of_all_workers_and_finds_a_loss_at_one_of_them() {
    let brokers = [0, 1].map(|_| FakeBroker::start(|_| Reaction::Append));
    let leaders = [&*brokers[0].address, &*brokers[1].address];
    let all = merged(work(&[worker(), worker()], order(&leaders)));
    let mut logs = brokers.map(|broker| broker.appended.try_iter().collect::<Vec<_>>());
    let findings = audit(&all, &logs);
    assert!(findings.anomalies.is_empty(), "{findings:?}");
    let records = 2 * RECORDS_PER_SECOND as u64;
    assert_eq!(
        (findings.records_acked, findings.records_read),
        (records, records)
    );

    // Drop the last batch. That leaves no gap in the offsets, so only the worker's ledger reveals the loss.
    let lost = logs[1].pop().expect("the second worker's records");
    let lost_records = i32::from_be_bytes(lost.records[57..61].try_into().expect("four bytes"));
    let findings = audit(&all, &logs);
    assert_eq!(
        findings.anomalies.into_iter().collect::<Vec<_>>(),
        [(Anomaly::Lost, lost_records as u64)]
    );
}

#[test]
fn a_worker_that_cannot_reach_the_broker_says_so() {
    let unbound = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let gone = unbound.local_addr().expect("it is bound").to_string();
    drop(unbound);
    let mut link = Link::open(&worker(), Clock::start()).expect("it serves");
    let offset = link.measure_clock().expect("it answers");
    link.prepare(order(&[&gone]), offset).expect("it listens");
    let refused = link.await_ready().expect_err("no broker is there");
    assert!(
        matches!(&refused, WorkerError::CannotPrepare { reason, .. } if reason.contains(&gone))
    );
}

#[test]
fn another_version_is_refused_by_either_side_and_both_versions_are_named() {
    let other = ToolVersion {
        version: "0.0.9".to_owned(),
        commit: "abc".to_owned(),
        protocol: PROTOCOL_VERSION + 1,
    };
    let (mut reader, writer) =
        split(TcpStream::connect(worker()).expect("it listens")).expect("a stream");
    writer
        .write(&Greeting {
            coordinator: other.clone(),
            group: None,
        })
        .expect("it is written");
    let answer: GreetingAnswer = reader.read(GREETING_BYTES_MAX).expect("an answer");
    let reason = answer.refused.expect("it refuses");
    for version in [&other, &ToolVersion::this()] {
        assert!(reason.contains(&version.to_string()), "{reason}");
    }

    let address = scripted_worker(other.clone(), |_, _| {});
    let error = Link::open(&address, Clock::start())
        .err()
        .expect("it is refused");
    assert!(matches!(error, WorkerError::OtherVersion { .. }));
    for version in [&other, &ToolVersion::this()] {
        assert!(error.to_string().contains(&version.to_string()), "{error}");
    }
}

#[test]
fn a_second_coordinator_is_refused_and_served_when_the_first_is_gone() {
    let address = worker();
    let first = Link::open(&address, Clock::start()).expect("it is free");
    let refused = Link::open(&address, Clock::start())
        .err()
        .expect("it is busy");
    assert!(
        matches!(&refused, WorkerError::Refused { reason, .. } if reason.contains("busy with a run from 127.0.0.1:"))
    );
    drop(first);
    assert!(wait_until_free(&address));
}

#[test]
fn a_server_that_is_not_a_worker_is_detected() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("it connects");
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    });
    assert!(matches!(
        Link::open(&address, Clock::start()),
        Err(WorkerError::NoWorker { .. })
    ));
}

/// Starts a fake worker that completes the handshake with `version` and then runs `script`.
fn scripted_worker(
    version: ToolVersion,
    script: impl FnOnce(FrameReader, FrameWriter) + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        let (stream, _) = listener.accept().expect("it connects");
        let (mut reader, writer) = split(stream).expect("a stream");
        let _: Greeting = reader.read(GREETING_BYTES_MAX).expect("a greeting");
        let answer = GreetingAnswer {
            worker: version,
            refused: None,
        };
        writer.write(&answer).expect("it is written");
        let host = WorkerHost {
            hostname: "scripted".to_owned(),
            machine: crate::results::provenance::this_machine(),
            origin_unix_ns: 0,
        };
        writer.write(&host).expect("it is written");
        script(reader, writer);
    });
    address
}

/// Starts a fake worker that accepts an order and disconnects when the load begins.
fn dying_worker() -> String {
    scripted_worker(ToolVersion::this(), |mut reader, writer| {
        loop {
            let answer = match reader
                .read(FRAME_BYTES_MAX)
                .expect("the coordinator is there")
            {
                ToWorker::Clock => FromWorker::Clock { at_ns: 1 },
                ToWorker::Prepare { .. } => FromWorker::Ready,
                ToWorker::Begin { .. } => return,
                _ => continue,
            };
            writer.write(&answer).expect("it is written");
        }
    })
}

#[test]
fn a_worker_that_dies_is_named_and_does_not_keep_the_other_from_ending() {
    let (_open, broker) = null_broker();
    let dying = dying_worker();
    let mut ended = work(&[worker(), dying.clone()], order(&[&broker, &broker]));
    let lost = ended.pop().expect("two").expect_err("it died");
    assert!(matches!(lost, WorkerError::Lost { .. }));
    assert!(lost.to_string().contains(&dying), "{lost}");
    let survivor = ended.pop().expect("one").expect("it lives");
    assert_eq!(
        survivor.load.latency.summary().expect("latencies").count,
        RECORDS_PER_SECOND as u64
    );
}

#[test]
fn a_load_whose_coordinator_is_gone_is_stopped() {
    let (seen, requests) = channel();
    let broker = counting_broker(seen);
    let address = worker();
    let clock = Clock::start();
    let mut link = Link::open(&address, clock).expect("it serves");
    let offset = link.measure_clock().expect("it answers");
    let mut endless = order(&[&broker.address]);
    let hour_ns = 3600 * END_NS;
    endless.window.end_ns = hour_ns;
    endless.drain_until_ns = hour_ns;
    endless.producers[0].schedule = Schedule::Closed { end_ns: hour_ns };
    link.prepare(endless, offset).expect("it listens");
    link.await_ready().expect("the broker is there");
    let control = link.control();
    thread::spawn(move || link.work(clock.now_ns(), offset, |_| {}));
    requests.recv().expect("the load has begun");
    control.hang_up();
    // The worker becomes free only after its load has stopped, and the load was scheduled to run for an hour.
    assert!(wait_until_free(&address));
}

fn counting_broker(seen: Sender<usize>) -> FakeBroker {
    FakeBroker::start(move |number| {
        let _ = seen.send(number);
        Reaction::Append
    })
}

fn wait_until_free(address: &str) -> bool {
    (0..30).any(|_| Link::open(address, Clock::start()).is_ok())
}

#[test]
fn every_producer_is_assigned_to_one_thread_group() {
    let dealt = order(&["a:1"; 5]).deal(2);
    let numbers: Vec<Vec<u32>> = dealt
        .iter()
        .map(|order| order.producers.iter().map(|it| it.number.0).collect())
        .collect();
    assert_eq!(numbers, [vec![0, 2, 4], vec![1, 3]]);
    assert!(dealt.iter().all(|order| order.topics.len() == 5));
}
