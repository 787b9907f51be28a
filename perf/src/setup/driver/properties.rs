//! Reads the Kafka client properties that the load can apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::catalogue::{self, COMMON, Catalogue, Treatment};
use crate::input::settings_file::FileError;
use crate::input::spelling::nearest;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::compression::Compression;
use crate::load::consumer::group::{Assignor, GroupProtocol};
use crate::load::producer::frame::Acks;

/// One block of client properties, such as a driver file's `producerConfig`. Reading a property removes ("takes") it, so that `finish` sees
/// only the unused ones. For a plain properties file, `block` is empty.
pub struct Properties<'a> {
    file: &'a str,
    block: &'static str,
    catalogue: Catalogue,
    entries: BTreeMap<String, String>,
    /// The names of the properties that only the driver file's `commonConfig` sets, not this block.
    inherited: Vec<String>,
    taken: Vec<&'static str>,
}

impl<'a> Properties<'a> {
    /// Merges the block's `own` properties over the `common` ones, as a driver file's `producerConfig` overrides its `commonConfig`.
    pub fn new(
        file: &'a str,
        block: &'static str,
        catalogue: Catalogue,
        common: &BTreeMap<String, String>,
        own: BTreeMap<String, String>,
    ) -> Self {
        let inherited = common
            .keys()
            .filter(|name| !own.contains_key(*name))
            .cloned()
            .collect();
        let mut entries = common.clone();
        entries.extend(own);
        Self {
            file,
            block,
            catalogue,
            entries,
            inherited,
            taken: Vec::new(),
        }
    }

    fn take<T>(
        &mut self,
        name: &'static str,
        expected: &'static str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, FileError> {
        self.taken.push(name);
        let Some(value) = self.entries.remove(name) else {
            return Ok(None);
        };
        read(&value).map(Some).ok_or_else(|| FileError::Value {
            file: self.file.to_owned(),
            key: self.key(name),
            expected,
            got: value,
        })
    }

    pub fn text(&mut self, name: &'static str) -> Result<Option<String>, FileError> {
        self.take(name, "a string", |value| Some(value.to_owned()))
    }

    /// An empty `client.id` is the Java client's default.
    pub fn client_id(&mut self) -> Result<Option<ClientId>, FileError> {
        let id = self.take("client.id", "at most 1024 bytes long", ClientId::named)?;
        Ok(id.filter(|id| !id.name().is_empty()))
    }

    pub fn whole(&mut self, name: &'static str) -> Result<Option<u64>, FileError> {
        self.take(name, "a whole number", |value| value.parse().ok())
    }

    pub fn signed(&mut self, name: &'static str) -> Result<Option<i64>, FileError> {
        self.take(name, "a whole number", |value| value.parse().ok())
    }

    pub fn switch(&mut self, name: &'static str) -> Result<Option<bool>, FileError> {
        self.take(name, "true or false", |value| {
            value.to_lowercase().parse().ok()
        })
    }

    pub fn milliseconds(&mut self, name: &'static str) -> Result<Option<Duration>, FileError> {
        Ok(self.whole(name)?.map(Duration::from_millis))
    }

    /// Takes `linger.ms`. It accepts fractions of a millisecond, as librdkafka does.
    pub fn linger(&mut self) -> Result<Option<Duration>, FileError> {
        self.take("linger.ms", "a number of milliseconds", |value| {
            Duration::try_from_secs_f64(value.parse::<f64>().ok()? / 1e3).ok()
        })
    }

    /// Takes `partition.assignment.strategy`, as a protocol name or a Kafka class. Of a list, the first entry applies, as it would in Kafka if all
    /// group members had that list.
    pub fn assignor(&mut self) -> Result<Option<Assignor>, FileError> {
        let expected = "range or roundrobin (RangeAssignor, RoundRobinAssignor)";
        self.take(
            "partition.assignment.strategy",
            expected,
            |value| match value.split(',').next()?.trim().rsplit('.').next()? {
                "range" | "RangeAssignor" => Some(Assignor::Range),
                "roundrobin" | "RoundRobinAssignor" => Some(Assignor::RoundRobin),
                _ => None,
            },
        )
    }

