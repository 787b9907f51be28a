//! Whether everything works: each partition takes a value, each group an offset.

use std::time::Duration;

use corelog_io::executor;

use crate::commits;
use crate::load::Load;
use crate::producer::{self, Trial};

const PAUSE: Duration = Duration::from_millis(200);
const WITHIN: Duration = Duration::from_secs(30);

/// What does not work after half a minute, if anything. To be asked only where nothing is broken.
pub async fn run(load: Load) -> Result<(), String> {
    let mut client = load.client("probe");
    let until = load.now() + WITHIN;
    let number = load.new_producer();
    for place in load.places() {
        loop {
            match producer::try_value(&load, &mut client, number, place).await {
                Trial::Confirmed | Trial::Gone => break,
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
