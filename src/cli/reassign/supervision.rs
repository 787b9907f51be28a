//! Code shared by moves between brokers and moves between log directories: the order of their steps, retries, and the final result.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::proposal::MoveState;
use super::throttle::Throttle;
use super::{CANCEL_MOVES, MoveOptions, WAIT_FOR_MOVES};
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::CliError;
use crate::cli::print_notice;
use crate::cli::signals::on_first_signal;
use corelog_base::model::counted;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::outage::Outage;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// Without `--timeout`, how long the cluster may be unavailable once the moves have started.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

/// Moves that a command has started or has found in progress.
pub(super) trait Moves {
    fn start(&mut self) -> Result<(), ClientError>;

    /// Returns when no move is in progress, or when `is_interrupted` is set.
    fn follow(&mut self, is_interrupted: &AtomicBool) -> Result<(), ClientError>;

    fn cancel(&mut self) -> Result<(), ClientError>;

    fn is_in_progress(&self) -> bool;

    /// Whether another operation was found to be moving some of the same replicas.
    fn has_met_conflict(&self) -> bool {
        false
    }

    /// Repeats an idempotent request while the cluster is unavailable.
    fn retry<T>(
        &mut self,
        mut request: impl FnMut(&mut Cluster) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let (cluster, outage) = self.connection();
        loop {
            match request(cluster) {
                Ok(answer) => {
                    outage.end();
                    return Ok(answer);
                }
                Err(error) => {
                    let report = |error: &ClientError| print_notice(&format!("{error}; retrying"));
                    outage.prepare_retry(cluster, error, report)?;
                }
            }
        }
    }

    fn connection(&mut self) -> (&mut Cluster, &mut Outage);
}

/// Raises the client's timeout to the one that applies while replicas move: `--timeout`, or else `OUTAGE_MAX`.
pub(super) fn allow_outage(cluster: &mut Cluster, arguments: &ClusterArguments) -> Outage {
    let limit = arguments.timeout_or(OUTAGE_MAX);
    cluster.wait().restart(limit, Duration::ZERO);
    Outage::new(limit)
}

/// Sets the throttle, starts and follows the moves, and removes the throttle. A signal or a failed start cancels the moves.
pub(super) fn supervise(
    moves: &mut impl Moves,
    throttle: &Throttle,
    options: &MoveOptions,
) -> Result<(), CliError> {
    let is_interrupted = interruption()?;
    let flags = options.cluster.flags();
    let (wait, cancel) = (flags.command(WAIT_FOR_MOVES), flags.command(CANCEL_MOVES));
    let left_running = |error: ClientError| {
        CliError::Input(format!(
            "{error}; the moves continue: follow them with `{wait}`, or stop them with `{cancel}`"
        ))
    };
    let throttled = moves.retry(|cluster| cluster.alter_many_configs(&throttle.set));
    let started = throttled.and_then(|()| moves.start());
    if started.is_ok() && !options.no_wait {
        moves.follow(is_interrupted).map_err(left_running)?;
    }
    let was_interrupted = is_interrupted.load(Ordering::Relaxed);
    if was_interrupted {
        print_notice("cancelling the moves in progress; a second signal leaves them running");
    }
    if was_interrupted || started.is_err() {
        let cancelled = moves.cancel();
        // If both the start and the cancellation failed, report the start's error, which matters more.
        if started.is_ok() {
            cancelled.map_err(left_running)?;
        }
    }
    if moves.has_met_conflict() && !throttle.set.is_empty() {
        // Leave the throttle in place. The conflicting operation may have set its own throttle after this command read the values to restore.
        print_notice(&format!(
            "the throttle stays for the other operation: `{wait}` removes it"
        ));
    } else if !moves.is_in_progress()
        && let Err(error) = moves.retry(|cluster| cluster.alter_many_configs(&throttle.restore))
    {
        print_notice(&format!(
            "cannot remove the throttle: {error}; `{wait}` removes it"
        ));
    }
    Ok(started?)
}

/// Fails if there are `problems` or cancelled moves. `all` names the moves, such as "3 moves".
pub(super) fn verdict(
    all: &str,
    count: impl Fn(MoveState) -> usize,
    mut problems: Vec<String>,
) -> Result<(), CliError> {
    let cancelled_count = count(MoveState::Cancelled);
    if cancelled_count > 0 {
        problems.push(format!("{} cancelled", counted(cancelled_count, "move")));
    }
    if problems.is_empty() {
        return Ok(());
    }
    let (completed_count, problems) = (count(MoveState::Completed), problems.join("; "));
    Err(CliError::Input(format!(
        "{completed_count} of {all} completed; {problems}"
    )))
}

/// Returns a flag that the first Ctrl-C or SIGTERM sets. The first call installs the signal handler, and all calls return the same flag.
fn interruption() -> Result<&'static AtomicBool, CliError> {
    static IS_WATCHED: AtomicBool = AtomicBool::new(false);
    static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
    if !IS_WATCHED.swap(true, Ordering::Relaxed) {
        on_first_signal(|_| IS_INTERRUPTED.store(true, Ordering::Relaxed))
            .map_err(CliError::Signals)?;
    }
    Ok(&IS_INTERRUPTED)
}
