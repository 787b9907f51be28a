use std::collections::BTreeMap;
use std::error::Error;
use std::ops::ControlFlow;
use std::time::{Duration, UNIX_EPOCH};

use corelog::client::cluster::Cluster;
use corelog::client::connection::ClientOptions;
use corelog::client::metadata::TopicPartition;
use corelog::client::produce::{Acks, Delivery};
use corelog::client::topics::NewTopic;
use corelog::client::{BatchBuilder, Offset, TimestampMs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("{:?}", produce_and_fetch("localhost:9092")?);
    Ok(())
}

pub fn produce_and_fetch(bootstrap: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let timeout = Duration::from_secs(30);
    let options = ClientOptions {
        client_id: "example",
        connect_timeout: timeout,
        greeting_timeout: timeout,
        response_timeout: timeout,
    };
    let mut cluster = Cluster::connect(&[bootstrap.to_owned()], options)?;

    cluster.create_topic(&NewTopic {
        name: "greetings".to_owned(),
        partitions: Some(1),
        replication: None,
        settings: Vec::new(),
    })?;
    // A broker may learn of the topic later than the controller.
    cluster.created_topic("greetings")?;
    let partition = TopicPartition::new("greetings", 0);

    let now = TimestampMs(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
    let batch = BatchBuilder::new()
        .record(now, None, Some(b"hello"))
        .record(now, None, Some(b"world"));
    let delivery = Delivery {
        acks: Acks::All,
        is_idempotent: true,
        timeout,
    };
    cluster.produce(
        &delivery,
        BTreeMap::from([(partition.clone(), batch.build().into())]),
        |partition, _offset| println!("{partition} acknowledged the batch"),
        |error| eprintln!("retrying: {error}"),
    )?;

    let mut positions = BTreeMap::from([(partition.clone(), Offset(0))]);
    let partitions = [partition];
    let mut values = Vec::new();
    while values.len() < 2 {
        for fetched in cluster.fetch(&positions, &partitions, Duration::from_secs(1))? {
            let next = fetched.records(|record, _| {
                let value = record.value.unwrap_or_default();
                values.push(String::from_utf8_lossy(value).into_owned());
                ControlFlow::Continue(())
            })?;
            positions.insert(fetched.at, next);
        }
    }
    Ok(values)
}
