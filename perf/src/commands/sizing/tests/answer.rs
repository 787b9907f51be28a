//! Tests that `size` prints its answer first, and that the answer is either a workable plan or says why none exists and what to change.

use corelog_report::document::columns::Columns;
use corelog_sizing::resource::Resource;

use super::{constraint, parse, plain_of, sized, warns, words};

#[test]
fn a_rack_with_one_broker_would_hold_a_replica_of_everything() {
    let load = "--ingest 100MB/s --retention 3d --disk-space 28TB --partitions 60 --racks 3";
    assert_eq!(plain_of(load).answer.brokers, Some(6));
    let five = plain_of(&format!("{load} --brokers 5"));
    let used = constraint(&five, Resource::DiskSpace).utilisation;
    assert_eq!((used * 100.0).round(), 93.0);
    assert_eq!(five.answer.brokers, None);
    assert!(warns(&five, "Make the racks equally large"));
}

#[test]
fn a_load_for_more_than_64_brokers_has_no_plan_and_each_remedy_gives_one() {
    let answer = plain_of("--ingest 1GB/s --retention 7d --disk-space 20TB").answer;
    assert_eq!((answer.brokers, answer.brokers_needed), (None, 132));
    assert!(answer.problem.unwrap().contains("at most 64"));
    let [disk, retention, tiered, split] = &answer.remedies[..] else {
        panic!("{:?}", answer.remedies);
    };
    assert!(tiered.starts_with("tiered storage with --local-retention 6h, which needs"));
    assert_eq!(split, "split the load over 3 clusters");
    for line in [
        format!("--ingest 1GB/s --retention 7d {disk}"),
        format!("--ingest 1GB/s --disk-space 20TB {retention}"),
    ] {
        let brokers = plain_of(&line).answer.brokers;
        assert!(matches!(brokers, Some(60..=64)), "{line}: {brokers:?}");
    }
}

#[test]
fn partitions_that_fit_no_disk_are_added_to_or_named_as_the_problem() {
    let load = "--ingest 100MB/s --retention 7d --disk-space 20TB";
    let free = plain_of(load);
    assert!(free.answer.brokers.is_some() && free.consumer_group.partition_bytes <= 14e12);
    let fixed = plain_of(&format!("{load} --partitions 2")).answer;
    assert!(
        fixed
            .problem
            .unwrap()
            .contains("2 partitions of 30.2 TB each")
    );
    let remedy = fixed.remedies[0].split(',').next().unwrap();
    let remedied = plain_of(&format!("{load} {remedy}"));
    assert_eq!(remedied.answer.brokers, free.answer.brokers);
}

#[test]
fn more_partitions_replicas_or_brokers_than_a_cluster_holds_have_no_plan() {
    for (flags, words) in [
        (
            "--partitions 100001 --partitions-per-broker 50000",
            "at most 100,000",
        ),
        ("--replication-factor 65", "at most 64"),
        ("--brokers 65", "at most 64"),
    ] {
        let answer = plain_of(&format!("--ingest 1MB/s --disk-space 20TB {flags}")).answer;
        assert_eq!(answer.brokers, None, "{flags}");
        assert!(answer.problem.unwrap().contains(words), "{flags}");
    }
}

#[test]
fn every_replica_keeps_up_to_one_segment_beyond_the_retention() {
    let estimate = plain_of("--ingest 1MB/s --retention 1h --disk-space 1TB --partitions 100");
    let needs = constraint(&estimate, Resource::DiskSpace).cluster_needs;
    assert_eq!(needs, 3.0 * (3.6e9 + 100e9));
}

#[test]
fn the_brokers_of_the_other_racks_lead_what_a_lost_rack_led() {
    let estimate = plain_of("--ingest 500MB/s --retention 1h --disk-space 20TB --readers 10");
    assert_eq!(estimate.answer.limited_by, Resource::NetworkOut);
    // 6 GB/s of outgoing traffic needs 9 brokers at 70 %. After the loss of a rack, the other two racks must still have 9.
    assert!(estimate.brokers.at_headroom_one_lost < 14);
    assert!(matches!(estimate.answer.brokers, Some(14..=15)));
}

#[test]
fn consumers_that_read_from_disk_share_its_rate_unless_reads_have_their_own() {
    let load = "--ingest 100MB/s --disk-space 350TB --readers 2 --cold-readers 2";
    let needs = |flags: &str, resource| {
        constraint(&plain_of(&format!("{load} {flags}")), resource).cluster_needs
    };
    assert_eq!(needs("", Resource::DiskBandwidth), 500e6);
    let own = "--disk-read-rate 125MB/s";
    assert_eq!(needs(own, Resource::DiskBandwidth), 300e6);
    assert_eq!(needs(own, Resource::DiskReads), 200e6);
}

