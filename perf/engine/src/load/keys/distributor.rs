//! The key distributions, under the OpenMessaging Benchmark's names.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ValueEnum, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum KeyDistributor {
    /// No keys; full batches go to the partitions round-robin
    #[default]
    #[value(name = "none")]
    NoKey,
    /// Cycle through the keys in order
    #[value(name = "round-robin")]
    KeyRoundRobin,
    /// Every key equally often, in random order
    Uniform,
    /// Skewed: a few hot keys occur very often
    Zipf,
}

impl KeyDistributor {
    pub const NAMES: &'static str = "NO_KEY, KEY_ROUND_ROBIN, RANDOM_NANO, UNIFORM or ZIPF";

    pub fn name(self) -> &'static str {
        match self {
            Self::NoKey => "NO_KEY",
            Self::KeyRoundRobin => "KEY_ROUND_ROBIN",
            Self::Uniform => "UNIFORM",
            Self::Zipf => "ZIPF",
        }
    }

    /// Parses the name that a workload file uses.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "NO_KEY" => Self::NoKey,
            "KEY_ROUND_ROBIN" => Self::KeyRoundRobin,
            // RANDOM_NANO is the clock's nanoseconds modulo the key count, which is practically uniform.
            "RANDOM_NANO" | "UNIFORM" => Self::Uniform,
            "ZIPF" | "ZIPFIAN" => Self::Zipf,
            _ => return None,
        })
    }
}
