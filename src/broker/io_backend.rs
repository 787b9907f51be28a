//! Applies the config `io.backend`.

use corelog_base::config::{BrokerConfig, IO_BACKEND, IoBackend};
use corelog_io::executor::backend::{self, Selection};
use corelog_io::executor::{ExecutorError, UringError};

/// Selects the backend for the controller's executor and, on a broker, for this many shards.
pub fn select(config: &BrokerConfig, shard_count: usize) -> Result<Selection, UringError> {
    let running_count = if config.cluster.roles.is_broker() {
        shard_count
    } else {
        0
    };
    backend::select(IoBackend::configured_in(config), 1 + running_count)
}

/// Selects the backend for a start, warns of a fallback, and records the result for DescribeConfigs.
pub(crate) fn apply(config: &mut BrokerConfig, shard_count: usize) -> Result<(), ExecutorError> {
    let selection = select(config, shard_count).map_err(|error| ExecutorError::Ring {
        name: format!("{IO_BACKEND}={}", IoBackend::IoUring),
        reason: format!("{error}; {}", error.fix()),
    })?;
    if let Selection::Fallback(error) = &selection {
        tracing::warn!(
            fix = error.fix(),
            "using epoll, which costs more CPU, because io_uring is not available: {error}. Set io.backend=epoll to turn this warning off"
        );
    }
    config.note_in_force(IO_BACKEND, selection.backend());
    Ok(())
}
