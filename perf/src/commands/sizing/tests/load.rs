//! Tests loads other than the reference estimate's.

use corelog_report::document::columns::Columns;
use corelog_sizing::constraint::BrokerCounts;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use corelog_sizing::source::Source;

use super::{constraint, plain, sized, words};

/// The reference estimate's load as flags.
const TEXT: [&str; 8] = [
    "--ingest",
    "1Mmsg/s",
    "--message-size",
    "1KB",
    "--topic-ingest",
    "500MB/s",
    "--disk-space",
    "350TB",
];

/// Flags that spread a lost broker's load evenly over the other brokers, as the reference estimate assumes.
const TEXT_CLUSTER: [&str; 4] = ["--lost-broker", "heal", "--racks", "1"];

fn with<'a>(more: &[&'a str]) -> Vec<&'a str> {
    TEXT.iter().chain(more).copied().collect()
}

fn microcores_without_fan_out(estimate: &Estimate) -> f64 {
    let fan_out: f64 = estimate.cpu.parts.iter().map(|part| part.cores).sum();
    ((constraint(estimate, Resource::Cpu).cluster_needs - fan_out) * 1e6).round()
}

#[test]
fn the_texts_load_as_flags_gives_the_texts_brokers() {
    let estimate = plain(&with(&TEXT_CLUSTER));
    assert_eq!(estimate.binding, Resource::DiskBandwidth);
    assert_eq!(
        estimate.brokers,
        BrokerCounts {
            at_full: 6,
            // Not 7: the six surviving brokers would have to share the lost broker's replicas perfectly evenly.
            one_lost: 8,
            at_headroom: 9,
            at_headroom_one_lost: 10,
        }
    );
    assert_eq!(estimate.chosen_brokers.value, 10);
    assert_eq!(estimate.database_model.servers, 600);
}

#[test]
fn the_busiest_topic_has_its_share_of_the_partitions() {
    let group = plain(&with(&["--partitions", "20"])).consumer_group;
    assert_eq!((group.partitions, group.segment_seconds), (10, 20.0));
    assert_eq!(group.partition_bytes, 30.24e12);
    let group = plain(&with(&["--partitions", "200"])).consumer_group;
    assert_eq!((group.partitions_needed, group.partitions), (10, 100));
}

#[test]
fn each_constraint_is_its_formula() {
    let estimate = plain(&with(&[
        "--c-send=0.5s/GB",
        "--c-follow=1.2s/GB",
        "--readers",
        "2",
        "--brokers",
        "16",
        "--racks",
        "1",
        "--partitions",
        "32",
        "--lost-broker",
        "heal",
    ]));
    let needs = |resource| {
        let mut constraints = estimate.constraints.iter();
        let found = constraints.find(|constraint| constraint.resource == resource);
        let found = found.unwrap();
        (found.cluster_needs, found.brokers_at_full)
    };
    assert_eq!(needs(Resource::DiskBandwidth), (3e9, 6));
    assert_eq!(needs(Resource::DiskSpace), (1_814.4e12 + 96e9, 6));
    assert_eq!(needs(Resource::NetworkIn), (3e9, 3));
    assert_eq!(needs(Resource::NetworkOut), (4e9, 4));
    // 1.2 + 2 * (0.5 + 1.2) + 2 * 0.5 CPU-s/GB at 1 GB/s is 5.6 cores, and one broker has 16.
    // 61,036 requests of 16 KiB at 20 + 2 * 10 us add 2.44 cores.
    assert_eq!(needs(Resource::Cpu), (estimate.cpu.cluster_cores, 1));
    assert_eq!(microcores_without_fan_out(&estimate), 8_041_440.0);
    assert_eq!(needs(Resource::Partitions), (96.0, 1));
    assert_eq!(needs(Resource::Memory), (96e6 + 30e9, 1));
    let disk = &estimate.constraints[0];
    assert_eq!(disk.utilisation, 0.375);
    // Self-healing moves the lost broker's share of the replicas to the survivors, so the fullest has 7 instead of 6.
    assert_eq!(disk.utilisation_one_lost, Some(7.0 / 16.0));
}

#[test]
fn disk_space_binds_when_disks_are_small() {
    let estimate = plain(&[
        "--ingest",
        "1GB/s",
        "--disk-space",
        "20TB",
        "--partitions",
        "63",
    ]);
    assert_eq!(estimate.binding, Resource::DiskSpace);
    assert_eq!(
        constraint(&estimate, Resource::DiskSpace).brokers_at_full,
        91
    );
}

#[test]
fn many_readers_make_the_network_out_bind() {
    let estimate = plain(&with(&["--readers", "10"]));
    assert_eq!(estimate.binding, Resource::NetworkOut);
    assert_eq!(estimate.brokers.at_full, 12);
}

#[test]
fn few_cores_make_the_cpu_bind() {
    let estimate = plain(&with(&[
        "--cores",
        "1",
        "--c-lead",
        "10s/GB",
        "--c-follow",
        "1.2s/GB",
    ]));
    assert_eq!(estimate.binding, Resource::Cpu);
    // 10 + 2 * (0.37 + 1.2) + 0.5 cores, and 0.6 for the fetch requests.
    assert_eq!(constraint(&estimate, Resource::Cpu).brokers_at_full, 15);
    assert_eq!(estimate.broker.cost.lead_ns_per_gb.source, Source::Flag);
    assert_eq!(estimate.broker.cost.send_ns_per_gb.source, Source::Default);
}

