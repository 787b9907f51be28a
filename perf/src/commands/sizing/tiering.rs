//! Tiered storage: its flags, and the size, requests and cost of the bucket.

use std::time::Duration;

use clap::{Args, value_parser};
use serde::Serialize;

use super::demand::Demand;
use super::flags::{SizeError, seconds};
use super::machines::SECONDS_PER_MONTH;
use super::notation::{self, bytes, bytes_per_s, count};
use super::source::{Source, Sourced};
use super::walkthrough::Line;
use crate::input::quantity;

/// What a broker uploads or downloads with one request. `src/tiering/README.md` and `src/shard/remote/README.md` have the rules.
const UPLOAD_PART_BYTES: f64 = (8 << 20) as f64;
const DOWNLOAD_BYTES: f64 = (8 << 20) as f64;

/// Besides the data: the index, the manifest and its mirror.
const PUTS_PER_SEGMENT: f64 = 3.0;

/// The start, the marker and the end of an upload that has several parts.
const PUTS_PER_MULTIPART_UPLOAD: f64 = 3.0;

/// Assumed prices, of the order of a large cloud's standard class in US dollars.
const PRICE_PER_GB_MONTH: f64 = 0.023;
const PRICE_PER_1000_PUTS: f64 = 0.005;
const PRICE_PER_1000_GETS: f64 = 0.0004;

#[derive(Args, Default)]
#[command(next_help_heading = "Tiered storage")]
pub struct TieringArgs {
    /// Keep records this long on the brokers' disks, and for the whole --retention in a bucket [default: no tiered storage; 6h with
    /// --reference]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub local_retention: Option<Duration>,
    /// How many of the --cold-readers lag so far behind that they read from the bucket [default: 0]
    #[arg(long, value_name = "COUNT", conflicts_with = "walkthrough", value_parser = value_parser!(u64).range(0..=10_000), allow_hyphen_values = true)]
    pub remote_readers: Option<u64>,
    /// Price of a GB in the bucket for a month [default: 0.023]
    #[arg(long, value_name = "PRICE", value_parser = price, allow_hyphen_values = true)]
    pub bucket_price: Option<f64>,
    /// Price of 1,000 PUT requests [default: 0.005]
    #[arg(long, value_name = "PRICE", value_parser = price, allow_hyphen_values = true)]
    pub put_price: Option<f64>,
    /// Price of 1,000 GET requests [default: 0.0004]
    #[arg(long, value_name = "PRICE", value_parser = price, allow_hyphen_values = true)]
    pub get_price: Option<f64>,
}

fn price(text: &str) -> Result<f64, String> {
    let price = text.parse().ok();
    price
        .filter(|price| (0.0..=1e9).contains(price))
        .ok_or_else(|| format!("'{text}' is not a price; use a number such as 0.023"))
}

#[derive(Clone, Debug, Serialize)]
pub struct Tiering {
    pub local_retention_s: Sourced<u64>,
    /// Of the groups that do not keep up, how many read from the bucket.
    pub remote_reader_groups: Sourced<u64>,
    pub price_per_gb_month: Sourced<f64>,
    pub price_per_1000_puts: Sourced<f64>,
    pub price_per_1000_gets: Sourced<f64>,
}

impl TieringArgs {
    /// `None` if neither the flag nor `default_s` gives a local retention.
    pub fn tiering(
        &self,
        demand: &Demand,
        default_s: Option<u64>,
    ) -> Result<Option<Tiering>, SizeError> {
        let flag_s = seconds("local-retention", self.local_retention)?;
        let Some(local_s) = flag_s.or(default_s) else {
            let prices = [self.bucket_price, self.put_price, self.get_price];
            if self.remote_readers.is_some() || prices.iter().any(Option::is_some) {
                return Err(SizeError::Missing {
                    flag: "local-retention",
                    what: "the other flags of tiered storage need it, such as 6h",
                });
            }
            return Ok(None);
        };
        if local_s > demand.retention_s.value {
            return Err(SizeError::LocalAboveRetention);
        }
        let remote_reader_groups = Sourced::flag_or(self.remote_readers, 0);
        if remote_reader_groups.value > demand.cold_reader_groups.value {
            return Err(SizeError::RemoteAboveCold);
        }
        Ok(Some(Tiering {
            local_retention_s: Sourced::flag_or(flag_s, local_s),
            remote_reader_groups,
            price_per_gb_month: Sourced::flag_or(self.bucket_price, PRICE_PER_GB_MONTH),
            price_per_1000_puts: Sourced::flag_or(self.put_price, PRICE_PER_1000_PUTS),
            price_per_1000_gets: Sourced::flag_or(self.get_price, PRICE_PER_1000_GETS),
        }))
    }
}

