//! The flags of `capture`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use corelog_base::config::JavaPattern;
use corelog_client::security::{Security, SecurityArguments};
use corelog_perf_engine::capture::TopicFilter;

use super::error::CaptureError;
use crate::input::{bootstrap, quantity};

const DURATION_MIN: Duration = Duration::from_secs(1);
const DURATION_MAX: Duration = Duration::from_secs(7 * 86_400);

#[derive(Args)]
pub struct CaptureArgs {
    /// Bootstrap servers, separated by commas [default: from --command-config, or
    /// $CORELOG_BOOTSTRAP, or 127.0.0.1:9092]
    #[arg(long, short, alias = "bootstrap-server", value_parser = bootstrap::parse)]
    bootstrap: Option<String>,
    /// How long to watch the cluster; Ctrl-C ends the capture early and keeps it
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration, allow_hyphen_values = true)]
    pub duration: Duration,
    /// Only the topics whose whole name matches this regular expression [default: all but internal topics]
    #[arg(long, value_name = "REGEX")]
    pub topics: Option<String>,
    /// The most record bytes to fetch from all brokers together, on average
    #[arg(long, value_name = "RATE", default_value = "10MB/s", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub budget: u64,
    /// Replace the topic names by numbers. Group names are never stored
    #[arg(long, alias = "anonymise")]
    pub anonymize: bool,
    /// Write the load file workload.yaml, capture.json and capture.txt to this directory, which must be new or
    /// empty [default: results/DATE-capture]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    security: SecurityArguments,
}

fn duration(text: &str) -> Result<Duration, String> {
    match quantity::duration(text) {
        Ok(time) if (DURATION_MIN..=DURATION_MAX).contains(&time) => Ok(time),
        Ok(_) => Err("a capture takes from 1s to 7d".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

impl CaptureArgs {
    /// The bootstrap servers and the security settings.
    pub fn connection(&self) -> Result<(String, Security), CaptureError> {
        let properties = self.security.properties(BTreeMap::new())?;
        let named = self
            .bootstrap
            .as_ref()
            .or(properties.get("bootstrap.servers"));
        let addresses = named.cloned().unwrap_or_else(bootstrap::unnamed);
        Ok((
            bootstrap::with_ports(&addresses),
            Security::from_properties(&properties)?,
        ))
    }

    pub fn topic_filter(&self) -> Result<TopicFilter, CaptureError> {
        let pattern = self
            .topics
            .as_deref()
            .map(JavaPattern::compile)
            .transpose()
            .map_err(CaptureError::Pattern)?;
        Ok(Box::new(move |name| {
            pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(name).unwrap_or(false))
        }))
    }
}
