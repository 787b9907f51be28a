//! A single time limit for each client operation (a "step"), which covers all its waiting: name resolution, connections, responses and retries.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::error::ClientError;

/// How long a client with a time limit blocks on a socket before it checks its deadline and the interrupt flag again.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long an operation runs before the client first reports what it is waiting for.
const FIRST_REPORT_AFTER: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Supervises a client: sets a time limit for each step, reports what a slow step waits for, and lets another thread interrupt it.
///
/// A step is one top-level operation, such as creating a topic or joining a group, with all its requests and retries. The timer resets only when
/// a step succeeds or fails with a non-retriable error. So a command that continues after a timeout or an outage still ends within one time
/// limit.
///
/// The default value supervises nothing: only the timeouts of `ClientOptions` apply.
#[derive(Clone, Debug, Default)]
pub struct Wait(Option<Arc<Mutex<State>>>);

#[derive(Debug)]
struct State {
    limit: Duration,
    report: fn(&str),
    /// How many nested steps are running.
    depth: u32,
    clock: Option<Clock>,
    interrupted_at: Option<Instant>,
    /// How long a step may still take after an interrupt.
    grace: Duration,
}

/// The timer of the running step, and the facts for reporting a slow step. It is reset when a step succeeds or fails with a non-retriable error.
#[derive(Debug)]
struct Clock {
    since: Instant,
    report_at: Instant,
    /// What the client is waiting for, as text that follows "waiting for" in a report.
    awaited: String,
    purpose: Option<String>,
    last_error: Option<String>,
    has_given_up: bool,
}

impl Wait {
    /// `report` receives one line about a step that is slow or has run out of time.
    pub fn new(limit: Duration, report: fn(&str)) -> Self {
        Self(Some(Arc::new(Mutex::new(State {
            limit,
            report,
            depth: 0,
            clock: None,
            interrupted_at: None,
            grace: Duration::ZERO,
        }))))
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        let state = self.0.as_ref()?;
        Some(state.lock().expect("nothing panics under this lock"))
    }

    fn with_clock(&self, change: impl FnOnce(&mut Clock)) {
        if let Some(clock) = self.state().as_mut().and_then(|state| state.clock.as_mut()) {
            change(clock);
        }
    }

    pub(super) fn is_supervised(&self) -> bool {
        self.0.is_some()
    }

    /// Resets the timer, even if earlier steps have timed out. Each following step may take `limit`, or `grace` after an interrupt.
    pub fn restart(&self, limit: Duration, grace: Duration) {
        if let Some(mut state) = self.state() {
            assert_eq!(state.depth, 0, "the limit changes between steps only");
            (state.limit, state.grace, state.clock) = (limit, grace, None);
        }
    }

    /// Ends the running step and all later ones once their grace period is over. Any thread may call it.
    pub fn interrupt(&self) {
        if let Some(mut state) = self.state() {
            state.interrupted_at.get_or_insert_with(Instant::now);
        }
    }

    pub fn is_interrupted(&self) -> bool {
        self.state()
            .is_some_and(|state| state.interrupted_at.is_some())
    }

    /// Runs `work` as a step, or as part of the running step. `is_final` says whether an error is a definite answer that no retry would change.
    pub fn step<T, E>(
        &self,
        is_final: impl FnOnce(&E) -> bool,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        if let Some(mut state) = self.state() {
            state.depth += 1;
            state.clock.get_or_insert_with(Clock::start);
        }
        let result = work();
        let is_answered = result.as_ref().err().is_none_or(is_final);
        self.report(|state| state.end_step(is_answered));
        result
    }

    /// Records what the client now waits for. In the report of a slow operation, the text follows "waiting for".
    pub(super) fn awaits(&self, awaited: impl FnOnce() -> String) {
        self.with_clock(|clock| clock.awaited = awaited());
    }

    /// Records the purpose of the running operation for the report of a slow step, for example "to join group 'g'".
    pub(super) fn set_purpose(&self, purpose: String) {
        self.with_clock(|clock| clock.purpose = Some(purpose));
    }

    /// The time that is left for the running step. `None` if there is no time limit.
    pub(super) fn remaining(&self) -> Option<Duration> {
        self.state()?.remaining()
    }

    /// Whether the step is out of time. Reports a slow step when a report is due.
    pub(super) fn is_over(&self) -> bool {
        let is_over = self.remaining().is_some_and(|left| left.is_zero());
        if !is_over {
            self.report(State::due_report);
        }
        is_over
    }

