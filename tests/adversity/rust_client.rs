//! `corelog::client`: the example in its documentation, and its idempotent producer.

#[expect(dead_code, reason = "its `main` connects to the default port")]
#[path = "../../src/exports/client_example.rs"]
mod example;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use tempfile::TempDir;

use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_client::cluster::Cluster;
use corelog_client::connection::ClientOptions;
use corelog_client::error::ClientError;
use corelog_client::metadata::TopicPartition;
use corelog_client::produce::{Acks, Delivery};
use corelog_client::topics::NewTopic;

use crate::broker::{Broker, new_directory};

const TIMEOUT: Duration = Duration::from_secs(30);

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = size.to_vec();
    frame.resize(4 + u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

/// Closes the connection instead of passing on the next Produce response, if `drops_ack` is set.
fn relay(mut client: TcpStream, broker: SocketAddr, drops_ack: &AtomicBool) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    loop {
        let request = read_frame(&mut client)?;
        broker.write_all(&request)?;
        let response = read_frame(&mut broker)?;
        let is_produce = request[4..6] == (ApiKey::Produce as i16).to_be_bytes();
        if is_produce && drops_ack.swap(false, SeqCst) {
            return Ok(());
        }
        client.write_all(&response)?;
    }
}

/// A client that reaches its broker through `relay`.
struct Lossy {
    cluster: Cluster,
    drops_ack: Arc<AtomicBool>,
    partition: TopicPartition,
    _broker: Broker,
    _directory: TempDir,
}

impl Lossy {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = listener.local_addr().unwrap().to_string();
        let directory = new_directory();
        let advertised = format!("advertised.listeners=PLAINTEXT://{proxy}");
        let broker = Broker::start(directory.path(), &[&advertised]);
        let drops_ack = Arc::new(AtomicBool::new(false));
        let (address, flag) = (broker.address(), drops_ack.clone());
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let flag = flag.clone();
                thread::spawn(move || relay(client, address, &flag));
            }
        });
        let options = ClientOptions {
            client_id: "test",
            connect_timeout: TIMEOUT,
            greeting_timeout: TIMEOUT,
            response_timeout: TIMEOUT,
        };
        let mut lossy = Self {
            cluster: Cluster::connect(&[proxy], options).unwrap(),
            drops_ack,
            partition: TopicPartition::new("t", 0),
            _broker: broker,
            _directory: directory,
        };
        lossy.create_topic();
        lossy
    }

    fn create_topic(&mut self) {
        let topic = NewTopic {
            name: self.partition.topic.clone(),
            ..NewTopic::default()
        };
        self.cluster.create_topic(&topic).unwrap();
        self.cluster.created_topic(&topic.name).unwrap();
    }

    /// Sends one batch with a record for each byte, and retries for `timeout`.
    fn send(&mut self, values: &[u8], timeout: Duration) -> Result<(), ClientError> {
        let mut batch = BatchBuilder::new();
        for value in values {
            batch.push(TimestampMs::NONE, None, Some(&[*value]), &[]);
        }
        let delivery = Delivery {
            acks: Acks::All,
            is_idempotent: true,
            timeout,
        };
        let batches = BTreeMap::from([(self.partition.clone(), batch.build().into())]);
        self.cluster.produce(&delivery, batches, |_, _| {}, |_| {})
    }

    fn stored(&mut self) -> String {
        let positions = BTreeMap::from([(self.partition.clone(), Offset::ZERO)]);
        let partitions = [self.partition.clone()];
        let mut values = Vec::new();
        for fetched in self
            .cluster
            .fetch(&positions, &partitions, TIMEOUT)
            .unwrap()
        {
            let read = fetched.records(|record, _| {
                values.extend_from_slice(record.value.unwrap());
                ControlFlow::Continue(())
            });
            read.unwrap();
        }
        String::from_utf8(values).unwrap()
    }
}

#[test]
fn an_idempotent_batch_whose_ack_is_lost_is_stored_once() {
    let mut lossy = Lossy::start();
    for values in ["ab", "c", "def"] {
        lossy.drops_ack.store(true, SeqCst);
        lossy.send(values.as_bytes(), TIMEOUT).unwrap();
    }
    assert_eq!(lossy.stored(), "abcdef");
}

#[test]
fn the_batch_after_a_failed_delivery_does_not_pass_for_its_retry() {
    let mut lossy = Lossy::start();
    lossy.send(b"a", TIMEOUT).unwrap();
    lossy.drops_ack.store(true, SeqCst);
    assert!(lossy.send(b"b", Duration::ZERO).is_err());
    lossy.send(b"c", TIMEOUT).unwrap();
    assert_eq!(lossy.stored(), "abc");
}

#[test]
fn an_idempotent_producer_continues_in_a_recreated_topic() {
    let mut lossy = Lossy::start();
    lossy.send(b"old", TIMEOUT).unwrap();
    lossy.cluster.delete_topic("t").unwrap();
    lossy.create_topic();
    lossy.send(b"new", TIMEOUT).unwrap();
    assert_eq!(lossy.stored(), "new");
}

#[test]
fn the_documented_example_fetches_what_it_produced() {
    let directory = new_directory();
    let broker = Broker::start(directory.path(), &[]);
    let values = example::produce_and_fetch(&broker.address().to_string()).unwrap();
    assert_eq!(values, ["hello", "world"]);
    broker.stop();
}
