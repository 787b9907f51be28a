//! Parses `--sweep NAME=A,B,C`, and lists every combination of the values.

use std::fmt;

use clap::{Arg, Command};

use super::SweepError;
use crate::input::spelling::{did_you_mean, nearest};
use crate::results::provenance::without_secret;

pub const FLAG: &str = "--sweep";

const FLAGS_MAX: usize = 2;
/// Catches a mistake before it costs hours.
const POINTS_MAX: usize = 100;
/// A longer value, such as a path, gives only its end to the name of a directory.
const NAME_PART_CHARS_MAX: usize = 40;

/// These flags choose the cluster, the output or a program instead of the load. `rerun` drops
/// `--binary`, and a stored sweep must not bring it back.
const FIXED_FLAGS: [&str; 10] = [
    "binary",
    "bootstrap",
    "broker-metrics",
    "broker-pid",
    "fail-on",
    "json",
    "out",
    "runs",
    "sweep",
    "workers",
];

/// These flags take NAME=VALUE and may be repeated, so a sweep varies one config of them.
const CONFIG_FLAGS: [&str; 3] = ["command-property", "set", "topic-config"];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Value,
    /// The flag has no value: `true` adds it, and `false` leaves it out.
    Switch,
    /// The flag sets the config of this name.
    Config(String),
}

/// What one `--sweep` varies.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Varied {
    /// The flag's main name, without dashes.
    flag: String,
    form: Form,
}

/// The default varies nothing, and has one point.
#[derive(Clone, Debug, Default)]
pub struct Sweep {
    axes: Vec<(Varied, Vec<String>)>,
}

/// One value for each swept flag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Point {
    settings: Vec<(Varied, String)>,
}

impl Sweep {
    /// `swept` has the name and the list of each `--sweep`. `command` defines the flags that may be
    /// swept, and `words` are the other arguments that each run gets.
    pub fn parse(
        swept: &[(String, String)],
        command: &Command,
        words: &[String],
    ) -> Result<Self, SweepError> {
        if swept.len() > FLAGS_MAX {
            let (got, max) = (swept.len(), FLAGS_MAX);
            return Err(SweepError::TooManyFlags { got, max });
        }
        let mut axes: Vec<(Varied, Vec<String>)> = Vec::new();
        for (name, list) in swept {
            let flag = find_flag(name.trim().trim_start_matches('-'), command)?;
            let (varied, values) = axis(flag, list)?;
            if axes.iter().any(|(earlier, _)| *earlier == varied) {
                return Err(SweepError::Twice(varied.name().to_owned()));
            }
            if varied.is_set_in(flag, words) {
                return Err(SweepError::AlsoSet(varied.name().to_owned()));
            }
            axes.push((varied, values));
        }
        let got = axes.iter().map(|(_, values)| values.len()).product();
        if got > POINTS_MAX {
            let max = POINTS_MAX;
            return Err(SweepError::TooManyPoints { got, max });
        }
        Ok(Self { axes })
    }

    pub fn is_empty(&self) -> bool {
        self.axes.is_empty()
    }

    /// Whether `flag`, without dashes, is swept.
    pub fn varies(&self, flag: &str) -> bool {
        self.axes.iter().any(|(varied, _)| varied.flag == flag)
    }

    /// The flags or configs that the sweep varies.
    pub(super) fn names(&self) -> Vec<String> {
        let names = self.axes.iter().map(|(varied, _)| varied.name());
        names.map(str::to_owned).collect()
    }

    /// All points in the order in which they run: the last flag changes fastest.
    pub fn points(&self) -> Vec<Point> {
        let mut points = vec![Point::default()];
        for (varied, values) in &self.axes {
            let with = |point: &Point, value: &String| {
                let mut point = point.clone();
                point.settings.push((varied.clone(), value.clone()));
                point
            };
            let longer = points
                .iter()
                .flat_map(|point| values.iter().map(move |value| with(point, value)));
            points = longer.collect();
        }
        points
    }
}

fn spellings(flag: &Arg) -> impl Iterator<Item = &str> {
    let aliases = flag.get_all_aliases().into_iter().flatten();
    flag.get_long().into_iter().chain(aliases)
}

fn find_flag<'a>(name: &str, command: &'a Command) -> Result<&'a Arg, SweepError> {
    if FIXED_FLAGS.contains(&name) {
        return Err(SweepError::Fixed(name.to_owned()));
    }
    let flags = || command.get_arguments().filter(|flag| !flag.is_hide_set());
    let found = flags().find(|flag| spellings(flag).any(|spelling| spelling == name));
    found.ok_or_else(|| {
        let hint = match nearest(name, flags().filter_map(Arg::get_long)) {
            Some(near) => did_you_mean(Some(near)),
            None if name.contains('.') => {
                format!("; for a Kafka config, write command-property={name}=A,B or topic-config={name}=A,B")
            }
            None => "; name a flag such as batch-bytes, partitions or acks".to_owned(),
        };
        let name = name.to_owned();
        SweepError::Unknown { name, hint }
    })
}

