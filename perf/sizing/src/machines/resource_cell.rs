//! A cell that gives an amount of a resource, as people and the price lists of cloud providers write it.

use super::field::{Field, Header};
use super::number::{self, DecimalMark};
use super::price::words;
use crate::disks::DISKS_MAX;

const TIMES: [char; 4] = ['x', 'X', '×', '*'];

/// Prefixes that mark a rate as an upper bound, as in `Up to 25 Gigabit`.
const CEILING_PREFIXES: [&str; 5] = ["up to", "upto", "max", "burst", "≤"];

/// Words that say what a disk is, and nothing about its size.
const DISK_KINDS: [&str; 10] = [
    "aws", "nvme", "ssd", "ssds", "hdd", "hdds", "local", "sata", "nitro", "titanium",
];

/// A cell without a number that has one of these words describes a machine without a disk of its own: `EBS only`, `Remote Storage Only`.
const NO_DISK_WORDS: [&str; 8] = [
    "ebs",
    "only",
    "remote",
    "no",
    "not",
    "diskless",
    "persistent",
    "hyperdisk",
];

/// Cell texts that describe a resource only in words, without a number.
const VAGUE_CELLS: [&str; 12] = [
    "very low",
    "low",
    "low to moderate",
    "moderate",
    "high",
    "very high",
    "extremely high",
    "yes",
    "optional",
    "varies",
    "variable",
    "not supported",
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amount {
    Exact(u64),
    /// An upper bound: a burst rate, or the bandwidth to a network volume.
    AtMost(u64),
    /// The machine has no disk of its own.
    NoDisk,
    /// Less than one core, which cannot run a broker.
    SharedCore,
    /// The cell has only a description without a number, such as `Moderate`.
    Vague,
}

/// Reads `64`, `64 GiB`, `2 x 3750 NVMe SSD`, `7500 GB (2 * 3750 GB)`, `Up to 25 Gigabit`, `0.75 / 12.5` or `EBS only`.
pub fn read(header: &Header, text: &str, mark: DecimalMark) -> Result<Amount, String> {
    let (field, lower) = (header.field, text.to_lowercase());
    if !text.contains(|c: char| c.is_ascii_digit()) {
        let says_no_disk = words(&lower)
            .iter()
            .any(|word| NO_DISK_WORDS.contains(&word.as_str()));
        if field == Field::DiskSpace && says_no_disk {
            return Ok(Amount::NoDisk);
        }
        if VAGUE_CELLS.contains(&lower.as_str()) || says_no_disk && field.is_rate() {
            return Ok(Amount::Vague);
        }
    }
    let not_a_number = || format!("'{text}' does not start with a positive number");
    let mut number = number::split(without_notes(text)).ok_or_else(not_a_number)?;
    let before = number.before.to_lowercase();
    let is_ceiling = CEILING_PREFIXES.contains(&before.trim_end_matches(['.', ':']));
    if !before.is_empty() && !is_ceiling {
        return Err(not_a_number());
    }
    let mut value = mark.read(number.digits)?;
    let next = |separators: &[char], after| {
        let rest = str::strip_prefix(after, separators)?;
        number::split(rest).filter(|next| next.before.is_empty())
    };
    if let Some(each) = next(&TIMES, number.after) {
        value *= mark.read(each.digits)?;
        number = each;
    } else if let Some(burst) = next(&['/'], number.after).filter(|_| field.is_rate()) {
        // The cell has a sustained rate and a burst rate, as in `0.75 / 12.5`. Use the lower.
        value = value.min(mark.read(burst.digits)?);
        number = burst;
    }
    if field == Field::Cores && value > 0.0 && value < 1.0 {
        return Ok(Amount::SharedCore);
    }
    if field == Field::DiskSpace && value == 0.0 {
        return Ok(Amount::NoDisk);
    }
    if matches!(field, Field::IncludedRate | Field::IncludedIops) && value == 0.0 {
        return Ok(Amount::Exact(0));
    }
    let amount = field
        .amount(value, &unit(header, number.after))
        .map_err(|error| error.to_string())?;
    Ok(if is_ceiling {
        Amount::AtMost(amount)
    } else {
        Amount::Exact(amount)
    })
}

/// The number of disks in a cell such as `2 x 3750 NVMe SSD`, `7500 GB (2 * 3750 GB)` or `3750 x 2`. None if it has no multiplication.
pub fn disk_count(text: &str) -> Option<u64> {
    let first = number::split(text)?;
    let second = first.after.strip_prefix(TIMES).and_then(number::split);
    let Some(second) = second.filter(|second| second.before.is_empty()) else {
        // Look for the multiplication in the first parenthesized remark only, however many parentheses the cell has.
        return disk_count(first.after.split('(').nth(1)?);
    };
    let counts = [first, second].map(|factor| factor.digits.parse().ok());
    let mut counts = counts.into_iter().flatten();
    counts.find(|count| (1..=DISKS_MAX).contains(count))
}

/// Strips footnote marks, a remark in parentheses, and a burst time as in `2 vCPUs for a 4h 48m burst`.
fn without_notes(text: &str) -> &str {
    let after_remark = text.strip_prefix('(').and_then(|rest| rest.split_once(')'));
    let text = after_remark.map_or(text, |(_, amount)| amount);
    let end = [" (", " for a "]
        .iter()
        .filter_map(|note| text.find(note))
        .min();
    text[..end.unwrap_or(text.len())].trim_end_matches(['*', '+', '†', '‡', '¹', '²', '³', ' '])
}

/// The cell's own unit, or else the header's. AWS lists disks in GB without saying so, as in `2 x 1900 NVMe SSD`.
fn unit(header: &Header, after: &str) -> String {
    let is_kind = |word: &&str| {
        header.field == Field::DiskSpace && DISK_KINDS.contains(&word.to_lowercase().as_str())
    };
    let (kinds, own): (Vec<&str>, Vec<&str>) = after.split_whitespace().partition(is_kind);
    if !own.is_empty() {
        own.join(" ")
    } else if header.unit.is_empty() && !kinds.is_empty() {
        "GB".to_owned()
    } else {
        header.unit.clone()
    }
}
