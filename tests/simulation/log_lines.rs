//! Copies the broker's log lines into the simulation's trace.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write};

use corelog_io::simulation::{are_disks_untouched, trace_line};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// A warning or an error with one of these phrases reports damage on the broker's own disks.
const DAMAGE_PHRASES: [&str; 8] = [
    "is damaged",
    "damaged data",
    "damaged batch",
    "lost to damage",
    "records were lost",
    "the journal has lost records",
    "marker may be lost",
    "recovery truncated the log",
];

/// These lines are about the remote store, or about bytes that are set aside although a crash explains them.
const OTHER_PHRASES: [&str; 3] = [
    "remote store",
    "the object is damaged",
    "the crash may have interrupted a write",
];

/// A replica reports a segment that it cannot read with this phrase too.
const UNREADABLE_PHRASE: &str = "replica is damaged";

thread_local! {
    static MAY_READS_FAIL: Cell<bool> = const { Cell::new(false) };
    static FALSE_ALARM: RefCell<Option<String>> = const { RefCell::new(None) };
    static DAMAGED_READ: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The first line since the last call in which a broker of this thread reports a damaged batch. Clients see only a retriable error.
pub fn take_damaged_read() -> Option<String> {
    DAMAGED_READ.take()
}

/// The first line since the last call in which a broker of this thread reports damage, although none was injected into its disks.
pub fn take_false_alarm() -> Option<String> {
    MAY_READS_FAIL.set(false);
    FALSE_ALARM.take()
}

/// Notes that the seed injects I/O errors into reads. An unreadable segment is damage, until the next call of `take_false_alarm`.
pub fn note_failing_reads() {
    MAY_READS_FAIL.set(true);
}

/// Captures all levels down to debug.
pub struct LogLines;

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let written = match field.name() {
            "message" => write!(self.0, "{value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
        written.expect("a string takes everything");
    }
}

impl Subscriber for LogLines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("corelog") && *metadata.level() <= Level::DEBUG
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        trace_line(format_args!("{} {}", event.metadata().level(), line.0));
        let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| line.0.contains(phrase));
        if *event.metadata().level() <= Level::WARN
            && has_any(&DAMAGE_PHRASES)
            && !has_any(&OTHER_PHRASES)
            && !(MAY_READS_FAIL.get() && line.0.contains(UNREADABLE_PHRASE))
            && are_disks_untouched()
        {
            FALSE_ALARM.with_borrow_mut(|first| _ = first.get_or_insert_with(|| line.0.clone()));
        }
        if line.0.starts_with("read failed") && line.0.ends_with("is damaged") {
            DAMAGED_READ.with_borrow_mut(|first| _ = first.get_or_insert(line.0));
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
