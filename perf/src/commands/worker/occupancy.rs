//! Reserves a worker for one run at a time, or for several runs that pass the same `group` number (which is not a consumer group).

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a new run waits for the previous run to release the worker.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Tracks which run has reserved the worker.
#[derive(Clone, Default)]
pub struct Occupancy(Arc<Mutex<Option<Holder>>>);

#[derive(Debug)]
struct Holder {
    name: String,
    group: Option<u64>,
    run_count: usize,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker is busy with a run from {by}")]
pub struct Occupied {
    by: String,
}

/// A reservation of the worker. Dropping it releases the worker.
#[derive(Debug)]
pub struct Place<'a>(&'a Mutex<Option<Holder>>);

impl Occupancy {
    /// Reserves the worker. Waits up to `WAIT_MAX`, because the previous run may be about to end.
    pub fn take(&self, name: &str, group: Option<u64>) -> Result<Place<'_>, Occupied> {
        let until = Instant::now() + WAIT_MAX;
        loop {
            match self.try_take(name, group) {
                Err(_) if Instant::now() < until => thread::sleep(POLL_INTERVAL),
                place => return place,
            }
        }
    }

    fn try_take(&self, name: &str, group: Option<u64>) -> Result<Place<'_>, Occupied> {
        // Poisoning is harmless: a session that panicked has released its reservation.
        let mut holder = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *holder {
            Some(holder) if group.is_some() && holder.group == group => holder.run_count += 1,
            Some(holder) => {
                return Err(Occupied {
                    by: holder.name.clone(),
                });
            }
            None => {
                *holder = Some(Holder {
                    name: name.to_owned(),
                    group,
                    run_count: 1,
                })
            }
        }
        Ok(Place(&self.0))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut holder = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        holder.take_if(|holder| {
            holder.run_count -= 1;
            holder.run_count == 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_is_refused_until_the_first_is_over() {
        let occupancy = Occupancy::default();
        let first = occupancy.take("a", None).expect("it is free");
        assert_eq!(
            occupancy
                .take("b", None)
                .expect_err("it is not free")
                .to_string(),
            "the worker is busy with a run from a"
        );
        drop(first);
        assert!(occupancy.take("b", None).is_ok());
    }

    #[test]
    fn the_runs_of_a_group_share_the_worker_until_the_last_is_over() {
        let occupancy = Occupancy::default();
        let [first, second] = ["a", "b"].map(|name| occupancy.try_take(name, Some(7)).unwrap());
        drop(first);
        assert!(occupancy.try_take("c", Some(8)).is_err());
        assert!(occupancy.try_take("c", None).is_err());
        drop(second);
        assert!(occupancy.try_take("c", None).is_ok());
    }
}
