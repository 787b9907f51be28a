//! `corelog-perf capture`: reads the workload of a running cluster, for `size --load` and `run`.
//!
//! Owns: the flags, the timing of the rounds, and the files.
//! Must never: write the cluster's address or a credential to a file.

mod error;
mod flags;
mod load_file;
#[cfg(test)]
mod tests;
mod text;

use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_perf_engine::capture::{Capture, Observer};
use corelog_report::document::columns::Columns;
use corelog_report::write::{
    check_free, default_directory, make_directory, write_json, write_text,
};
use corelog_sizing::notation::{bytes, number};
use rand::seq::SliceRandom;

use self::error::CaptureError;
use crate::input::interrupt::Interrupt;
use crate::output::plural::counted;
use crate::output::progress::{Extent, Progress};
use crate::results::provenance::WithTool;

pub use self::flags::CaptureArgs;
pub use self::load_file::text as load_file_text;
pub use self::text::text;
use crate::setup::load_file::NAME_IN_CAPTURE;
use crate::setup::workload::Replay;
/// A short capture has shorter rounds, so that it has this many.
const ROUNDS_MIN: u32 = 6;
const ROUND_MAX: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(100);

/// Returns the capture, and the directory with its files.
pub fn run(
    arguments: &CaptureArgs,
    interrupt: &Interrupt,
) -> Result<(Capture, PathBuf), CaptureError> {
    let directory = arguments
        .out
        .clone()
        .unwrap_or_else(|| default_directory("capture"));
    check_free(&directory)?;
    let (filter, (bootstrap, security)) = (arguments.topic_filter()?, arguments.connection()?);
    let mut observer = Observer::start(&bootstrap, security, filter, arguments.budget)?;
    if observer.topic_count() == 0 {
        return Err(arguments
            .topics
            .clone()
            .map_or(CaptureError::NoTopics, CaptureError::NoMatch));
    }
    make_directory(&directory)?;
    let mut progress = Progress::new();
    let complete = observe(&mut observer, arguments.duration, interrupt, &mut progress);
    progress.phase("reading sizes and history", None);
    let mut capture = observer.finish(complete, &|| interrupt.is_asked());
    progress.finish();
    if arguments.anonymize {
        anonymize(&mut capture);
    }
    write(&mut capture, &directory)?;
    Ok((capture, directory))
}

/// Returns whether the rounds covered the whole duration.
fn observe(
    observer: &mut Observer,
    duration: Duration,
    interrupt: &Interrupt,
    progress: &mut Progress,
) -> bool {
    progress.phase("capturing", Some(Extent::Time(duration)));
    let round = (duration / ROUNDS_MIN).min(ROUND_MAX);
    let (mut began, mut status) = (Duration::ZERO, counted(observer.topic_count(), "topic"));
    loop {
        let due = (began + round).min(duration);
        while !interrupt.is_asked()
            && let Some(left) = due.checked_sub(observer.elapsed())
        {
            progress.at(Extent::Time(observer.elapsed()), &status);
            std::thread::sleep(left.min(TICK));
        }
        began = observer.elapsed();
        let is_last = interrupt.is_asked() || began + TICK >= duration;
        let result = observer.round(is_last);
        if let Err(error) = &result {
            progress.note(&format!("warning: {error}"));
        }
        if is_last {
            return result.is_ok() && began + TICK >= duration;
        }
        status = format!(
            "{}, {} offsets/s, {} fetched",
            counted(observer.topic_count(), "topic"),
            number(observer.offsets_per_s()),
            bytes(observer.fetched_bytes() as f64)
        );
        progress.at(Extent::Time(observer.elapsed()), &status);
    }
}

/// Numbers the topics from the busiest. Not even the order of their names remains.
fn anonymize(capture: &mut Capture) {
    let mut topics: Vec<_> = std::mem::take(&mut capture.topics).into_values().collect();
    topics.shuffle(&mut rand::rng());
    topics.sort_by_key(text::busiest_first);
    capture.topics = (1..)
        .map(|number| format!("topic-{number}"))
        .zip(topics)
        .collect();
}

fn write(capture: &mut Capture, directory: &Path) -> Result<(), CaptureError> {
    let replay = Replay::of(capture);
    capture.warnings.extend(replay.warnings);
    write_json(&WithTool::new(&*capture), &directory.join("capture.json"))?;
    write_text(&load_file::text(capture), &directory.join(NAME_IN_CAPTURE))?;
    Ok(write_text(
        &text(capture, Columns::OF_A_FILE),
        &directory.join("capture.txt"),
    )?)
}

/// The commands that use a capture.
pub fn next_steps(directory: &Path) -> String {
    let directory = directory.to_string_lossy();
    let quoted = shlex::try_quote(&directory).unwrap_or_default();
    format!(
        "Size it:   corelog-perf size --load {quoted}/{NAME_IN_CAPTURE} --disk-space SIZE\n\
         Replay it: corelog-perf run {quoted}/{NAME_IN_CAPTURE} --bootstrap TEST:PORT\n"
    )
}