fn axis(definition: &Arg, list: &str) -> Result<(Varied, Vec<String>), SweepError> {
    let flag = definition.get_long().unwrap_or_default().to_owned();
    let mut values: Vec<&str> = list.split(',').map(str::trim).collect();
    let form = if CONFIG_FLAGS.contains(&flag.as_str()) {
        let first = values[0].split_once('=');
        let Some((config, _)) = first.filter(|(config, _)| !config.is_empty()) else {
            return Err(SweepError::OneConfig(flag));
        };
        if without_secret(values[0]) != values[0] {
            return Err(SweepError::Secret(config.to_owned()));
        }
        for value in &mut values {
            match value.split_once('=') {
                Some((name, rest)) if name == config => *value = rest,
                Some(_) => return Err(SweepError::OneConfig(flag)),
                None => {}
            }
        }
        Form::Config(config.to_owned())
    } else if definition.get_action().takes_values() {
        Form::Value
    } else if values.iter().all(|value| value.parse::<bool>().is_ok()) {
        Form::Switch
    } else {
        return Err(SweepError::NotBoolean(flag));
    };
    let varied = Varied { flag, form };
    let name = varied.name().to_owned();
    if values.len() < 2 || values.contains(&"") {
        return Err(SweepError::Values(name));
    }
    if let Some(twice) = (1..values.len()).find(|at| values[..*at].contains(&values[*at])) {
        let value = values[twice].to_owned();
        return Err(SweepError::SameValue { name, value });
    }
    Ok((varied, values.into_iter().map(str::to_owned).collect()))
}

impl Varied {
    fn name(&self) -> &str {
        match &self.form {
            Form::Config(config) => config,
            Form::Value | Form::Switch => &self.flag,
        }
    }

    fn is_set_in(&self, definition: &Arg, words: &[String]) -> bool {
        words.iter().enumerate().any(|(at, word)| {
            let next = words.get(at + 1).map_or("", String::as_str);
            let (name, value) = word.split_once('=').unwrap_or((word, next));
            let is_flag = spellings(definition).any(|long| name.strip_prefix("--") == Some(long));
            match &self.form {
                Form::Config(config) => is_flag && value.split('=').next() == Some(config),
                Form::Value | Form::Switch => is_flag,
            }
        })
    }
}

impl Point {
    /// The arguments that give a run these values.
    pub fn words(&self) -> Vec<String> {
        let word = |(Varied { flag, form }, value): &(Varied, String)| match form {
            Form::Value => Some(format!("--{flag}={value}")),
            Form::Switch => (value == "true").then(|| format!("--{flag}")),
            Form::Config(config) => Some(format!("--{flag}={config}={value}")),
        };
        self.settings.iter().filter_map(word).collect()
    }

    /// The flags that these values replace in a case file. The case keeps its other configs, and a
    /// later config overrides an earlier one.
    pub fn replaced_flags(&self) -> Vec<String> {
        let all = self.settings.iter().map(|(varied, _)| varied);
        all.filter(|varied| !matches!(varied.form, Form::Config(_)))
            .map(|varied| format!("--{}", varied.flag))
            .collect()
    }

    /// Whether `other` differs from this point only in the value of `flag`.
    pub fn differs_only_in(&self, flag: &str, other: &Self) -> bool {
        let mut pairs = self.settings.iter().zip(&other.settings);
        self != other && pairs.all(|(one, other)| one == other || one.0.flag == flag)
    }

    /// A name for the point's directory and for `--case`, such as `acks-1_partitions-16`.
    pub fn name(&self) -> String {
        let plain = |text: &str| {
            let skipped = text.chars().count().saturating_sub(NAME_PART_CHARS_MAX);
            let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '.';
            let chars = text.chars().skip(skipped);
            String::from_iter(chars.map(|c| if is_plain(c) { c } else { '-' }))
        };
        let part = |(varied, value): &(Varied, String)| {
            format!("{}-{}", plain(varied.name()), plain(value))
        };
        Vec::from_iter(self.settings.iter().map(part)).join("_")
    }

    pub(super) fn values(&self) -> Vec<String> {
        let values = self.settings.iter().map(|(_, value)| value.clone());
        values.collect()
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = |(varied, value): &(Varied, String)| format!("{}={value}", varied.name());
        f.write_str(&Vec::from_iter(self.settings.iter().map(setting)).join(", "))
    }
}
