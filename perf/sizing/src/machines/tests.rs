//! Every way to save a list gives the same machines, and every error names its place.

use super::field::Field;
use super::list::MachineList;
use super::machine::Machine;

fn expected() -> Machine {
    Machine {
        name: "big".to_owned(),
        resources: [
            (Field::Cores, 16),
            (Field::Memory, 64 << 30),
            (Field::DiskSpace, 7_500_000_000_000),
            (Field::DiskRate, 1_200_000_000),
            (Field::Nic, 1_562_500_000),
        ]
        .into(),
        price_per_month: 1_277.5,
        ..Machine::default()
    }
}

const PLAIN: &str = "name,cores,memory,disk_space,disk_rate,nic,price_per_month\nbig,16,64GiB,7.5TB,1200MB/s,12.5Gbps,1277.5\n";

fn error(file: &str, text: &str) -> String {
    MachineList::parse(file, text).unwrap_err().to_string()
}

#[test]
fn every_export_of_a_spreadsheet_gives_the_same_machine() {
    for text in [
        PLAIN,
        &PLAIN.replace(',', "\t"),
        &PLAIN.replace('\n', "\r\n"),
        &PLAIN.replace('\n', "\r"),
        &PLAIN.replace('\n', ",,\n,,,,,,,,\n\n"),
        &PLAIN.replace(',', " , "),
        &PLAIN.to_uppercase().replace("BIG", "big"),
        &PLAIN.to_lowercase(),
        &format!("sep=;\n{}", PLAIN.replace(',', ";").replace('.', ",")),
        &format!("Machine, price list,,\n\n{PLAIN}# a comment, with a comma\n"),
        "Instance Type;vCPUs;RAM (GiB);Storage [GB];Disk throughput (MB/s);Network (Gb/s);Price (€/month)\n\
         big;16;64;7.500;1 200;12,5;1.277,50 €",
        "Name,Cores,Memory (Gib),Disk (Tb),Disk Rate (Mb/S),Nic (Gb/S),Price Per Month\nbig,16,64,7.5,1200,12.5,1277.5",
        "name,cores,memory,disk_space,disk_rate,nic,price\n,,GiB,TB,MB/s,Gbit/s,USD/month\nbig,16,64,7.5,1200,12.5,1277.5",
        "name,cpu,memory_gib,disk_tb,disk_mb_s,nic_gbps,usd_per_hour\nbig,16.0,64,7.5,\"1,200\",12.5,1.75",
        "Name|Type|Cores|Memory|Disk|Disk rate|Network|Price\nbig|general|16 vCPUs|64 GiB|7500 GB|1.2E+03 MB/s|12.5 Gigabit|$1.75 hourly",
    ] {
        let list =
            MachineList::parse("a.csv", text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(list.machines, [expected()], "{text}");
        assert_eq!(list.warnings, [""; 0], "{text}");
    }
}

#[test]
fn a_monthly_price_in_dollars_may_have_a_thousands_separator() {
    let text = "name,price_per_month\nbig,\"$1,200\"\n";
    let list = MachineList::parse("a.csv", text).unwrap();
    assert_eq!(list.machines[0].price_per_month.round() as u64, 1_200);
    assert!(error("a.csv", &text.replace("month", "hour")).contains("is ambiguous"));
}

#[test]
fn yaml_may_be_a_list_or_a_mapping_by_name() {
    let keys = "cores: 16, memory: 64GiB, diskSpace: 7.5TB, disk-rate: 1200MB/s, nic_gbps: 12.5, pricePerHour: 1.75";
    for text in [
        format!("- {{name: big, {keys}}}"),
        format!("title: Offers\nmachines:\n- {{name: big, {keys}}}"),
        format!("big: {{{keys}}}"),
        format!("base: &base {{{keys}}}\nmachines:\n  big: {{<<: *base}}"),
    ] {
        let list = MachineList::parse("a.yaml", &text).unwrap();
        assert_eq!(list.machines, [expected()], "{text}");
    }
}

#[test]
fn storage_and_traffic_prices_are_converted_to_gb() {
    let text = "name,price/month,Storage rate ($/TB/month),Cross-AZ traffic ($/GB)\na,1,80,0.02";
    let machine = &MachineList::parse("a.csv", text).unwrap().machines[0];
    assert_eq!(machine.storage_price_per_gb_month, 0.08);
    assert_eq!(machine.cross_rack_price_per_gb, Some(0.02));
}

#[test]
fn whatever_is_ignored_is_reported() {
    let text = "Offers of May\nname,memroy (GB),price_per_month\na,64,1\nwithout tax\nTotal,64,1";
    let list = MachineList::parse("a.csv", text).unwrap();
    assert_eq!(list.title.as_deref(), Some("Offers of May"));
    assert!(list.warnings[0].contains("'without tax'"));
    assert!(list.warnings[1].contains("'Total'") && list.machines.len() == 1);
    assert!(list.warnings[2].contains("'memroy (GB)', did you mean 'memory'?"));
}

#[test]
fn a_bad_cell_is_named_by_line_and_column() {
    for (row, message) in [
        (
            "b;x;1GB;1",
            "column 2: cores: 'x' does not start with a positive number",
        ),
        (
            "b;-4;1GB;1",
            "column 2: cores: '-4' does not start with a positive number",
        ),
        (
            "b;2.5;1GB;1",
            "column 2: cores: '2.5' is not a positive whole number",
        ),
        ("b;4;64;1", "column 3: memory: '64' has no unit"),
        (
            "b;4;0GB;1",
            "column 3: memory: '0 GB' must be greater than zero",
        ),
        (";4;1GB;1", "column 1: name: the value is missing"),
        ("b;4;1GB", "column 4: price_per_month: the value is missing"),
        (
            "b;4;1GB;-$5",
            "column 4: price_per_month: '-$5' is not a price",
        ),
        (
            "b;4;1GB;5k",
            "column 4: price_per_month: '5k' is not a price",
        ),
        (
            "b;4;1GB;1.2.3",
            "column 4: price_per_month: '1.2.3' is not a number",
        ),
        (
            "b;4;1GB;1.234",
            "column 4: price_per_month: '1.234' is ambiguous: write 1234 for thousands, or 1.2340",
        ),
        (
            "b;4;1GB;5 EUR",
            "column 4: price_per_month: this price is in €, but other prices are in $",
        ),
        ("b;4;1GB;1;5", "column 5: this column has no header"),
    ] {
        let text = format!(
            "Offers\r\nname;cores;memory;price_per_month\r\n\"a\r\nb\";4;1GB;$1\r\n\r\n{row}\r\n"
        );
        let error = error("a.csv", &text);
        assert!(
            error.starts_with(&format!("--machines a.csv, line 6, {message}")),
            "{error}"
        );
    }
}

#[test]
fn a_bad_yaml_value_is_named_by_line_and_column() {
    let text = "machines:\n- {name: a, price: 1/h}\n- name: b\n  price: 1/h\n  memory: lots\n";
    let message = error("a.yml", text);
    assert!(message.contains("line 5, column 11: memory:"), "{message}");
    assert!(error("a.yml", "- name: a\n cores: [").contains("line 2"));
}

#[test]
fn a_file_that_is_no_priced_list_is_refused_with_the_reason() {
    for (text, reason) in [
        ("", "no header row"),
        ("PK\u{3}\u{4}\0", "export a spreadsheet as CSV"),
        ("name,price_per_month\n", "no machine"),
        ("name,cores\na,4", "no price_per_month"),
        ("name,price\na,4", "needs a period"),
        (
            "name,price_per_month,price_per_hour\na,730,1",
            "same meaning",
        ),
        ("name,price_per_month,disk_mbps\na,1,500", "MB/s for bytes"),
    ] {
        let error = error("a.csv", text);
        assert!(error.contains(reason), "{text}: {error}");
    }
}

fn machines(text: &str) -> Vec<Machine> {
    MachineList::parse("a.csv", text)
        .unwrap_or_else(|error| panic!("{text}: {error}"))
        .machines
}

fn with_cell(header: &str, cell: &str) -> Machine {
    machines(&format!("name;{header};price_per_hour\na;{cell};1.5")).remove(0)
}

#[test]
fn the_cells_of_cloud_price_lists_give_their_amounts() {
    for (header, cell, field, amount, is_ceiling) in [
        (
            "Network performance",
            "Up to 25 Gigabit",
            Field::Nic,
            3_125_000_000,
            true,
        ),
        (
            "Network Bandwidth (Gbps)***",
            "Up to 12.5",
            Field::Nic,
            1_562_500_000,
            true,
        ),
        (
            "Network performance",
            "4x 100 Gigabit",
            Field::Nic,
            50_000_000_000,
            false,
        ),
        (
            "Baseline / Burst bandwidth (Gbps)",
            "0.75 / 12.5",
            Field::Nic,
            93_750_000,
            false,
        ),
        (
            "Default egress bandwidth (Gbps)",
            "up to 32",
            Field::Nic,
            4_000_000_000,
            true,
        ),
        (
            "Max network bandwidth (Mbps)",
            "16000+",
            Field::Nic,
            2_000_000_000,
            false,
        ),
        (
            "EBS Bandwidth (Gbps)",
            "Up to 10",
            Field::DiskRate,
            1_250_000_000,
            true,
        ),
        (
            "Storage",
            "2 x 1900 NVMe SSD",
            Field::DiskSpace,
            3_800_000_000_000,
            false,
        ),
        (
            "Instance Storage",
            "3800 GB (2 * 1900 GB NVMe SSD)",
            Field::DiskSpace,
            3_800_000_000_000,
            false,
        ),
        (
            "Instance Storage (GB)",
            "24 x 13980 HDD",
            Field::DiskSpace,
            335_520_000_000_000,
            false,
        ),
        (
            "Temp storage (SSD) GiB",
            "150",
            Field::DiskSpace,
            150 << 30,
            false,
        ),
        (
            "Storage",
            "1 x 3750 AWS Nitro SSD",
            Field::DiskSpace,
            3_750_000_000_000,
            false,
        ),
        (
            "Local SSD",
            "(12 x 3000 GiB) 36000 GiB",
            Field::DiskSpace,
            36_000 << 30,
            false,
        ),
        ("vCPU(s)", "8", Field::Cores, 8, false),
        (
            "vCPUs*",
            "2 vCPUs for a 4h 48m burst",
            Field::Cores,
            2,
            false,
        ),
        ("Memory: GiB", "32*", Field::Memory, 32 << 30, false),
    ] {
        let machine = with_cell(header, cell);
        assert_eq!(machine.resources, [(field, amount)].into(), "{cell}");
        assert_eq!(machine.ceilings.contains(&field), is_ceiling, "{cell}");
    }
}

#[test]
fn a_machine_without_a_disk_needs_a_volume() {
    for cell in [
        "EBS only",
        "EBS-Only",
        "Remote Storage Only",
        "No",
        "Not supported",
        "0 GiB",
        "N/A",
    ] {
        let machine = with_cell("Storage", cell);
        assert!(
            machine.needs_volume && machine.resources.is_empty(),
            "{cell}"
        );
    }
}

#[test]
fn the_rate_to_volumes_is_not_that_of_a_local_disk() {
    let text = "name,storage,EBS bandwidth,price_per_hour\na,1 x 950 NVMe SSD,10 Gbps,1";
    assert!(!machines(text)[0].resources.contains_key(&Field::DiskRate));
}

#[test]
fn a_flag_lowers_only_an_upper_bound() {
    let nic = |cell, flag| with_cell("nic", cell).amount(Field::Nic, Some(flag));
    assert_eq!(nic("Up to 8 Gigabit", 5), Some(5));
    assert_eq!(nic("Up to 8 Gigabit", u64::MAX), Some(1_000_000_000));
    assert_eq!(nic("8 Gigabit", 5), Some(1_000_000_000));
}

#[test]
fn the_on_demand_price_counts_and_what_has_no_number_is_reported() {
    let text = "API Name,Network Performance,Linux Reserved cost,On Demand\n\
                a,Moderate,$0.50 hourly,$1.00 / 1 hour\nb,High,$0.50 hourly,unavailable";
    let list = MachineList::parse("a.csv", text).unwrap();
    let prices: Vec<_> = list
        .machines
        .iter()
        .map(|machine| machine.price_per_month)
        .collect();
    assert_eq!(prices, [730.0]);
    let warnings = list.warnings.concat();
    for ignored in ["'Linux Reserved cost'", "'Moderate'", "such as 'b'"] {
        assert!(warnings.contains(ignored), "{warnings}");
    }
}

#[test]
fn a_product_in_the_disk_column_gives_the_number_of_disks() {
    for (cell, disks) in [
        ("12 x 28000 HDD", 12),
        ("2x3.75TB", 2),
        ("3750 x 2 GB", 2),
        ("3800 GB (2 * 1900 GB NVMe SSD)", 2),
        ("(12 x 3000 GiB) 36000 GiB", 12),
        ("7.5 TB*", 1),
    ] {
        let list = MachineList::parse("a.csv", &format!("name,storage,price_per_hour\na,{cell},1"))
            .unwrap();
        assert_eq!(list.machines[0].own_disks(), Some(disks), "{cell}");
    }
}
