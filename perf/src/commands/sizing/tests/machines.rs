//! The ranking of machine types by monthly cost.

use corelog_report::document::columns::Columns;
use corelog_sizing::machines::Ranking;

use super::super::Sizing;
use super::{estimate, parse, sized};

const LOAD: [&str; 4] = ["--ingest", "100MB/s", "--retention", "3d"];

pub fn sized_list<Text: AsRef<[u8]>>(text: Text, flags: &[&str]) -> Sizing {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    sized(
        &[
            &LOAD[..],
            &["--machines", file.path().to_str().unwrap()],
            flags,
        ]
        .concat(),
    )
    .unwrap()
}

pub fn ranking(text: &str, flags: &[&str]) -> Ranking {
    match sized_list(text, flags) {
        Sizing::Machines(ranking) => *ranking,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_cost_is_machines_plus_storage_plus_cross_rack_traffic() {
    let list = "name,disk_space,price_per_hour,storage_price_per_gb_month\nvolume,20TB,1,0.1\nlocal,20TB,2,";
    let ranked = ranking(
        list,
        &["--cross-rack-price", "0.02/GB", "--framing-factor", "1.01"],
    )
    .ranked;
    let brokers = estimate(&[&LOAD[..], &["--disk-space", "20TB"]].concat())
        .answer
        .brokers
        .unwrap();
    assert_eq!(
        (ranked[0].name.as_str(), ranked[0].brokers),
        ("local", brokers)
    );
    // Two thirds of the produced bytes and of the consumed bytes cross racks, as do all bytes sent to the two followers.
    let traffic = 0.101 * (2.0 / 3.0 + 2.0 / 3.0 + 2.0) * 730.0 * 3600.0 * 0.02;
    for (ranked, per_broker) in ranked.iter().zip([1_460.0, 730.0 + 2_000.0]) {
        let expected = brokers as f64 * per_broker + traffic;
        assert!(
            (ranked.cost_per_month.total - expected).abs() < 0.01,
            "{:?}",
            ranked.cost_per_month
        );
    }
}

#[test]
fn the_list_overrides_the_flags_and_gaps_are_reported() {
    let ranking = ranking(
        "name,cores,price_per_month\na,8,1\nb,,2",
        &["--cores", "4", "--disk-space", "20TB"],
    );
    let cores = ranking
        .ranked
        .iter()
        .map(|ranked| ranked.estimate.broker.cores.value);
    assert_eq!(cores.collect::<Vec<_>>(), [8, 4]);
    let warnings = ranking.warnings.join("\n");
    assert!(
        warnings.contains("no memory for 2 machines") && !warnings.contains("no cores"),
        "{warnings}"
    );
    assert!(warnings.contains("--cross-rack-price"), "{warnings}");
}

#[test]
fn a_machine_that_cannot_carry_the_load_is_listed_with_the_reason() {
    let list = "name,disk_space,price_per_month\n<tiny>,500GB,1\ndiskless,,1\nbig,20TB,900";
    let sizing = sized_list(list, &[]);
    let (text, page) = (sizing.text(Columns::WIDE), sizing.html());
    assert!(text.starts_with("big is the cheapest machine"), "{text}");
    for shown in [&text, &page] {
        assert!(
            shown.contains("at most 64. Limiting resource: disk space"),
            "{shown}"
        );
        assert!(
            shown.contains("diskless: Its disk size is unknown"),
            "{shown}"
        );
    }
    assert!(page.contains("&lt;tiny&gt;"));
    let json = serde_json::to_value(&sizing).unwrap();
    assert_eq!(
        (&json["ranked"][0]["name"], &json["unsuitable"][0]["name"]),
        (&"big".into(), &"<tiny>".into())
    );
}

#[test]
fn the_example_is_complete_and_says_that_its_prices_are_examples() {
    let sizing = sized_list(
        include_str!("../../../../machines.example.csv"),
        &["--rebuild-within", "1d"],
    );
    let text = sizing.text(Columns::OF_A_FILE);
    assert!(
        text.contains("Example prices") && !text.contains("Warning"),
        "{text}"
    );
}

#[test]
fn a_traffic_price_needs_its_unit_and_a_list() {
    for flags in [
        "--ingest 1MB/s --machines a.csv --cross-rack-price 0.02",
        "--ingest 1MB/s --machines a.csv --cross-rack-price=-1/GB",
        "--ingest 1MB/s --cross-rack-price 0.02/GB",
        "--machines a.csv --reference",
        "--machines a.csv --brokers 3",
    ] {
        assert!(
            parse(&flags.split(' ').collect::<Vec<_>>()).is_err(),
            "{flags}"
        );
    }
}

#[test]
fn a_file_in_utf16_or_windows_1252_loads() {
    let text = "name,disk_space,price_per_month\nbig,20TB,€1277.5\n";
    let with_mark = format!("\u{feff}{text}");
    let utf16 = with_mark.encode_utf16().flat_map(u16::to_le_bytes);
    let windows = text.chars().map(|c| u8::try_from(c).unwrap_or(0x80));
    let expected = serde_json::to_value(sized_list(text, &[])).unwrap();
    assert_eq!(expected["currency"], "€");
    for bytes in [
        utf16.collect(),
        windows.collect(),
        with_mark.clone().into_bytes(),
    ] {
        let sizing = sized_list::<Vec<u8>>(bytes, &[]);
        assert_eq!(serde_json::to_value(sizing).unwrap(), expected);
    }
}

#[test]
fn reads_from_followers_save_the_traffic_of_the_consumers() {
    let list = "name,disk_space,price_per_month,cross_rack_price_per_gb\na,20TB,1,0.02";
    let total = |flags: &[&str]| {
        let ranked = ranking(list, &[&["--readers", "2.5"], flags].concat())
            .ranked
            .remove(0);
        (
            ranked.cost_per_month.total,
            ranked.follower_reads_saving_per_month.unwrap(),
        )
    };
    let ((of_leaders, saving), (of_followers, _)) = (total(&[]), total(&["--read-from-followers"]));
    let consumed = 0.1 * 2.5 * 2.0 / 3.0 * 730.0 * 3600.0 * 0.02;
    assert!((saving / consumed - 1.013).abs() < 1e-3, "{saving}");
    assert!((of_leaders - of_followers - saving).abs() < 0.01);
}

#[test]
fn a_volume_gets_its_price_from_the_flags_and_a_burst_rate_a_warning() {
    let list = "name,storage,network,price_per_month\nm,EBS only,Up to 25 Gigabit,1\ni,2 x 15000 NVMe SSD,25 Gigabit,2";
    assert!(
        ranking(list, &[]).unsuitable[0]
            .reason
            .contains("--storage-price")
    );
    let warnings = ranking(list, &["--disk-space", "20TB"]).warnings.concat();
    assert!(
        warnings.contains("nic of m is an upper bound")
            && warnings.contains("volumes of m have no price"),
        "{warnings}"
    );
    let priced = ranking(
        list,
        &[
            "--disk-space",
            "20TB",
            "--storage-price",
            "0.1/GB",
            "--nic",
            "5Gbit/s",
        ],
    );
    assert!(!priced.warnings.concat().contains(" of m "));
    let [local, volume] = &priced.ranked[..] else {
        panic!("{priced:?}");
    };
    assert_eq!(local.cost_per_month.storage, 0.0);
    let size_gb = volume.volume.unwrap().bytes.unwrap() as f64 / 1e9;
    assert!((volume.cost_per_month.storage - volume.brokers as f64 * size_gb * 0.1).abs() < 0.01);
}

#[test]
fn a_fraction_of_a_core_cannot_run_a_broker() {
    let ranking = ranking(
        "name,vcpus,disk_space,price_per_month\nmicro,0.25,20TB,1\nbig,16,20TB,2",
        &[],
    );
    assert_eq!(ranking.ranked[0].name, "big");
    assert!(ranking.unsuitable[0].reason.contains("less than one core"));
}
