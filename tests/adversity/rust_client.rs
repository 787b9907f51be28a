//! The example in the documentation of `corelog::client`.

#[expect(dead_code, reason = "its `main` connects to the default port")]
#[path = "../../src/exports/client_example.rs"]
mod example;

use crate::broker::{Broker, new_directory};

#[test]
fn the_documented_example_fetches_what_it_produced() {
    let directory = new_directory();
    let broker = Broker::start(directory.path(), &[]);
    let values = example::produce_and_fetch(&broker.address().to_string()).unwrap();
    assert_eq!(values, ["hello", "world"]);
    broker.stop();
}