impl Tiering {
    pub fn has_default_price(&self) -> bool {
        let prices = [
            &self.price_per_gb_month,
            &self.price_per_1000_puts,
            &self.price_per_1000_gets,
        ];
        prices.iter().any(|price| price.source == Source::Default)
    }
}

/// The bucket once the retention has passed. It holds each record once, whatever the replication factor.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Bucket {
    pub bytes: f64,
    pub puts_per_month: f64,
    pub gets_per_month: f64,
    pub cost_per_month: BucketCost,
    /// The derivation, for readers.
    #[serde(skip)]
    pub lines: Vec<Line>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct BucketCost {
    pub storage: f64,
    pub requests: f64,
    pub total: f64,
}

impl Bucket {
    pub fn of(demand: &Demand) -> Option<Self> {
        let tiering = demand.tiering.as_ref()?;
        let (ingest, retention_s) = (
            demand.average_bytes_per_s() as f64,
            demand.retention_s.value as f64,
        );
        let segment_bytes = demand.unsealed_bytes() as f64 / demand.partitions.value as f64;
        let segment_count = ingest * SECONDS_PER_MONTH / segment_bytes;
        let part_count = (segment_bytes / UPLOAD_PART_BYTES).ceil();
        let other_puts = if part_count > 1.0 {
            PUTS_PER_SEGMENT + PUTS_PER_MULTIPART_UPLOAD
        } else {
            PUTS_PER_SEGMENT
        };
        let puts = segment_count * (part_count + other_puts);
        // A reader also gets each segment's index.
        let gets_per_group = segment_count * ((segment_bytes / DOWNLOAD_BYTES).ceil() + 1.0);
        let group_count = tiering.remote_reader_groups.value;
        let gets = gets_per_group * group_count as f64;
        let (gb_price, put_price, get_price) = (
            tiering.price_per_gb_month.value,
            tiering.price_per_1000_puts.value,
            tiering.price_per_1000_gets.value,
        );
        let size_bytes = ingest * retention_s;
        let storage = size_bytes / 1e9 * gb_price;
        let requests = (puts * put_price + gets * get_price) / 1e3;
        let whole = |value: f64| count(value.round() as u64);
        let cost = Line::new(
            "cost of the bucket",
            format!(
                "{} at {gb_price} per GB + {} for requests at {put_price} per 1,000 PUTs and {get_price} per 1,000 GETs",
                notation::number(storage),
                notation::number(requests)
            ),
            storage + requests,
            "per month",
        );
        let lines = vec![
            Line::new(
                "size of the bucket",
                format!(
                    "{} x {}",
                    bytes_per_s(ingest),
                    notation::seconds(retention_s)
                ),
                size_bytes,
                "bytes",
            ),
            Line::new(
                "PUT requests",
                format!(
                    "{} segments of {} x ({part_count} for the data + {other_puts})",
                    whole(segment_count),
                    bytes(segment_bytes)
                ),
                puts.round(),
                "per month",
            ),
            Line::new(
                "GET requests",
                format!(
                    "{group_count} x {} for each consumer group that reads from the bucket",
                    whole(gets_per_group)
                ),
                gets.round(),
                "per month",
            ),
            if tiering.has_default_price() {
                cost.remark("default prices are assumptions in US dollars; set --bucket-price, --put-price and --get-price")
            } else {
                cost
            },
        ];
        Some(Self {
            bytes: size_bytes,
            puts_per_month: puts,
            gets_per_month: gets,
            cost_per_month: BucketCost {
                storage,
                requests,
                total: storage + requests,
            },
            lines,
        })
    }
}
