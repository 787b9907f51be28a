//! With `--machines`, each type's volume is sized to the load.

use corelog_report::document::columns::Columns;
use corelog_sizing::machines::Ranked;
use corelog_sizing::resource::Resource;

use super::machines::{ranking, sized_list};
use super::{parse, sized, words};

const LIST: &str = "name,disk_space,disk_rate,price_per_month,storage_price_per_gb_month\n\
                    slow,EBS only,50MB/s,100,0.08\nfast,EBS only,1GB/s,400,0.08";
const TARIFFS: &str =
    "--throughput-price 0.04 --included-throughput 125MB/s --iops-price 0.005 --included-iops 3000";

fn ranked(list: &str, name: &str, flags: &str) -> Ranked {
    let mut all = ranking(list, &words(flags)).ranked.into_iter();
    all.find(|ranked| ranked.name == name).unwrap()
}

#[test]
fn the_ranking_does_not_depend_on_a_disk_space_that_is_large_enough() {
    let costs = |flags| {
        let ranked = ranking(LIST, &words(flags)).ranked.into_iter();
        Vec::from_iter(ranked.map(|ranked| (ranked.name, ranked.cost_per_month)))
    };
    assert_eq!(costs("")[0].0, "slow");
    assert_eq!(
        [costs("--disk-space 40TB"), costs("--disk-space 900TB")],
        [costs(""), costs("")]
    );
    for name in ["slow", "fast"] {
        let ranked = ranked(LIST, name, "");
        let used = super::constraint(&ranked.estimate, Resource::DiskSpace).utilisation;
        assert!((0.69..=0.7).contains(&used), "{used}");
    }
}

#[test]
fn a_largest_size_adds_brokers_and_a_flag_that_does_so_gets_a_warning() {
    let of_flag = ranking(LIST, &words("--disk-space 8TB"));
    let of_list = ranking(&LIST.replace("EBS only", "up to 8TB"), &[]);
    for (ranking, is_warned) in [(of_flag, true), (of_list, false)] {
        assert!(ranking.ranked.iter().all(|ranked| ranked.brokers == 15));
        assert_eq!(
            ranking.warnings.concat().contains("--disk-space"),
            is_warned
        );
    }
}

#[test]
fn the_limiting_resource_is_the_one_that_rules_out_fewer_brokers() {
    let list = "name,disk_space,disk_rate,nic,price_per_month,storage_price_per_gb_month\n\
                small,EBS only,630Mbit/s,937Mbit/s,60,0.08";
    let capped = ranked(list, "small", "--disk-space 16TiB");
    assert!(capped.brokers > ranked(list, "small", "").brokers);
    assert_eq!(capped.estimate.binding, Resource::DiskSpace);
}

#[test]
fn only_the_throughput_and_iops_above_the_included_ones_cost_money() {
    let fast = ranked(LIST, "fast", &format!("{TARIFFS} --write-factor 1.05"));
    let volume = fast.volume.unwrap();
    assert_eq!(
        (fast.brokers, volume.bytes_per_s, volume.iops),
        (3, Some(150_000_000), Some(3_000))
    );
    assert!((volume.throughput_cost_per_month - 3.0 * 25.0 * 0.04).abs() < 1e-9);
    assert_eq!(volume.iops_cost_per_month, 0.0);
    let journaled = ranked(LIST, "fast", &format!("{TARIFFS} --write-path journal"));
    let volume = journaled.volume.unwrap();
    let charged = journaled.brokers * (volume.iops.unwrap() - 3_000);
    assert!(charged > 0 && (volume.iops_cost_per_month - charged as f64 * 0.005).abs() < 1e-9);
    let parts =
        volume.space_cost_per_month + volume.throughput_cost_per_month + volume.iops_cost_per_month;
    assert_eq!(journaled.cost_per_month.storage, parts);
}

#[test]
fn columns_give_the_same_prices_as_flags_and_a_local_disk_pays_none() {
    let expected = ranked(LIST, "fast", &format!("{TARIFFS} --write-path journal")).cost_per_month;
    for (headers, cells) in [
        (
            "throughput_price_per_mb_s_month,included_throughput,iops_price_per_month,included_iops",
            "0.04,125MB/s,0.005,3000",
        ),
        (
            "Throughput price,Free throughput (MB/s),Provisioned IOPS ($/month),Free IOPS",
            "$0.04 per MB/s-month,125,0.005/IOPS,3k",
        ),
    ] {
        let list = format!(
            "name,disk_rate,price_per_month,storage_price_per_gb_month,{headers}\nfast,1GB/s,400,0.08,{cells}"
        );
        assert_eq!(
            ranked(&list, "fast", "--write-path journal").cost_per_month,
            expected
        );
    }
    let local = ranked(
        "name,disk_space,price_per_month\nlocal,20TB,1",
        "local",
        TARIFFS,
    );
    assert!(local.volume.is_none() && local.cost_per_month.storage == 0.0);
}

