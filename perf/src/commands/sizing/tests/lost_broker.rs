//! Tests `--lost-broker`: a plan either waits for a lost broker's replacement or moves its replicas to the others, and the output says which.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{constraint, estimate_of, sized, words};

const LOAD: &str = "--ingest 100MB/s --retention 3d --disk-space 28TB --partitions 60";

fn answer(flags: &str) -> String {
    sized(&words(&format!("{LOAD} {flags}")))
        .unwrap()
        .short_text(Columns::WIDE)
}

#[test]
fn the_repair_gives_the_other_broker_of_a_rack_all_replicas() {
    let six = estimate_of(LOAD);
    assert_eq!(six.answer.brokers, Some(6));
    let space = constraint(&six, Resource::DiskSpace);
    assert_eq!(space.utilisation_one_lost, Some(space.utilisation));
    assert_eq!(space.utilisation_healed, Some(2.0 * space.utilisation));
    let healing = estimate_of(&format!("{LOAD} --lost-broker heal"));
    assert_eq!(healing.answer.brokers, Some(9));
    assert_eq!(six.answer.healed.unwrap().brokers_needed, 9);
    let too_few = estimate_of(&format!("{LOAD} --lost-broker heal --brokers 6"));
    assert_eq!(too_few.answer.brokers, None);
}

#[test]
fn the_answer_says_whether_the_plan_waits_or_heals() {
    for (flags, parts) in [
        (
            "",
            [
                "waits for a replacement",
                "disk space to 94 %, and needs 9 brokers",
            ],
        ),
        (
            "--brokers 9",
            ["waits for a replacement", "Healing fits too"],
        ),
        (
            "--brokers 3 --max-utilization 95%",
            ["waits for a replacement", "no broker is spare"],
        ),
        (
            "--lost-broker heal",
            ["the plan heals", "self.healing.enable"],
        ),
    ] {
        let answer = answer(flags);
        assert!(parts.iter().all(|part| answer.contains(part)), "{answer}");
    }
}

#[test]
fn a_large_cluster_heals_within_its_rack_too() {
    let large = estimate_of("--ingest 1GB/s --disk-space 350TB --partitions 1200 --brokers 12");
    let replicas = constraint(&large, Resource::Partitions);
    assert_eq!(replicas.utilisation_healed, Some(400.0 / 4_000.0));
}

#[test]
fn the_last_replica_leads_everything_after_two_lost_brokers() {
    let load = "--ingest 100MB/s --retention 1h --readers 8 --racks 1 --partitions 120";
    let three = estimate_of(&format!("{load} --brokers 3 --lost-brokers 2"));
    let sent = constraint(&three, Resource::NetworkOut);
    assert_eq!(
        sent.utilisation_brokers_lost,
        Some(sent.cluster_needs / sent.broker_has)
    );
    assert!(
        three
            .answer
            .problem
            .as_ref()
            .unwrap()
            .contains("after the loss of 2 brokers")
    );
    assert!(super::warns(
        &three,
        "min.insync.replicas of at most 1 and with 5 controller voters"
    ));
}

#[test]
fn each_further_lost_broker_needs_a_further_broker() {
    let needed = |lost_count| {
        let load = "--ingest 300MB/s --retention 1h --readers 8 --racks 1 --replication-factor 4";
        estimate_of(&format!("{load} --lost-brokers {lost_count}"))
            .answer
            .brokers
            .unwrap()
    };
    let counts = [1, 2, 3].map(needed);
    assert!(counts[0] < counts[1] && counts[1] < counts[2], "{counts:?}");
}

#[test]
fn the_rest_of_a_rack_heals_two_lost_brokers() {
    let line = format!("{LOAD} --lost-broker heal --lost-brokers 2");
    let nine = estimate_of(&format!("{line} --brokers 9"));
    let space = constraint(&nine, Resource::DiskSpace);
    let one_replica = space.cluster_needs / 3.0;
    assert_eq!(
        space.utilisation_brokers_lost,
        Some(one_replica / space.broker_has)
    );
    assert_eq!(estimate_of(&line).answer.brokers, Some(12));
    let sizing = sized(&words(&line)).unwrap();
    for shown in [sizing.text(Columns::WIDE), sizing.html()] {
        assert!(
            shown.contains("after the loss of 2 brokers or a rack") && shown.contains("2 lost")
        );
    }
}
