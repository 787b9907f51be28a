//! `corelog broker`: loads the configs, runs preflight, and runs the broker until it stops.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::args::{BrokerArguments, StaticConfigArguments};
use super::exit::{CliError, Outcome};
use super::preflight::{self, Status};
use super::recovery_bar::RecoveryBar;
use super::{logging, signals};
use corelog_base::config::{
    BrokerConfig, HostName, IoBackend, LoadError, Loaded, Sources, config_variables,
};
use corelog_broker::Broker;
use corelog_io::{executor, net};
use corelog_metadata::health::shell_word;

/// Runs a broker, and returns once it has shut down.
pub(super) fn run(arguments: BrokerArguments) -> Result<Outcome, CliError> {
    logging::start_writer().map_err(CliError::Logging)?;
    let Loaded {
        config,
        without_effect,
        warnings,
    } = load(&arguments.configs, &arguments.assignments())?;
    logging::start(config.log_format);
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("CORELOG_BUILD_COMMIT"));
    tracing::info!(%version, %commit, "starting Corelog");
    corelog_admin::set_commit(commit);
    if !without_effect.is_empty() {
        tracing::warn!(
            "these Kafka configs have no effect in Corelog: {}",
            without_effect.join(", ")
        );
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    check_machine(&config)?;
    let (node, data) = (config.node_id, joined(&config.log_dirs()));
    let metadata = config.metadata_log_dir().map(|it| it.display().to_string());
    let started = Arc::new(OnceLock::<Broker>::new());
    let asked = started.clone();
    signals::on_stop_signal(move || match asked.get() {
        Some(broker) => broker.stop(),
        // The broker is still starting. Startup can wait for the cluster forever and is safe to interrupt at any point, so exit at once.
        None => {
            logging::finish(None);
            std::process::exit(0)
        }
    })
    .map_err(CliError::Signals)?;
    let has_tls = config
        .admin_security()
        .is_ok_and(|admin| admin.tls.is_some());
    let scheme = if has_tls { "https" } else { "http" };
    let listeners = config.listeners.iter();
    let listener_names: Vec<_> = listeners.map(|listener| listener.name.clone()).collect();
    let broker = Broker::start(config, &RecoveryBar::default())?;
    let broker = started.get_or_init(|| broker);
    broker.show_ready();
    let clients: Vec<String> = broker.addresses().iter().map(ToString::to_string).collect();
    let serves = match clients.is_empty() {
        true => "controller only".to_owned(),
        false => format!("Kafka clients on {}", clients.join(", ")),
    };
    tracing::info!(
        %node,
        shards = broker.shard_count(),
        io_backend = %executor::backend::current(),
        %data,
        metadata,
        "ready: {serves}, console on {scheme}://{}/",
        broker.admin_address(),
    );
    if arguments.print_addresses
        && let Err(error) = super::print(&addresses_line(broker, listener_names, scheme))
    {
        tracing::warn!(%error, "cannot print the addresses");
    }
    broker.wait()?;
    logging::report_suppressed();
    tracing::info!("stopped cleanly");
    Ok(Outcome::Done)
}

/// `bootstrap` is the first client listener, and `null` on a node that is only a controller.
fn addresses_line(broker: &Broker, listener_names: Vec<String>, scheme: &str) -> String {
    let listeners = listener_names.into_iter().zip(broker.addresses());
    let addresses = serde_json::json!({
        "bootstrap": broker.addresses().first(),
        "listeners": BTreeMap::from_iter(listeners),
        "admin": broker.admin_address(),
        "console": format!("{scheme}://{}/", broker.admin_address()),
        "schema_registry": broker.registry_address(),
    });
    addresses.to_string()
}

pub(super) fn load(
    arguments: &StaticConfigArguments,
    assignments: &[String],
) -> Result<Loaded, LoadError> {
    let text = |raw: std::ffi::OsString| raw.to_string_lossy().into_owned();
    let variables =
        config_variables(std::env::vars_os().map(|(name, value)| (text(name), text(value))));
    let data = (!arguments.data.is_empty()).then(|| joined(&arguments.data));
    let mut loaded = Loaded::from_sources(&Sources {
        file: arguments.config.as_deref(),
        variables: if arguments.config_from_env {
            &variables
        } else {
            &[]
        },
        assignments,
        data: data.as_deref().map(Path::new),
        host_name: HostName(net::host_name),
    })?;
    if !arguments.config_from_env && !variables.is_empty() {
        let names: Vec<&str> = variables
            .iter()
            .map(|entry| entry.variable.as_str())
            .collect();
        loaded.warnings.push(format!(
            "these environment variables are ignored without --config-from-env: {}",
            names.join(", ")
        ));
    }
    Ok(loaded)
}

/// Runs the preflight checks. A failed check stops the start, and a warning is only logged with its fix.
fn check_machine(config: &BrokerConfig) -> Result<(), CliError> {
    let report = preflight::run(&config.log_dir, config);
    // `Broker::start` itself warns if it falls back to epoll.
    let warnings = report.with_status(Status::Warn);
    for finding in warnings.filter(|finding| finding.check != preflight::IO_URING) {
        tracing::warn!(
            fix = finding.fix,
            "preflight: {}: {}",
            finding.check,
            finding.found
        );
    }
    let failed: Vec<String> = report
        .with_status(Status::Fail)
        // Ignore the check of the log directories as a set: `Broker::start` repeats it and reports the error itself.
        .filter(|finding| finding.check != preflight::LOG_DIRS)
        .map(ToString::to_string)
        .collect();
    if failed.is_empty() {
        return Ok(());
    }
    let mut flags = format!("--data {}", shell_word(&joined(&config.log_dirs())));
    if config.has_several_directories() {
        // Add node.id and metadata.log.dir to the suggested preflight command, because the checks of several log directories depend on them.
        flags += &format!(" --set node.id={}", config.node_id);
        if let Some(home) = config.metadata_log_dir() {
            flags += &format!(
                " --set metadata.log.dir={}",
                shell_word(&home.to_string_lossy())
            );
        }
    }
    if let Some(backend) = IoBackend::configured_in(config) {
        flags += &format!(" --set io.backend={backend}");
    }
    Err(CliError::Preflight(failed.join("\n"), flags))
}

/// Joins the paths with commas, as in `log.dirs`.
fn joined(dirs: &[PathBuf]) -> String {
    let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
    dirs.join(",")
}
