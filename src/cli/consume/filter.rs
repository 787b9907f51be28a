//! Selects the records that `corelog consume` prints.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;

use corelog_base::record::records::Record;

/// A record passes if it has one of the keys, if any are given, and all of the headers.
#[derive(Args, Clone, Debug)]
pub(super) struct Filter {
    /// Print only records with this key; repeat it to accept several keys. With --group, skipped records are committed too.
    #[arg(long, short, value_name = "TEXT")]
    key: Vec<String>,
    /// Like --key, for a binary key.
    #[arg(long, value_name = "BASE64", value_parser = parse_base64)]
    key_base64: Vec<Box<[u8]>>,
    /// Print only records with this header, or with this header and value; repeat it to require several headers.
    #[arg(long, short = 'H', value_name = "NAME[=VALUE]", value_parser = parse_header)]
    header: Vec<(String, Option<String>)>,
}

impl Filter {
    pub(super) fn accepts(&self, record: &Record<'_>) -> bool {
        let binary_keys = self.key_base64.iter().map(|key| &key[..]);
        let mut keys = self
            .key
            .iter()
            .map(String::as_bytes)
            .chain(binary_keys)
            .peekable();
        let has_header = |(name, value): &(String, Option<String>)| {
            record.headers.iter().any(|(found_name, found_value)| {
                found_name == name.as_bytes()
                    && value
                        .as_ref()
                        .is_none_or(|value| found_value == Some(value.as_bytes()))
            })
        };
        (keys.peek().is_none() || keys.any(|key| record.key == Some(key)))
            && self.header.iter().all(has_header)
    }
}

fn parse_base64(text: &str) -> Result<Box<[u8]>, String> {
    let bytes = BASE64_STANDARD.decode(text);
    Ok(bytes
        .map_err(|error| format!("expected base64: {error}"))?
        .into())
}

fn parse_header(text: &str) -> Result<(String, Option<String>), String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, None),
    };
    if name.is_empty() {
        return Err("expected NAME or NAME=VALUE".to_owned());
    }
    Ok((name.to_owned(), value))
}