    pub fn remote_assignor(&mut self) -> Result<Option<Assignor>, FileError> {
        self.take("group.remote.assignor", "uniform or range", |value| {
            [Assignor::Uniform, Assignor::Range]
                .into_iter()
                .find(|assignor| assignor.name() == value)
        })
    }

    pub fn group_protocol(&mut self) -> Result<Option<GroupProtocol>, FileError> {
        self.take("group.protocol", "classic or consumer", |value| {
            [GroupProtocol::Classic, GroupProtocol::Consumer]
                .into_iter()
                .find(|protocol| protocol.name().eq_ignore_ascii_case(value))
        })
    }

    pub fn acks(&mut self) -> Result<Option<Acks>, FileError> {
        self.take("acks", "0, 1, all or -1", |value| {
            match value.to_lowercase().as_str() {
                "0" => Some(Acks::None),
                "1" => Some(Acks::Leader),
                "all" | "-1" => Some(Acks::All),
                _ => None,
            }
        })
    }

    pub fn is_read_committed(&mut self) -> Result<Option<bool>, FileError> {
        self.take(
            "isolation.level",
            "read_committed or read_uncommitted",
            |value| match value.to_lowercase().as_str() {
                "read_committed" => Some(true),
                "read_uncommitted" => Some(false),
                _ => None,
            },
        )
    }

    pub fn compression(&mut self) -> Result<Option<Compression>, FileError> {
        self.take("compression.type", Compression::NAMES, Compression::named)
    }

    fn key(&self, name: &str) -> String {
        let is_inherited = self.inherited.iter().any(|inherited| inherited == name);
        let block = if is_inherited {
            "commonConfig"
        } else {
            self.block
        };
        match block {
            "" => name.to_owned(),
            _ => format!("{block}: {name}"),
        }
    }

    pub fn has_taken(&self, name: &str) -> bool {
        self.taken.contains(&name)
    }

    fn knows(&self, name: &str) -> bool {
        self.has_taken(name) || catalogue::treatment(self.catalogue, name).is_some()
    }

    /// Handles the properties that were not taken: adds each to `not_applied` or `without_effect`, or fails if it is unsupported or unknown.
    /// commonConfig may hold properties that only the `other` client (producer or consumer) has.
    pub fn finish(
        &self,
        other: &Self,
        not_applied: &mut BTreeSet<String>,
        without_effect: &mut BTreeSet<String>,
    ) -> Result<(), FileError> {
        for (name, value) in &self.entries {
            let key = self.key(name);
            match catalogue::treatment(self.catalogue, name) {
                Some(Treatment::NoEffect) => _ = without_effect.insert(name.clone()),
                Some(Treatment::NotApplied) => _ = not_applied.insert(name.clone()),
                Some(Treatment::Only(values))
                    if values
                        .iter()
                        .any(|allowed| allowed.eq_ignore_ascii_case(value)) =>
                {
                    without_effect.insert(name.clone());
                }
                Some(Treatment::Only(values)) => {
                    let values = values.join(" or ");
                    let reason = format!("is '{value}'; corelog-perf supports {values} only");
                    return Err(self.not_supported(key, reason));
                }
                Some(Treatment::NotSupported) => {
                    let reason =
                        "is a Kafka property that corelog-perf does not support".to_owned();
                    return Err(self.not_supported(key, reason));
                }
                None if self.inherited.contains(name) && other.knows(name) => {}
                None => {
                    let listed = COMMON.iter().chain(self.catalogue).map(|(name, _)| *name);
                    return Err(FileError::UnknownKey {
                        file: self.file.to_owned(),
                        suggestion: nearest(name, self.taken.iter().copied().chain(listed)),
                        key,
                    });
                }
            }
        }
        Ok(())
    }

    fn not_supported(&self, key: String, reason: String) -> FileError {
        FileError::NotSupported {
            file: self.file.to_owned(),
            key,
            reason,
        }
    }
}