#[test]
fn many_partitions_bind_and_take_memory() {
    let partitions = plain(&with(&["--partitions", "100000"]));
    assert_eq!(partitions.binding, Resource::Partitions);
    assert_eq!(partitions.brokers.at_full, 75);
    let memory = plain(&with(&["--memory", "4GB"]));
    assert_eq!(memory.binding, Resource::Memory);
}

#[test]
fn the_peak_sizes_rates_and_the_average_sizes_space() {
    let estimate = plain(&with(&["--peak-factor", "2", "--partitions", "40"]));
    assert_eq!(estimate.constraints[0].cluster_needs, 6e9);
    assert_eq!(estimate.constraints[1].cluster_needs, 1_814.4e12 + 120e9);
    assert_eq!(estimate.consumer_group.partitions, 20);
}

#[test]
fn compression_makes_less_to_write_keep_and_send() {
    let estimate = plain(&with(&["--compression-ratio", "4", "--partitions", "20"]));
    assert_eq!(estimate.constraints[0].cluster_needs, 750e6);
    assert_eq!(estimate.constraints[1].cluster_needs, 453.6e12 + 60e9);
    assert_eq!(estimate.consumer_group.partitions, 10);
    assert_eq!(estimate.consumer_group.segment_seconds, 80.0);
}

#[test]
fn the_broker_count_is_at_least_the_replication_factor() {
    let estimate = plain(&["--ingest", "1MB/s", "--disk-space", "20TB"]);
    assert_eq!(estimate.binding, Resource::ReplicationFactor);
    assert_eq!(
        estimate.brokers,
        BrokerCounts {
            at_full: 3,
            one_lost: 3,
            at_headroom: 3,
            at_headroom_one_lost: 3,
        }
    );
}

#[test]
fn too_few_brokers_are_reported() {
    let problem = |brokers| {
        plain(&with(
            &[&["--brokers", brokers][..], &TEXT_CLUSTER].concat(),
        ))
        .answer
        .problem
    };
    let too_few = problem("5").unwrap();
    assert!(too_few.contains("--brokers 5 is too few"), "{too_few}");
    assert!(
        problem("6")
            .unwrap()
            .contains("after the loss of one broker")
    );
    assert!(problem("9").unwrap().contains("exceeds 70 %"));
    assert_eq!(problem("10"), None);
}

#[test]
fn a_broker_whose_disk_is_saturated_by_new_writes_is_never_rebuilt() {
    let rebuild = plain(&with(&["--brokers", "6", "--retention", "7d"])).rebuild;
    assert_eq!(
        (rebuild.broker_bytes, rebuild.seconds),
        (302.4e12, 604_800.0)
    );
    assert_eq!(rebuild.seconds_beside_new_writes, None);
    assert!(!rebuild.longer_than_retention);
    let slow = plain(&with(&[
        "--nic",
        "400MB/s",
        "--retention",
        "7d",
        "--brokers",
        "8",
        "--racks",
        "1",
    ]))
    .rebuild;
    assert_eq!((slow.bytes_per_s, slow.seconds), (400_000_000, 567_000.0));
    assert_eq!(slow.seconds_beside_new_writes, Some(9_072_000.0));
}

#[test]
fn the_text_prints_each_constraint_and_what_binds() {
    let text = sized(&TEXT).unwrap().text(Columns::WIDE);
    for part in [
        "disk bandwidth",
        "disk space",
        "network in",
        "network out",
        "CPU",
        "partitions",
        "memory",
        "Limiting resource: disk bandwidth.",
        "at 70 % with one broker lost",
    ] {
        assert!(text.contains(part), "'{part}' is not in the text");
    }
}

#[test]
fn the_text_is_no_wider_than_the_terminal() {
    for flags in [&TEXT[..], &["--reference"]] {
        let text = sized(flags).unwrap().text(Columns::OF_A_FILE);
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }
}

#[test]
fn a_group_that_reads_half_of_the_records_counts_half() {
    let half = plain(&with(&words(
        "--readers 2.5 --cold-readers 0.5 --c-send 0.5s/GB --c-follow 1.2s/GB",
    )));
    let needs = |resource| constraint(&half, resource).cluster_needs;
    assert_eq!(needs(Resource::NetworkOut), 4.5e9);
    assert_eq!(needs(Resource::DiskBandwidth), 3.5e9);
    assert_eq!(microcores_without_fan_out(&half), 8_291_440.0);
    let readers = |estimate| {
        serde_json::to_value(estimate).unwrap()["demand"]["reader_groups"]["value"].to_string()
    };
    assert_eq!([readers(&half), readers(&plain(&TEXT))], ["2.5", "1"]);
    for bad in ["-1", "NaN", "inf", "10001", "two", ""] {
        assert!(super::parse(&["--readers", bad]).is_err(), "{bad}");
    }
}

#[test]
fn the_chart_has_the_counts_that_size_gives() {
    let count = |ingest: &str| plain(&["--ingest", ingest, "--disk-space", "350TB"]);
    let curve = corelog_sizing::curves::NeededBrokers::of(&count("1GB/s"));
    for ingest in [400_000_000, 1_000_000_000, 1_500_000_000] {
        assert_eq!(
            Some(curve.at(ingest)),
            count(&format!("{ingest}B/s")).answer.brokers
        );
    }
}
