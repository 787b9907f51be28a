//! Ctrl-C handling: the first signal stops the run early with a valid report, and a second signal exits the process.

use std::io;
use std::process::exit;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

/// The exit code that a shell reports for a program killed by Ctrl-C.
const EXIT_INTERRUPTED: i32 = 130;

/// Signals within this time count as one, because a signal sent to both the process and its group arrives twice.
const SAME_SIGNAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn install() -> io::Result<Self> {
        let mut signals = Signals::new([SIGINT, SIGTERM])?;
        let asked = Arc::new(AtomicBool::new(false));
        let interrupt = Self(Arc::clone(&asked));
        let watch = move || {
            let mut first = None;
            for _signal in &mut signals {
                asked.store(true, Relaxed);
                if first.get_or_insert_with(Instant::now).elapsed() > SAME_SIGNAL {
                    exit(EXIT_INTERRUPTED);
                }
            }
        };
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(watch)?;
        Ok(interrupt)
    }

    /// Returns an `Interrupt` that ignores real signals, and a flag that a test sets to simulate Ctrl-C.
    #[cfg(any(test, feature = "testing"))]
    pub fn for_tests() -> (Self, Arc<AtomicBool>) {
        let asked = Arc::new(AtomicBool::new(false));
        (Self(Arc::clone(&asked)), asked)
    }

    pub fn is_asked(&self) -> bool {
        self.0.load(Relaxed)
    }
}
