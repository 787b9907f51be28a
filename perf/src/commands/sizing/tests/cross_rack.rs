//! The traffic between racks, with and without reads from followers.

use corelog_report::document::columns::Columns;

use super::{plain, sized};

const LOAD: [&str; 8] = [
    "--ingest",
    "300MB/s",
    "--disk-space",
    "100TB",
    "--brokers",
    "6",
    "--readers",
    "4",
];

/// The cross-rack MB/s of producers, of replication, of consumers that read from leaders, and of consumers that read from followers.
fn rates(more: &[&str]) -> [f64; 4] {
    let traffic = plain(&[&LOAD, more].concat()).cross_rack;
    [
        traffic.produce_bytes_per_s,
        traffic.replication_bytes_per_s,
        traffic.consume_from_leaders_bytes_per_s,
        traffic.consume_from_followers_bytes_per_s,
    ]
    .map(|rate| rate / 1e6)
}

#[test]
fn consumers_cross_racks_only_where_their_rack_has_no_replica() {
    assert_eq!(rates(&[]), [200.0, 600.0, 800.0, 0.0]);
    assert_eq!(
        rates(&["--replication-factor", "2"]),
        [200.0, 300.0, 800.0, 400.0]
    );
    assert_eq!(
        rates(&["--replication-factor", "1"]),
        [200.0, 0.0, 800.0, 800.0]
    );
}

#[test]
fn a_follower_in_the_rack_of_its_leader_causes_no_cross_rack_traffic() {
    assert_eq!(rates(&["--racks", "2"]), [150.0, 300.0, 600.0, 0.0]);
    assert_eq!(rates(&["--racks", "1"]), [0.0; 4]);
    assert_eq!(rates(&["--racks", "9"]), rates(&["--racks", "6"]));
}

#[test]
fn the_text_shows_both_totals() {
    let text = sized(&[&LOAD[..], &["--framing-factor", "1"]].concat())
        .unwrap()
        .text(Columns::WIDE);
    for (name, total) in [
        ("cross-rack traffic", "1.6 GB/s"),
        ("with reads from followers", "800 MB/s"),
    ] {
        let line = text
            .lines()
            .find(|line| line.trim_start().starts_with(name));
        assert!(line.is_some_and(|line| line.contains(total)), "{text}");
    }
}
