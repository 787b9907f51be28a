//! Checks that the broker works: each partition accepts a record, and each probe group can commit an offset.

use std::time::Duration;

use corelog_io::executor;

use crate::commits;
use crate::ledger::Place;
use crate::load::Load;
use crate::producer::{self, Trial};

const PAUSE: Duration = Duration::from_millis(200);
const WITHIN: Duration = Duration::from_secs(30);

/// A partition beside a faulty disk accepts a value within this time.
const BESIDE_FAULT_WITHIN: Duration = Duration::from_secs(6);

/// Those of `places` that accept no value.
pub async fn refusing_places(load: Load, mut places: Vec<Place>) -> Vec<Place> {
    let (mut client, number) = (load.client("probe"), load.new_producer());
    for _ in 0..BESIDE_FAULT_WITHIN.div_duration_f64(PAUSE) as u32 {
        for place in std::mem::take(&mut places) {
            if let Trial::NotNow = producer::try_value(&load, &mut client, number, place).await {
                places.push(place);
            }
        }
        if places.is_empty() {
            break;
        }
        executor::sleep(PAUSE).await;
    }
    places
}

/// Returns an error if something still fails after 30 s. Call it only while no fault is active.
pub async fn run(load: Load) -> Result<(), String> {
    let mut client = load.client("probe");
    let until = load.now() + WITHIN;
    let number = load.new_producer();
    for place in load.places() {
        loop {
            match producer::try_value(&load, &mut client, number, place).await {
                Trial::Acked | Trial::Gone => break,
                Trial::NotNow if load.now() > until => {
                    return Err(format!("{place:?} takes no value"));
                }
                Trial::NotNow => executor::sleep(PAUSE).await,
            }
        }
    }
    while !commits::try_offsets(&load, &mut client).await {
        if load.now() > until {
            return Err("a group takes no offset".to_owned());
        }
        executor::sleep(PAUSE).await;
    }
    Ok(())
}
