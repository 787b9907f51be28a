//! The values of a load file. They have the units of the flags.

use std::time::Duration;

use clap::ValueEnum;
use serde::Deserialize;

use crate::input::quantity::{self, Bytes, Rate};
use crate::input::settings_file::Number;
use crate::input::yaml::Node;
use crate::kafka::compression::Compression;
use crate::load::keys::KeyDistributor;

const UNLIMITED: [&str; 4] = ["unlimited", "forever", "infinite", "-1"];
const BYTES_MAX: u64 = 1 << 53;

/// Lets serde read each type with its `parse`, which returns None for an invalid text.
macro_rules! from_text {
    ($($type:ident: $expected:expr,)+) => {$(
        impl TryFrom<Node> for $type {
            type Error = String;

            fn try_from(node: Node) -> Result<Self, String> {
                let text = node.to_string();
                Self::parse(&text).ok_or_else(|| format!("must be {}, not '{text}'", $expected))
            }
        }
    )+};
}

from_text! {
    TopicRate: "a rate such as 20MB/s, 2TB/day or 5000msg/s",
    Size: "a size such as 500B, 1KB or 20GB",
    Time: "a time such as 100ms, 30s or 5min",
    Retention: "a time such as 12h or 7d, or unlimited",
    SizeLimit: "a size such as 50GB, or unlimited",
    TopicKeys: "none, uniform, round-robin or zipf",
    Codec: Compression::NAMES,
    CleanupPolicy: "delete, compact or compact,delete",
}

/// The produce rate before compression.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub enum TopicRate {
    BytesPerS(f64),
    RecordsPerS(f64),
    /// A capture could not see it.
    Unknown,
}

impl TopicRate {
    fn parse(text: &str) -> Option<Self> {
        match text.parse() {
            Ok(Rate::Bytes(per_s)) => Some(Self::BytesPerS(per_s as f64)),
            Ok(Rate::Records(per_s)) => Some(Self::RecordsPerS(per_s)),
            _ if text == "unknown" => Some(Self::Unknown),
            _ => is_zero(text).then_some(Self::BytesPerS(0.0)),
        }
    }
}

/// Whether the text is 0, with or without a unit.
fn is_zero(text: &str) -> bool {
    let number =
        text.trim_end_matches(|letter: char| letter.is_alphabetic() || " /".contains(letter));
    number.parse() == Ok(0.0)
}

/// Bytes. A number without a unit keeps its fraction, because it can be a mean.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Size(pub f64);

impl Size {
    fn parse(text: &str) -> Option<Self> {
        let plain = Number::<0, BYTES_MAX>::try_from(Node::Scalar(text.to_owned()));
        let with_unit = || text.parse().ok().map(|Bytes(bytes)| bytes as f64);
        let bytes = plain.ok().map(|number| number.0).or_else(with_unit);
        bytes.or(is_zero(text).then_some(0.0)).map(Self)
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Time(pub Duration);

impl Time {
    fn parse(text: &str) -> Option<Self> {
        quantity::duration(text).ok().map(Self)
    }
}

/// The value of `retention.ms`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Retention(pub i64);

impl Retention {
    fn parse(text: &str) -> Option<Self> {
        let ms = Time::parse(text).map(|time| (time.0.as_secs_f64() * 1e3).round() as i64);
        unlimited(text).or(ms).map(Self)
    }
}

/// The value of `retention.bytes`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct SizeLimit(pub i64);

impl SizeLimit {
    fn parse(text: &str) -> Option<Self> {
        let bytes = Size::parse(text).map(|size| size.0 as i64);
        unlimited(text).or(bytes).map(Self)
    }
}

fn unlimited(text: &str) -> Option<i64> {
    UNLIMITED
        .contains(&text.to_lowercase().as_str())
        .then_some(-1)
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct TopicKeys(pub KeyDistributor);

impl TopicKeys {
    fn parse(text: &str) -> Option<Self> {
        let keys = match text.to_lowercase().as_str() {
            "true" | "yes" => Some(KeyDistributor::Uniform),
            "false" | "no" => Some(KeyDistributor::NoKey),
            name => KeyDistributor::from_str(name, true).ok(),
        };
        keys.or_else(|| KeyDistributor::named(text)).map(Self)
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Node")]
pub struct Codec(pub Compression);

impl Codec {
    fn parse(text: &str) -> Option<Self> {
        Compression::named(&text.to_lowercase()).map(Self)
    }
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(try_from = "Node")]
pub enum CleanupPolicy {
    #[default]
    Delete,
    Compact,
    Both,
}

impl CleanupPolicy {
    fn parse(text: &str) -> Option<Self> {
        match text.to_lowercase().replace(' ', "").as_str() {
            "delete" => Some(Self::Delete),
            "compact" => Some(Self::Compact),
            "compact,delete" | "delete,compact" => Some(Self::Both),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::Both => "compact,delete",
        }
    }
}
