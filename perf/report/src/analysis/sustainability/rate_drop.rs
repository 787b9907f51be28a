//! Finds the moment at which a rate dropped for the rest of a step, as when burst credits end.

use corelog_perf_engine::load::timeline::Second;

use crate::model::run::RateDrop;

/// The later rate must be below this share of the earlier rate.
const DROPPED_SHARE: f64 = 0.8;

/// A shorter slow phase at the end can be a pause.
const LATER_SECONDS_MIN: usize = 3;

/// The shortest window in which a drop can be seen.
pub const SECONDS_MIN: usize = LATER_SECONDS_MIN + 1;

/// At most this share of either phase may be nearer to the other phase's rate. With more, the
/// rate is only noisy.
const STRAY_SHARE_MAX: f64 = 0.15;

/// Finds the last drop among these whole seconds. A second drop may follow the largest one.
pub fn rate_drop(seconds: &[&Second]) -> Option<RateDrop> {
    let rates: Vec<f64> = seconds.iter().map(|second| second.acked_mb_per_s).collect();
    let first = split(&rates)?;
    let mut last = first;
    while let Some(more) = split(&rates[last..]) {
        last += more;
    }
    Some(RateDrop {
        at_s: seconds[first].at_s,
        earlier_mb_per_s: mean(&rates[..first]),
        later_mb_per_s: mean(&rates[last..]),
    })
}

/// The index at which a step down fits the rates best, if that step is a drop.
fn split(rates: &[f64]) -> Option<usize> {
    let (count, total) = (rates.len() as f64, rates.iter().sum::<f64>());
    let mut earlier_sum = 0.0;
    let fits = (1..=rates.len().checked_sub(LATER_SECONDS_MIN)?).map(|index| {
        earlier_sum += rates[index - 1];
        let (earlier, later) = (index as f64, count - index as f64);
        let height = earlier_sum / earlier - (total - earlier_sum) / later;
        (index, height * (earlier * later).sqrt())
    });
    let (index, _) = fits.max_by(|one, other| one.1.total_cmp(&other.1))?;
    let (earlier, later) = rates.split_at(index);
    let middle = f64::midpoint(mean(earlier), mean(later));
    let is_steady = |phase: &[f64], is_stray: &dyn Fn(f64) -> bool| {
        let strays = phase.iter().filter(|rate| is_stray(**rate));
        strays.count() as f64 <= STRAY_SHARE_MAX * phase.len() as f64
    };
    let is_drop = mean(later) < DROPPED_SHARE * mean(earlier)
        && is_steady(earlier, &|rate| rate < middle)
        && is_steady(later, &|rate| rate > middle);
    is_drop.then_some(index)
}

fn mean(rates: &[f64]) -> f64 {
    rates.iter().sum::<f64>() / rates.len() as f64
}
