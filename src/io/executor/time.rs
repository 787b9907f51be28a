//! `sleep` and `timeout` for tasks.

use std::future::Future;
use std::time::Duration;

use futures_lite::future;

use crate::driver::timer::Timer;
#[cfg(feature = "simulation")]
use crate::simulation;
use corelog_base::model::limits::TICK_MS;

/// How much earlier `sleep_at_most` may end. It is at most a quarter of the sleep.
const SLACK_MAX: Duration = Duration::from_millis(25);

/// The timeout expired before the future completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

pub async fn sleep(duration: Duration) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return simulation::sleep(duration).await;
    }
    if !duration.is_zero() {
        Timer::after(duration).await;
    }
}

/// The pause of periodic work. It ends up to `SLACK_MAX` early if the executor is awake anyway, so it costs a busy executor no wake-up.
pub async fn sleep_at_most(duration: Duration) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return simulation::sleep(duration).await;
    }
    Timer::with_slack(duration, SLACK_MAX.min(duration / 4)).await;
}

/// Sleeps until the next multiple of `TICK_MS`. Use it to retry something that no event signals: all such waiters share one wake-up.
#[cfg_attr(not(feature = "simulation"), allow(clippy::manual_async_fn))]
pub fn next_tick() -> impl Future<Output = ()> {
    #[cfg(feature = "simulation")]
    let simulated = simulation::tick_event().map(|ticks| ticks.wait());
    async move {
        #[cfg(feature = "simulation")]
        if let Some(tick) = simulated {
            return tick.await;
        }
        Timer::at_multiple_of(Duration::from_millis(TICK_MS)).await;
    }
}

/// Sleeps until the executor's age is a multiple of `period`, so that all tasks with that period share one wake-up.
pub async fn next_period(period: Duration) {
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        return simulation::sleep(period).await;
    }
    Timer::at_multiple_of(period).await;
}

/// Returns the result of `future`. If `limit` passes first, drops the future and returns `Elapsed`.
pub async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Result<T, Elapsed> {
    let in_time = async { Ok(future.await) };
    let too_late = async {
        sleep(limit).await;
        Err(Elapsed)
    };
    future::or(in_time, too_late).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::block_on;

    #[test]
    fn a_future_that_is_done_in_time_gives_its_result() {
        assert_eq!(
            block_on(timeout(Duration::from_secs(60), async { 3 })),
            Ok(3)
        );
    }

    #[test]
    fn a_future_that_never_completes_times_out() {
        let never = future::pending::<()>();
        assert_eq!(
            block_on(timeout(Duration::from_millis(5), never)),
            Err(Elapsed)
        );
    }
}
