//! The log filter: `RUST_LOG`, and the levels that an operator has changed since the start.

use std::collections::BTreeMap;
use std::env;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{EnvFilter, reload};

use super::targets::with_crate_names;
use corelog_api::broker_loggers::{self, LevelChange, LogLevels, ROOT};

/// Libraries that stay quiet unless `RUST_LOG` names them.
const QUIET: [(&str, &str); 2] = [
    // This module warns only that the locked-memory limit is too low to register read buffers,
    // which the broker does not use.
    ("glommio", "glommio_ng::sys::uring=error"),
    // Its lines about retries name no object, and the broker logs each call that finally fails.
    ("object_store", "object_store=off"),
];

type Changed = BTreeMap<&'static str, LevelFilter>;

struct Levels<S> {
    changed: Mutex<Changed>,
    filter: reload::Handle<EnvFilter, S>,
}

/// The filter of the start. Without a valid directive in `RUST_LOG`, it passes `info` and above.
pub(super) fn initial_filter() -> EnvFilter {
    filter(&Changed::new())
}

/// Lets the Kafka API change the filter.
pub(super) fn expose<S: 'static>(filter: reload::Handle<EnvFilter, S>) {
    let changed = Mutex::default();
    broker_loggers::install(Box::new(Levels { changed, filter }));
}

fn filter(changed: &Changed) -> EnvFilter {
    EnvFilter::builder().parse_lossy(directives(changed))
}

/// Of two directives for one target, the later counts.
fn directives(changed: &Changed) -> String {
    let given = env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let is_valid = |directive: &str| !directive.is_empty() && EnvFilter::try_new(directive).is_ok();
    let mut all = vec![given.clone()];
    if !given.split(',').any(is_valid) {
        all.push("info".to_owned());
    }
    let quiet = QUIET.iter().filter(|(name, _)| !given.contains(name));
    all.extend(quiet.map(|(_, directive)| (*directive).to_owned()));
    all.extend(changed.iter().map(|(logger, level)| match *logger {
        ROOT => level.to_string(),
        _ => format!("{}={level}", logger.replace('.', "::")),
    }));
    with_crate_names(&all.join(","))
}

impl<S> Levels<S> {
    fn changed(&self) -> MutexGuard<'_, Changed> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> LogLevels for Levels<S> {
    fn level(&self, logger: &str) -> LevelFilter {
        let directives = directives(&self.changed());
        let plain = directives
            .split(',')
            .filter(|directive| !directive.is_empty() && directive.parse::<Targets>().is_ok());
        let targets: Targets = Vec::from_iter(plain).join(",").parse().unwrap_or_default();
        // The command line is a module of the crate `corelog`, and the others are crates.
        let target = logger.replace(".cli", "::cli").replace('.', "_");
        let levels = [
            Level::TRACE,
            Level::DEBUG,
            Level::INFO,
            Level::WARN,
            Level::ERROR,
        ];
        let mut levels = levels.into_iter();
        LevelFilter::from(levels.find(|level| targets.would_enable(&target, level)))
    }

    fn change(&self, changes: &[LevelChange]) {
        let mut changed = self.changed();
        for &(logger, level) in changes {
            match level {
                Some(level) => changed.insert(logger, level),
                None => changed.remove(logger),
            };
        }
        // This fails only if the subscriber is gone, and then nothing logs.
        let _ = self.filter.reload(filter(&changed));
        tracing::info!(levels = ?*changed, "changed log levels until the next start");
    }
}