#[test]
fn small_requests_use_up_the_iops_only_without_the_ack_buffer() {
    let load = "--ingest 100MB/s --disk-space 350TB --disk-iops 3000 --request-size 10KB";
    let buffered = plain_of(&format!("{load} --partitions 100"));
    assert_eq!(buffered.answer.brokers, Some(3));
    // Per replica of the load: 795 writes/s, each of a partition's share of the ack buffer (12 MiB / 100), 125 syncs/s,
    // and the 71 periodic operations/s of a broker.
    assert_eq!(
        constraint(&buffered, Resource::DiskIops).cluster_needs,
        3.0 * 991.0
    );
    let journaled = plain_of(&format!("{load} --write-path journal"));
    assert_eq!(journaled.answer.limited_by, Resource::DiskIops);
    // Per replica of the load: 10,000 journal writes/s, and 382 segment writes/s of 256 KiB.
    let periodic = constraint(&journaled, Resource::DiskIops).cluster_needs - 3.0 * 10_382.0;
    let per_broker = periodic / journaled.answer.brokers.unwrap() as f64;
    assert!((16.0..71.0).contains(&per_broker), "{per_broker}");
}

#[test]
fn a_load_without_consumers_sends_only_to_followers_and_may_have_few_partitions() {
    let estimate = plain_of("--ingest 200MB/s --disk-space 350TB --readers 0 --partitions 1");
    assert_eq!(
        constraint(&estimate, Resource::NetworkOut).cluster_needs,
        400e6
    );
}

#[test]
fn headroom_is_the_used_share_and_a_low_one_gets_a_warning() {
    let with = |flags| plain_of(&format!("--ingest 100MB/s --disk-space 100TB {flags}"));
    let (old, new) = (with("--headroom 30%"), with("--max-utilization 30%"));
    assert_eq!(old.brokers, new.brokers);
    assert!(warns(&old, "--max-utilization 70%") && !warns(&new, "--headroom"));
    assert!(parse(&words("--headroom 30% --max-utilization 70%")).is_err());
}

#[test]
fn the_answer_is_in_the_first_15_lines_of_the_text_and_leads_the_page_and_the_json() {
    let doubts = "--ingest 1GB/s --disk-space 350TB --racks 2 --headroom 40% --memory 8GB --batch-bytes 1KB --c-lead 2s/GB --brokers 5 --retention 7d";
    for (line, first) in [
        ("--ingest 1GB/s --disk-space 350TB", "You need 9 brokers"),
        (
            "--ingest 1GB/s --disk-space 20TB --partitions 63 --retention 7d",
            "No cluster can carry this load",
        ),
        (
            "--ingest 1GB/s --disk-space 20TB --partitions 63 --brokers 7 --racks 2 --retention 7d",
            "--brokers 7 is too few",
        ),
        (doubts, "--brokers 5 is too few"),
        ("--brokers 6", "6 brokers in 3 racks"),
        ("--reference", "6 brokers"),
    ] {
        let sizing = sized(&words(line)).unwrap();
        let short = sizing.short_text(Columns::OF_A_FILE);
        assert!(
            short.starts_with(first) && short.lines().count() <= 15,
            "{short}"
        );
        assert!(sizing.text(Columns::OF_A_FILE).starts_with(&short));
        let page = sizing.html();
        assert!(page.find(first).unwrap() < page.find("<h2>").unwrap());
    }
    let json = serde_json::to_string(&plain_of("--brokers 3")).unwrap();
    assert!(json.find("\"answer\"").unwrap() < json.find("\"demand\"").unwrap());
}

#[test]
fn the_answer_fits_one_screen_with_its_main_assumptions_and_counts_what_it_leaves_out() {
    let machines = concat!(env!("CARGO_MANIFEST_DIR"), "/machines.example.csv");
    let crowded = "--ingest 1GB/s --disk-space 4x9TB --racks 2 --headroom 40% --memory 8GB --batch-bytes 1KB \
                   --local-retention 6h --rebuild-within 12h --lost-broker heal";
    for (line, expected) in [
        (
            "--ingest 100MB/s --retention 3d --disk-space 28TB",
            "brokers with --",
        ),
        (
            "--ingest 1GB/s --disk-space 20TB --retention 7d",
            "Change one of these",
        ),
        ("--brokers 6", "Highest ingest"),
        (crowded, "Warning: --headroom"),
        (
            &format!("--ingest 100MB/s --retention 3d --machines {machines}"),
            "Other machines: ",
        ),
    ] {
        let sizing = sized(&words(line)).unwrap();
        let answer = sizing.answer(Columns::OF_A_FILE);
        assert!(answer.lines().count() <= 22, "{answer}");
        assert!(
            answer.lines().all(|line| line.chars().count() <= 80),
            "{answer}"
        );
        for part in [expected, "Inputs assumed: ", "--details shows"] {
            assert!(answer.contains(part), "{part}: {answer}");
        }
        let warning_count = super::super::Summary::of(&sizing).warnings.len();
        let left_count = warning_count - answer.matches("Warning: ").count();
        assert_eq!(
            answer.contains(&format!(" {left_count} more warning")),
            left_count > 0
        );
    }
}
