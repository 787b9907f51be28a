//! The size, request count and monthly cost of the object storage bucket that tiered storage uses.

use serde::Serialize;

use crate::defaults::SECONDS_PER_MONTH;
use crate::demand::Demand;
use crate::line::Line;
use crate::notation::{self, bytes, bytes_per_s, count};

/// The bytes that a broker uploads or downloads per request. See `src/tiering/README.md` and `src/shard/remote/README.md`.
const UPLOAD_PART_BYTES: f64 = (8 << 20) as f64;
const DOWNLOAD_BYTES: f64 = (8 << 20) as f64;

/// The PUT requests per segment other than for its data: the segment's index, the partition's manifest (its list of uploaded segments), and
/// a second copy of that manifest.
const PUTS_PER_SEGMENT: f64 = 3.0;

/// The extra requests of a multipart upload: its start, its completion, and the PUT of the marker object that stores its upload id.
const PUTS_PER_MULTIPART_UPLOAD: f64 = 3.0;

/// The bucket in its steady state, after one full retention period. It holds each record once, whatever the replication factor.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Bucket {
    pub bytes: f64,
    pub puts_per_month: f64,
    pub gets_per_month: f64,
    pub cost_per_month: BucketCost,
    /// The steps of the calculation, for display.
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
            demand.average_log_bytes_per_s() as f64,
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
        // The extra GET per segment is for the segment's index.
        let gets_per_group = segment_count * ((segment_bytes / DOWNLOAD_BYTES).ceil() + 1.0);
        let group_count = tiering.remote_reader_groups.value;
        let gets = gets_per_group * group_count.count();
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
