//! Measures the CPU use of the whole machine, so that a report can show interference from other programs.

use procfs::{CurrentSI, KernelStats};
use serde::{Deserialize, Serialize};

/// The machine's CPU time so far, in ticks over all cores.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineCpu {
    busy: u64,
    idle: u64,
    steal: u64,
}

/// Fractions of the time of all cores during an interval.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MachineShare {
    pub busy: f64,
    /// Used by programs other than the broker and this tool.
    pub others: f64,
    /// Taken by the hypervisor for other guests.
    pub steal: f64,
}

impl MachineCpu {
    pub fn take() -> Self {
        KernelStats::current().map(Self::of).unwrap_or_default()
    }

    /// Guest time is included in user time.
    fn of(KernelStats { total, .. }: KernelStats) -> Self {
        let interrupts = total.irq.unwrap_or(0) + total.softirq.unwrap_or(0);
        Self {
            busy: total.user + total.nice + total.system + interrupts,
            idle: total.idle + total.iowait.unwrap_or(0),
            steal: total.steal.unwrap_or(0),
        }
    }

    /// Returns the machine's CPU use since `earlier`. `measured_s` is the CPU time that the broker and this tool used in that interval.
    pub fn since(&self, earlier: &Self, measured_s: f64) -> MachineShare {
        let (busy, idle, steal) = (
            // Saturate, because the kernel's counters can decrease.
            self.busy.saturating_sub(earlier.busy),
            self.idle.saturating_sub(earlier.idle),
            self.steal.saturating_sub(earlier.steal),
        );
        let all = (busy + idle + steal).max(1) as f64;
        let measured = measured_s * rustix::param::clock_ticks_per_second() as f64;
        MachineShare {
            busy: busy as f64 / all,
            others: ((busy as f64 - measured) / all).max(0.0),
            steal: steal as f64 / all,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use procfs::{FromReadSI, current_system_info};

    fn parse(ticks: &str) -> MachineCpu {
        let stat = format!("cpu  {ticks}\nctxt 1\nbtime 1\nprocesses 1\n");
        MachineCpu::of(KernelStats::from_read(stat.as_bytes(), current_system_info()).unwrap())
    }

    #[test]
    fn stolen_time_is_neither_busy_nor_idle() {
        let before = parse("0 0 0 0 0 0 0 0 0 0");
        let after = parse("30 5 10 30 10 2 3 10 30 0");
        let share = after.since(
            &before,
            10.0 / rustix::param::clock_ticks_per_second() as f64,
        );
        assert!((share.busy - 0.5).abs() < 1e-9, "{share:?}");
        assert!((share.others - 0.4).abs() < 1e-9, "{share:?}");
        assert!((share.steal - 0.1).abs() < 1e-9, "{share:?}");
    }
}
