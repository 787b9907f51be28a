//! A restarted follower at a distance rejoins the ISR beside a steady producer, and delays no
//! request for much longer than a round trip.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::executor::sleep;
use corelog_io::simulation::NodeId as Host;

use super::{Clients, PARTITION_COUNT, TOPIC, await_isr, connect, form_cluster, produce_request};
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::counts::Counts;
use crate::scenario::Report;

const ROUND_TRIPS_MS: [u64; 4] = [60, 250, 1_000, 2_000];

/// Shorter than every round trip, so the follower never has the whole log unless the leader waits.
const PRODUCE_PAUSE: Duration = Duration::from_millis(20);

/// The follower needs round trips to connect, to register, to be unfenced and to subscribe.
const REJOINS_WITHIN_ROUND_TRIP_COUNT: u64 = 25;

/// What a request may take beyond two round trips.
const SLACK: Duration = Duration::from_millis(100);

pub fn run(seed: u64) -> Report {
    let mut stage = Stage::new(seed, false, None, 3);
    let played = play(&mut stage, seed);
    stage.report(played, &Counts::default())
}

/// Returns `None` if the simulation has failed.
fn play(stage: &mut Stage, seed: u64) -> Option<()> {
    let clients = form_cluster(stage)?;
    let far = clients.lagging;
    for (turn, round_trip_ms) in (seed..).zip(ROUND_TRIPS_MS) {
        let round_trip = Duration::from_millis(round_trip_ms);
        stage.kill(far as usize);
        await_isr(stage, far, false, RECOVERS_WITHIN_MS)?;
        stage.world.set_distance(Host(far as u16), round_trip / 2);
        let is_over = Rc::new(Cell::new(false));
        let acks = if turn % 2 == 0 { -1 } else { 1 };
        let producer = produce_steadily(clients.clone(), acks, round_trip, is_over.clone());
        let producing = stage
            .world
            .spawn_on(stage.client_host, "producer", || producer);
        stage.run_for(500)?;
        stage.start_all();
        let within_ms = 3_000 + REJOINS_WITHIN_ROUND_TRIP_COUNT * round_trip_ms;
        stage.expect("the follower serves", within_ms, |stage| stage.is_healthy())?;
        await_isr(stage, far, true, within_ms)?;
        is_over.set(true);
        stage.expect("the producer finishes", within_ms, |_| {
            producing.is_finished()
        })?;
    }
    Some(())
}

async fn produce_steadily(
    clients: Clients,
    acks: i16,
    round_trip: Duration,
    is_over: Rc<Cell<bool>>,
) {
    let mut client = connect(clients.leader);
    let mut request = produce_request(&[TOPIC], 0..PARTITION_COUNT)
        .with_acks(acks)
        .with_timeout_ms(30_000);
    // A simulated connection has little room for bytes in flight.
    let small = BatchBuilder::new()
        .record(TimestampMs(0), None, Some(b"steady"))
        .build();
    for partition in &mut request.topic_data[0].partition_data {
        partition.records = Some(small.clone().into());
    }
    while !is_over.get() {
        let began = clients.clock.monotonic();
        let response = client.ask(9, &request).await.unwrap();
        let results = &response.responses[0].partition_responses;
        assert!(
            results.iter().all(|result| result.error_code == 0),
            "{results:?}"
        );
        let took = clients.clock.monotonic().since(began);
        assert!(
            took <= 2 * round_trip + SLACK,
            "a request takes {took:?} beside a follower with a round trip of {round_trip:?}"
        );
        sleep(PRODUCE_PAUSE).await;
    }
}
