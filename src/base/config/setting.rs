//! `Setting`: the definition of one config, with its type, default, check and description.

use super::check::{Check, canonical, check};
use super::error::ConfigError;

/// Kafka's config types, as DescribeConfigs reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    Boolean,
    String,
    Int,
    Long,
    Double,
    List,
    /// A secret. Its value is never returned by DescribeConfigs, logged or quoted in an error.
    Password,
}

impl ValueType {
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Password => 9,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Int => "int",
            Self::Long => "long",
            Self::Double => "double",
            Self::List => "list",
            Self::Password => "password",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The unit of a numeric config, which `corelog config` prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    None,
    Bytes,
    Milliseconds,
    Minutes,
    Hours,
}

impl Unit {
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Bytes => "bytes",
            Self::Milliseconds => "ms",
            Self::Minutes => "minutes",
            Self::Hours => "hours",
        }
    }
}

/// Whether a config is static or dynamic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Read only at startup, from the properties file or `--set`.
    ReadOnly,
    /// A dynamic config: per topic, per broker, or as a cluster-wide default.
    Online,
}

/// Which `listener.name.*` prefixes a broker config may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Broker,
    /// May be overridden for one listener, with the prefix `listener.name.LISTENER.`.
    Listener,
    /// Like `Listener`, and an override with that prefix is a dynamic config.
    OnlineListener,
    /// May be overridden for one listener or one SASL mechanism, with `listener.name.LISTENER.` or `listener.name.LISTENER.MECHANISM.`.
    Mechanism,
}

/// A broker config that supplies the value of another config if that config is unset. For example, `log.retention.hours` times 3,600,000
/// supplies `log.retention.ms`.
#[derive(Clone, Copy, Debug)]
pub struct Synonym {
    pub name: &'static str,
    /// Multiplying the synonym's value by this factor converts it to the unit of the other config.
    pub factor: i64,
}

impl Synonym {
    pub const fn of(name: &'static str) -> Self {
        Self { name, factor: 1 }
    }

    pub const fn in_minutes(name: &'static str) -> Self {
        Self {
            name,
            factor: 60_000,
        }
    }

    pub const fn in_hours(name: &'static str) -> Self {
        Self {
            name,
            factor: 3_600_000,
        }
    }
}

/// The complete definition of one config, in a table such as those of `broker_settings` and `topic_settings`. Parsing, validation,
/// DescribeConfigs and `corelog config` all use this definition.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub value_type: ValueType,
    /// The default as it would be written in a file. `None` is Kafka's null: a synonym or the rule in `doc` decides the value.
    pub default: Option<&'static str>,
    pub check: Check,
    pub unit: Unit,
    pub importance: Importance,
    pub update: Update,
    pub scope: Scope,
    /// The configs that supply the value if this config is unset, in order of precedence. The synonyms of a topic config are broker configs.
    pub synonyms: &'static [Synonym],
    pub doc: &'static str,
}

impl Setting {
    const fn new(name: &'static str, value_type: ValueType, default: &'static str) -> Self {
        Self {
            name,
            value_type,
            default: Some(default),
            check: Check::Any,
            unit: Unit::None,
            importance: Importance::Medium,
            update: Update::ReadOnly,
            scope: Scope::Broker,
            synonyms: &[],
            doc: "",
        }
    }

    pub(super) const fn boolean(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::Boolean, default)
    }

    pub(super) const fn string(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::String, default)
    }

    pub(super) const fn int(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::Int, default)
    }

    pub(super) const fn long(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::Long, default)
    }

    pub(super) const fn double(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::Double, default)
    }

    pub(super) const fn list(name: &'static str, default: &'static str) -> Self {
        Self::new(name, ValueType::List, default)
    }

    pub(super) const fn password(name: &'static str) -> Self {
        Self::new(name, ValueType::Password, "").unset()
    }

    pub(super) const fn per_listener(mut self) -> Self {
        self.scope = Scope::Listener;
        self
    }

    pub(super) const fn online_per_listener(mut self) -> Self {
        self.scope = Scope::OnlineListener;
        self
    }

    pub(super) const fn per_mechanism(mut self) -> Self {
        self.scope = Scope::Mechanism;
        self
    }

    pub(super) const fn unset(mut self) -> Self {
        self.default = None;
        self
    }

    pub(super) const fn check(mut self, check: Check) -> Self {
        self.check = check;
        self
    }

    pub(super) const fn at_least(self, min: i64) -> Self {
        self.check(Check::AtLeast(min))
    }

    pub(super) const fn unit(mut self, unit: Unit) -> Self {
        self.unit = unit;
        self
    }

    pub(super) const fn bytes(self) -> Self {
        self.unit(Unit::Bytes)
    }

    pub(super) const fn ms(self) -> Self {
        self.unit(Unit::Milliseconds)
    }

    pub(super) const fn high(mut self) -> Self {
        self.importance = Importance::High;
        self
    }

    pub(super) const fn low(mut self) -> Self {
        self.importance = Importance::Low;
        self
    }

    pub(super) const fn online(mut self) -> Self {
        self.update = Update::Online;
        self
    }

    pub(super) const fn synonyms(mut self, synonyms: &'static [Synonym]) -> Self {
        self.synonyms = synonyms;
        self
    }

    pub(super) const fn doc(mut self, doc: &'static str) -> Self {
        self.doc = doc;
        self
    }

    pub fn check_value(&self, value: &str) -> Result<(), ConfigError> {
        check(self.value_type, &self.check, value)
            .map_err(|reason| ConfigError::invalid(self.name, value, reason))
    }

    pub(super) fn canonical(&self, value: &str) -> String {
        canonical(self.value_type, &self.check, value)
    }

    /// Describes the range or set of valid values. Returns `None` if the type or the description already says it.
    pub fn valid_values(&self) -> Option<String> {
        match self.check {
            Check::Any | Check::Form(_) => None,
            Check::AtLeast(min) => Some(format!("at least {min}")),
            Check::Between(min, max) => Some(format!("{min} to {max}")),
            Check::RatioUpTo1 => Some("0 to 1".to_owned()),
            Check::OneOf(values) => Some(format!("one of {}", values.join(", "))),
            Check::ElementsOf(values) => Some(format!("any of {}", values.join(", "))),
            Check::Only { reason, .. } => Some(format!("only the default, because {reason}")),
        }
    }

    pub fn is_read_only(&self) -> bool {
        self.update == Update::ReadOnly
    }
}
