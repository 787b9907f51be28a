//! The config resource `BROKER_LOGGER`: a broker's log levels, which last until it restarts. KIP-412.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use kafka_protocol::ResponseError::{self, InvalidConfig, InvalidRequest};
use tracing::level_filters::LevelFilter;

use corelog_base::config::{AlterOperation, Alteration};
use corelog_base::model::NodeId;

/// The logger of everything that has no level of its own.
pub const ROOT: &str = "root";

/// One logger for each module that logs. `kafka-configs` accepts no colon in a name.
const LOGGERS: [&str; 15] = [
    ROOT,
    "corelog.admin",
    "corelog.api",
    "corelog.broker",
    "corelog.cli",
    "corelog.controller",
    "corelog.http",
    "corelog.io",
    "corelog.peer",
    "corelog.registry",
    "corelog.sasl",
    "corelog.server",
    "corelog.shard",
    "corelog.storage",
    "corelog.tiering",
];

/// Corelog logs nothing above ERROR, so FATAL is the same as OFF.
const LEVELS: [(&str, LevelFilter); 7] = [
    ("FATAL", LevelFilter::OFF),
    ("OFF", LevelFilter::OFF),
    ("ERROR", LevelFilter::ERROR),
    ("WARN", LevelFilter::WARN),
    ("INFO", LevelFilter::INFO),
    ("DEBUG", LevelFilter::DEBUG),
    ("TRACE", LevelFilter::TRACE),
];

/// A logger and its new level. Without a level, the logger returns to the level of the start.
pub type LevelChange = (&'static str, Option<LevelFilter>);

/// The log filter of this process.
pub trait LogLevels: Send + Sync {
    fn level(&self, logger: &str) -> LevelFilter;
    fn change(&self, changes: &[LevelChange]);
}

static LOG_LEVELS: OnceLock<Box<dyn LogLevels>> = OnceLock::new();

/// Without this call, the broker rejects requests for its loggers. Only the first call counts.
pub fn install(levels: Box<dyn LogLevels>) {
    LOG_LEVELS.get_or_init(|| levels);
}

type Refusal = (ResponseError, String);

fn levels_of(own: NodeId, name: &str) -> Result<&'static dyn LogLevels, Refusal> {
    if name.parse() != Ok(own.0) {
        let reason =
            format!("this is broker {own}, but the request is for the loggers of {name:?}");
        return Err((InvalidRequest, reason));
    }
    let reason = "the program that runs this broker controls its logging";
    let levels = LOG_LEVELS.get().map(Box::as_ref);
    levels.ok_or_else(|| (InvalidRequest, reason.to_owned()))
}

/// Returns each logger with its level.
pub(super) fn describe(
    own: NodeId,
    name: &str,
) -> Result<Vec<(&'static str, &'static str)>, Refusal> {
    let levels = levels_of(own, name)?;
    let described = |logger| {
        let level = levels.level(logger);
        let named = LEVELS.iter().find(|(_, known)| *known == level);
        (logger, named.expect("every level has a name").0)
    };
    Ok(LOGGERS.map(described).into())
}

/// Applies all alterations, or none.
pub(super) fn alter(
    own: NodeId,
    name: &str,
    alterations: &[Alteration],
    validate_only: bool,
) -> Result<(), Refusal> {
    let levels = levels_of(own, name)?;
    let changes: Vec<_> = alterations.iter().map(parse).collect::<Result<_, _>>()?;
    let loggers: BTreeSet<_> = changes.iter().map(|(logger, _)| logger).collect();
    if loggers.len() < changes.len() {
        return Err((InvalidRequest, "a logger is named twice".to_owned()));
    }
    if !validate_only {
        levels.change(&changes);
    }
    Ok(())
}

fn parse(alteration: &Alteration) -> Result<LevelChange, Refusal> {
    if !matches!(
        alteration.operation,
        AlterOperation::Set | AlterOperation::Delete
    ) {
        let reason = "a log level can only be set or deleted";
        return Err((InvalidRequest, reason.to_owned()));
    }
    let Some(logger) = LOGGERS.into_iter().find(|known| *known == alteration.name) else {
        let reason = format!("there is no such logger; use {}", LOGGERS.join(", "));
        return Err((InvalidConfig, reason));
    };
    if alteration.operation == AlterOperation::Delete {
        if logger == ROOT {
            let reason = "the level of the root logger cannot be deleted";
            return Err((InvalidRequest, reason.to_owned()));
        }
        return Ok((logger, None));
    }
    let value = alteration.value.as_deref();
    match LEVELS.iter().find(|(name, _)| Some(*name) == value) {
        Some((_, level)) => Ok((logger, Some(*level))),
        None => {
            let names = LEVELS.map(|(name, _)| name).join(", ");
            let reason = format!("the level of {logger} must be one of {names}");
            Err((InvalidConfig, reason))
        }
    }
}
