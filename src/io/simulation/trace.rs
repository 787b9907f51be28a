//! Records simulation events, for debugging and for checking that two runs are identical.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

/// The most trace lines that are kept for debugging.
const LINES_KEPT_MAX: usize = 1_000_000;

/// A digest of all events, and the most recent lines of text.
pub(super) struct Trace {
    digest: SipHasher13,
    lines: VecDeque<String>,
    keeps_lines: bool,
    event_count: u64,
}

impl Trace {
    pub fn new(keeps_lines: bool) -> Self {
        Self {
            digest: SipHasher13::new(),
            lines: VecDeque::new(),
            keeps_lines,
            event_count: 0,
        }
    }

    /// Adds an event to the digest without a line of text. Two runs with the same seed must produce the same events.
    pub fn note(&mut self, what: impl Hash) {
        self.event_count += 1;
        what.hash(&mut self.digest);
    }

    pub fn trace_line(&mut self, now_ns: u64, line: fmt::Arguments<'_>) {
        self.event_count += 1;
        now_ns.hash(&mut self.digest);
        if !self.keeps_lines {
            // Hash the text even if lines are not kept, so that two runs with different lines get different digests.
            HashText(&mut self.digest).write(line);
            return;
        }
        let text = format!("{:>12.6} {line}", now_ns as f64 / 1e9);
        HashText(&mut self.digest).write(line);
        if self.lines.len() == LINES_KEPT_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(text);
    }

    pub fn digest(&self) -> u64 {
        self.digest.finish()
    }

    pub fn event_count(&self) -> u64 {
        self.event_count
    }

    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}

struct HashText<'a>(&'a mut SipHasher13);

impl HashText<'_> {
    fn write(&mut self, line: fmt::Arguments<'_>) {
        fmt::write(self, line).expect("a digest takes everything");
    }
}

impl fmt::Write for HashText<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}