#[test]
fn a_rebuild_deadline_buys_throughput() {
    let fast = ranked(LIST, "fast", &format!("{TARIFFS} --rebuild-within 12h"));
    let time_s = fast.estimate.rebuild.seconds_beside_new_writes.unwrap();
    assert_eq!(fast.brokers, 3);
    assert!((0.98..=1.0).contains(&(time_s / 43_200.0)), "{time_s}");
}

#[test]
fn more_brokers_are_chosen_if_they_cost_less_than_the_spare_disk_for_healing() {
    let total = |flags: &str| {
        ranked(LIST, "slow", &format!("--lost-broker heal {flags}"))
            .cost_per_month
            .total
    };
    let least = [15, 18, 21, 24, 27].map(|brokers| total(&format!("--brokers {brokers}")));
    assert!(
        total("") < least[0] && least.iter().all(|other| total("") <= *other),
        "{least:?}"
    );
}

#[test]
fn a_type_has_its_own_partition_limit() {
    let list = "name,disk_space,partition_limit,price_per_month\nsmall,99TB,300,1\nlarge,99TB,,1";
    let [small, large] = ["small", "large"].map(|name| ranked(list, name, "--partitions 600"));
    assert_eq!(
        (small.brokers, small.limited_by, large.brokers),
        (9, Resource::Partitions, 3)
    );
}

#[test]
fn the_text_the_page_and_the_json_show_each_volume() {
    let sizing = sized_list(LIST, &words(TARIFFS));
    for shown in [sizing.text(Columns::WIDE), sizing.html()] {
        assert!(shown.contains("37.6 TB, 149 MB/s, 3,000 IOPS"), "{shown}");
    }
    assert_eq!(
        serde_json::to_value(&sizing).unwrap()["ranked"][0]["volume"]["iops"],
        3_000
    );
}

#[test]
fn a_bad_or_missing_price_of_throughput_or_iops_is_refused() {
    for flags in [
        "--throughput-price -1",
        "--throughput-price 1/IOPS",
        "--iops-price 1/GB",
        "--iops-price cheap",
        "--included-throughput 125",
    ] {
        assert!(
            parse(&words(&format!("--ingest 1MB/s --machines a.csv {flags}"))).is_err(),
            "{flags}"
        );
    }
    let list = concat!(env!("CARGO_MANIFEST_DIR"), "/machines.example.csv");
    let error = sized(&[
        "--ingest",
        "1MB/s",
        "--included-iops",
        "3000",
        "--machines",
        list,
    ])
    .unwrap_err();
    assert!(error.to_string().contains("--iops-price"), "{error}");
}

#[test]
fn an_empty_price_is_named_and_never_counts_as_free() {
    let head = "name,disk_space,price_per_month,storage_price_per_gb_month,cross_rack_price_per_gb";
    let size = |row: &str, flags: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{head}\npaid,EBS only,100,0.08,0.02\n{row}")).unwrap();
        let line = format!(
            "--ingest 1MB/s --machines {} {flags}",
            file.path().display()
        );
        super::sized(&words(&line))
            .map(drop)
            .map_err(|error| error.to_string())
    };
    let storage = "line 3, column 4: storage_price_per_gb_month";
    for (row, flags, cell) in [
        ("b,up to 16TB,100,,0.02", "", storage),
        ("b,EBS only,100,,0.02", "", storage),
        ("b,EBS only,100,n/a,0.02", "--disk-space 9TB", storage),
        ("b,,100,,0.02", "--disk-space 9TB", storage),
        (
            "b,9TB,100,,",
            "",
            "line 3, column 5: cross_rack_price_per_gb",
        ),
    ] {
        let error = size(row, flags).unwrap_err();
        assert!(error.contains(cell), "{error}");
        size(row, "--storage-price 0.1/GB --cross-rack-price 0/GB").unwrap();
    }
    size("local,9TB,100,,0", "").unwrap();
    size("free,up to 16TB,100,0,0", "").unwrap();
}

#[test]
fn a_volume_does_not_win_for_lack_of_a_price_column() {
    let list = "name,disk_space,price_per_month\nvolume,up to 64TB,1\nlocal,64TB,2";
    let ranking = ranking(list, &[]);
    assert_eq!(ranking.ranked[0].name, "local");
    assert!(ranking.warnings.concat().contains("volume have no price"));
}