    /// Sleeps for `delay` before a retry. Returns false if the running step is out of time, so that the caller must not retry.
    pub(super) fn back_off(&self, error: &ClientError, delay: Duration) -> bool {
        if self.is_over() {
            return false;
        }
        self.with_clock(|clock| {
            // Report the first error without waiting for the next interval, because it is more informative than the earlier reports.
            if clock.last_error.replace(error.to_string()).is_none() {
                clock.report_at = clock.since + FIRST_REPORT_AFTER;
            }
        });
        sleep(self.remaining().map_or(delay, |left| left.min(delay)));
        !self.is_over()
    }

    /// Reports the text that `line` returns, if any. It is written outside the lock, so that a blocked stderr cannot block `interrupt`.
    fn report(&self, line: impl FnOnce(&mut State) -> Option<String>) {
        let due = self
            .state()
            .and_then(|mut state| Some((state.report, line(&mut state)?)));
        if let Some((report, line)) = due {
            report(&line);
        }
    }
}

impl State {
    fn remaining(&self) -> Option<Duration> {
        let since = self.clock.as_ref()?.since;
        let left = self.limit.saturating_sub(since.elapsed());
        Some(self.interrupted_at.map_or(left, |at| {
            left.min(self.grace.saturating_sub(at.max(since).elapsed()))
        }))
    }

    fn due_report(&mut self) -> Option<String> {
        let now = Instant::now();
        let clock = self.clock.as_mut().filter(|clock| now >= clock.report_at)?;
        clock.report_at = now + REPORT_INTERVAL;
        let waited_s = clock.since.elapsed().as_secs();
        Some(format!("after {waited_s} s, still {}", clock.describe()))
    }

    /// Returns the line to report if the step ran out of time.
    fn end_step(&mut self, is_answered: bool) -> Option<String> {
        self.depth -= 1;
        if self.depth > 0 {
            return None;
        }
        let is_late = self.clock.as_ref()?.since.elapsed() >= self.limit;
        if is_answered {
            self.clock = None;
        }
        let clock = self.clock.as_mut().filter(|_| is_late)?;
        let is_news = !std::mem::replace(&mut clock.has_given_up, true);
        is_news.then(|| format!("timed out after {:?} {}", self.limit, clock.describe()))
    }
}

impl Clock {
    fn start() -> Self {
        let since = Instant::now();
        Self {
            since,
            report_at: since + FIRST_REPORT_AFTER,
            awaited: "the cluster".to_owned(),
            purpose: None,
            last_error: None,
            has_given_up: false,
        }
    }

    fn describe(&self) -> String {
        let mut line = format!("waiting for {}", self.awaited);
        if let Some(purpose) = &self.purpose {
            line += &format!(", {purpose}");
        }
        if let Some(error) = &self.last_error {
            line += &format!("; last error: {error}");
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A step that retries until it is out of time; returns the number of retries.
    fn retry_until_over(wait: &Wait) -> u32 {
        let error = ClientError::NoBroker { reasons: vec![] };
        let mut retries = 0;
        let retry = || {
            while wait.back_off(&error, Duration::from_millis(1)) {
                retries += 1;
                // A successful inner step does not restart the outer step's clock.
                wait.step(|_: &()| true, || Ok(()))?;
            }
            Err::<(), ()>(())
        };
        assert!(wait.step(|_| false, retry).is_err());
        retries
    }

    fn is_over_at_once(wait: &Wait) -> bool {
        wait.step(|_: &()| true, || Ok(wait.is_over())).unwrap()
    }

    #[test]
    fn steps_after_a_timeout_get_no_more_time_until_a_restart() {
        let wait = Wait::new(Duration::from_millis(20), |_| ());
        retry_until_over(&wait);
        assert_eq!(retry_until_over(&wait), 0);
        wait.restart(HOUR, Duration::ZERO);
        assert!(!is_over_at_once(&wait));
    }

    #[test]
    fn an_interrupt_ends_a_step_unless_it_has_a_grace_period() {
        let wait = Wait::new(HOUR, |_| ());
        wait.interrupt();
        assert!(is_over_at_once(&wait));
        wait.restart(HOUR, HOUR);
        assert!(!is_over_at_once(&wait));
    }

    #[test]
    fn an_unsupervised_client_has_no_limit() {
        let wait = Wait::default();
        wait.interrupt();
        assert!(!is_over_at_once(&wait));
    }
}
