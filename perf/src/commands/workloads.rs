//! The list of built-in workloads.

use std::fmt::Write;

use crate::input::quantity::Rate;
use crate::setup::workload::BUILT_IN;

pub fn workloads_text() -> String {
    let mut out = String::new();
    write_all(&mut out).expect("writing to a string does not fail");
    out
}

fn write_all(out: &mut String) -> std::fmt::Result {
    writeln!(
        out,
        "{:<43} {:>7} {:>5} {:>2} {:>4} {:>6} {:>7}",
        "name", "t x p", "bytes", "P", "SxC", "msg/s", "batch"
    )?;
    for built_in in BUILT_IN {
        let load = built_in.workload();
        writeln!(
            out,
            "{:<43} {:>7} {:>5} {:>2} {:>4} {:>6} {:>7}",
            load.name,
            format!("{}x{}", load.topics, load.partitions_per_topic),
            load.message_size,
            load.producers_per_topic,
            format!(
                "{}x{}",
                load.subscriptions_per_topic, load.consumer_per_subscription
            ),
            load.producer_rate
                .map_or_else(|| "search".to_owned(), short_rate),
            load.batch_bytes
                .map_or_else(|| "driver".to_owned(), |bytes| bytes.to_string()),
        )?;
    }
    out.write_str(
        "\nt x p: topics x partitions per topic. bytes: record size. P: producers per\n\
         topic. SxC: subscriptions per topic x consumers per subscription. msg/s: total\n\
         rate (k is 1,000; max is as fast as the broker accepts). batch: default batch\n\
         size in bytes; --batch-bytes or a driver's batch.size overrides it.\n",
    )
}

fn short_rate(rate: Rate) -> String {
    match rate {
        Rate::Records(count) if count % 1e3 == 0.0 => format!("{}k", count / 1e3),
        rate => rate.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_fits_a_terminal_of_80_columns() {
        for line in workloads_text().lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }
}
