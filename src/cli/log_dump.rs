//! `corelog log dump`: prints batches, records and index entries.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;

use corelog_base::model::limits::INDEX_FILE_BYTES_MAX;
use corelog_base::model::{FilePosition, Offset, TransactionOutcome};
use corelog_base::record::marker;
use corelog_base::record::records::{Record, RecordReader};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader, TimestampType};
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_files::PartitionFiles;
use corelog_storage::index::offset_index::{IndexDamage, OffsetIndex, SegmentEnd};
use corelog_storage::index::time_index::TimeIndex;
use corelog_storage::journal::overlay::SegmentOverlay;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_storage::segment::segment_walk::{Found, SegmentWalk};
use corelog_storage::transactions::index_file::{self, TransactionIndexDamage};

use super::escape::printable_json;
use super::log_files::{LogFiles, LogFilesError};
use super::log_journal::LogJournal;

/// How much of a key or value is shown in a line of text; JSON has all of it.
const SHOWN_BYTES_MAX: usize = 80;

#[derive(Clone, Copy, Debug)]
pub(super) struct DumpOptions {
    /// Print one JSON document per line.
    pub json: bool,
    /// Also print the records of each batch.
    pub records: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DumpError {
    #[error(transparent)]
    Files(#[from] LogFilesError),
    #[error("{}: {damage}", path.display())]
    Index { path: PathBuf, damage: IndexDamage },
    #[error("{}: {damage}", path.display())]
    TransactionIndex {
        path: PathBuf,
        damage: TransactionIndexDamage,
    },
    #[error("cannot write the output: {0}")]
    Output(#[source] io::Error),
}

impl From<FileError> for DumpError {
    fn from(error: FileError) -> Self {
        Self::Files(error.into())
    }
}

/// One batch of a segment.
#[derive(Serialize)]
struct BatchLine<'a> {
    path: &'a str,
    position: u64,
    size_bytes: usize,
    base_offset: i64,
    last_offset: i64,
    record_count: i32,
    leader_epoch: i32,
    codec: &'static str,
    timestamp_type: &'static str,
    max_timestamp: i64,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    is_transactional: bool,
    is_control: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<MarkerLine>,
    /// The time from which compaction may drop the batch's tombstones.
    #[serde(skip_serializing_if = "Option::is_none")]
    delete_horizon: Option<i64>,
    crc: u32,
    crc_fits: bool,
    /// The batch was read from the journal (the shard's write-ahead log), because the segment file lacks all or part of it.
    only_in_journal: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<Vec<RecordLine>>,
    /// The error that stopped the reading of the batch's records.
    #[serde(skip_serializing_if = "Option::is_none")]
    records_problem: Option<String>,
}

#[derive(Serialize)]
struct MarkerLine {
    outcome: &'static str,
    coordinator_epoch: i32,
}

#[derive(Serialize)]
struct AbortedLine<'a> {
    path: &'a str,
    producer_id: i64,
    first_offset: i64,
    last_offset: i64,
    last_stable_offset: i64,
}

#[derive(Serialize)]
struct RecordLine {
    offset: i64,
    timestamp: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A key or value: as text if it is text, and otherwise as hex digits.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Bytes {
    Text(String),
    Hex(String),
}

/// A position in a segment that holds no batch: either damage or preallocated space.
#[derive(Serialize)]
struct NoBatchLine<'a> {
    path: &'a str,
    position: u64,
    problem: Option<String>,
    reserved_bytes: Option<u64>,
}

#[derive(Serialize)]
struct OffsetEntryLine<'a> {
    path: &'a str,
    offset: i64,
    position: u64,
}

#[derive(Serialize)]
struct TimeEntryLine<'a> {
    path: &'a str,
    timestamp: i64,
    offset: i64,
}

/// Prints the segments at `path`, or the index file that it names. Returns false if a file has a damaged batch or bytes that are not a
/// batch, or if the journal has lost records.
pub(super) fn dump(
    path: &Path,
    options: DumpOptions,
    out: &mut impl Write,
) -> Result<bool, DumpError> {
    let mut dump = Dump {
        options,
        out,
        all_good: true,
    };
    match LogFiles::at(path)? {
        LogFiles::Segment { dir, name } => match name.kind {
            SegmentFileKind::OffsetIndex => dump.offset_index(path, name)?,
            SegmentFileKind::TimeIndex => dump.time_index(path, name)?,
            SegmentFileKind::TransactionIndex => dump.transaction_index(path)?,
            SegmentFileKind::Log | SegmentFileKind::Producers => {
                let journal = LogJournal::around(&dir)?;
                let overlay = journal.overlay(&dir)?.take(name.base_offset);
                dump.segment(&dir.join(name.to_string()), overlay)?;
                dump.losses(&journal)?;
            }
        },
        LogFiles::Partitions(dirs) => {
            let journal = LogJournal::around(path)?;
            for dir in journal.partitions(dirs)? {
                let mut overlay = journal.overlay(&dir)?;
                let files = PartitionFiles::list(&dir)?.segments.into_keys();
                for base_offset in files.chain(overlay.segments()).collect::<BTreeSet<_>>() {
                    let name = SegmentFileName::new(base_offset, SegmentFileKind::Log);
                    dump.segment(&dir.join(name.to_string()), overlay.take(base_offset))?;
                }
            }
            dump.losses(&journal)?;
        }
    }
    Ok(dump.all_good)
}

struct Dump<'a, Out> {
    options: DumpOptions,
    out: &'a mut Out,
    all_good: bool,
}

impl<Out: Write> Dump<'_, Out> {
    fn losses(&mut self, journal: &LogJournal) -> Result<(), DumpError> {
        for loss in journal.losses() {
            self.all_good = false;
            let path = &loss.path.display().to_string();
            self.title(path)?;
            let line = NoBatchLine {
                path,
                position: 0,
                problem: Some(loss.damage.to_string()),
                reserved_bytes: None,
            };
            self.line(&line, |_| format!("PROBLEM {}", loss.damage))?;
        }
        Ok(())
    }

    fn segment(&mut self, path: &Path, overlay: SegmentOverlay) -> Result<(), DumpError> {
        let shown_path = path.display().to_string();
        self.title(&shown_path)?;
        let mut walk = SegmentWalk::open(path, overlay)?;
        while let Some((position, found)) = walk.read_next()? {
            match found {
                Found::Batch { header, crc } => {
                    let batch = self.options.records.then(|| walk.batch());
                    let line = BatchLine {
                        only_in_journal: walk.is_in_journal(),
                        marker: MarkerLine::of(walk.batch()),
                        ..BatchLine::of(&shown_path, position, &header, crc.is_none(), batch)
                    };
                    self.all_good &= line.crc_fits && line.records_problem.is_none();
                    self.line(&line, BatchLine::text)?;
                }
                Found::ReservedSpace => {
                    let reserved_bytes = Some(walk.size_bytes() - position.0);
                    let path = &shown_path;
                    let line = NoBatchLine {
                        path,
                        position: position.0,
                        problem: None,
                        reserved_bytes,
                    };
                    self.line(&line, NoBatchLine::text)?;
                }
                Found::NoBatch(bad_batch) => {
                    self.all_good = false;
                    let problem = Some(bad_batch.to_string());
                    let path = &shown_path;
                    let line = NoBatchLine {
                        path,
                        position: position.0,
                        problem,
                        reserved_bytes: None,
                    };
                    self.line(&line, NoBatchLine::text)?;
                }
            }
        }
        Ok(())
    }

    fn offset_index(&mut self, path: &Path, name: SegmentFileName) -> Result<(), DumpError> {
        let shown_path = path.display().to_string();
        self.title(&shown_path)?;
        let index = OffsetIndex::decode(name.base_offset, &read_index(path)?, ANY_END);
        for entry in index
            .map_err(|damage| DumpError::Index {
                path: path.to_owned(),
                damage,
            })?
            .iter()
        {
            let line = OffsetEntryLine {
                path: &shown_path,
                offset: entry.offset.0,
                position: entry.position.0,
            };
            self.line(&line, |line| {
                format!("offset {} position {}", line.offset, line.position)
            })?;
        }
        Ok(())
    }

    fn time_index(&mut self, path: &Path, name: SegmentFileName) -> Result<(), DumpError> {
        let shown_path = path.display().to_string();
        self.title(&shown_path)?;
        let index = TimeIndex::decode(name.base_offset, &read_index(path)?, ANY_END);
        for entry in index
            .map_err(|damage| DumpError::Index {
                path: path.to_owned(),
                damage,
            })?
            .iter()
        {
            let line = TimeEntryLine {
                path: &shown_path,
                timestamp: entry.timestamp.0,
                offset: entry.offset.0,
            };
            self.line(&line, |line| {
                format!("timestamp {} offset {}", line.timestamp, line.offset)
            })?;
        }
        Ok(())
    }

    fn transaction_index(&mut self, path: &Path) -> Result<(), DumpError> {
        let shown_path = path.display().to_string();
        self.title(&shown_path)?;
        let entries = index_file::read(path)?.map_err(|damage| DumpError::TransactionIndex {
            path: path.to_owned(),
            damage,
        })?;
        for entry in entries {
            let line = AbortedLine {
                path: &shown_path,
                producer_id: entry.producer_id.0,
                first_offset: entry.first_offset.0,
                last_offset: entry.marker_offset.0,
                last_stable_offset: entry.stable_offset.0,
            };
            self.line(&line, |line| {
                format!(
                    "aborted offsets {}..{} producer {} last-stable-offset {}",
                    line.first_offset, line.last_offset, line.producer_id, line.last_stable_offset
                )
            })?;
        }
        Ok(())
    }

    /// Prints a file's name as a heading. JSON output needs no heading, because each line has the path.
    fn title(&mut self, path: &str) -> Result<(), DumpError> {
        if self.options.json {
            Ok(())
        } else {
            writeln!(self.out, "{path}").map_err(DumpError::Output)
        }
    }

    fn line<Line: Serialize>(
        &mut self,
        line: &Line,
        text: impl Fn(&Line) -> String,
    ) -> Result<(), DumpError> {
        let written = if self.options.json {
            serde_json::to_string(line)
                .map_err(io::Error::from)
                .and_then(|json| writeln!(self.out, "{}", printable_json(&json)))
        } else {
            writeln!(self.out, "{}", text(line))
        };
        written.map_err(DumpError::Output)
    }
}

/// The largest possible segment end, so that the index is not checked against the size of its segment.
const ANY_END: SegmentEnd = SegmentEnd {
    position: FilePosition(u64::MAX),
    offset: Offset(i64::MAX),
};

fn read_index(path: &Path) -> Result<Vec<u8>, DumpError> {
    let damage = IndexDamage::Missing;
    bad_sectors::read(path, INDEX_FILE_BYTES_MAX)?.ok_or(DumpError::Index {
        path: path.to_owned(),
        damage,
    })
}

impl<'a> BatchLine<'a> {
    fn of(
        path: &'a str,
        position: FilePosition,
        header: &RecordBatchHeader,
        crc_fits: bool,
        batch: Option<&[u8]>,
    ) -> Self {
        let (records, records_problem) = batch.map_or((None, None), |batch| {
            let mut records = Vec::new();
            let problem = read_records(batch, &mut records);
            (Some(records), problem)
        });
        Self {
            path,
            position: position.0,
            size_bytes: header.size_bytes(),
            base_offset: header.base_offset.0,
            last_offset: header.last_offset().0,
            record_count: header.record_count,
            leader_epoch: header.leader_epoch.0,
            codec: header
                .attributes
                .codec()
                .map_or("unknown", |codec| codec.name()),
            timestamp_type: match header.attributes.timestamp_type() {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            },
            max_timestamp: header.max_timestamp.0,
            producer_id: header.producer_id.0,
            producer_epoch: header.producer_epoch.0,
            base_sequence: header.base_sequence.0,
            is_transactional: header.attributes.is_transactional(),
            is_control: header.attributes.is_control(),
            delete_horizon: header.delete_horizon().map(|horizon| horizon.0),
            crc: header.crc,
            crc_fits,
            marker: None,
            only_in_journal: false,
            records,
            records_problem,
        }
    }

    fn text(&self) -> String {
        let Self {
            position,
            size_bytes,
            base_offset,
            last_offset,
            record_count,
            leader_epoch,
            codec,
            ..
        } = self;
        let mut text = format!(
            "offsets {base_offset}..{last_offset} position {position} bytes {size_bytes} records {record_count} \
             leader-epoch {leader_epoch} codec {codec} {} {}",
            self.timestamp_type, self.max_timestamp
        );
        if self.producer_id >= 0 {
            text += &format!(
                " producer {} producer-epoch {} sequence {}",
                self.producer_id, self.producer_epoch, self.base_sequence
            );
        }
        if let Some(horizon) = self.delete_horizon {
            text += &format!(" delete horizon {horizon}");
        }
        for (is_set, flag) in [
            (self.is_transactional, " transactional"),
            (self.is_control, " control"),
        ] {
            text += if is_set { flag } else { "" };
        }
        if let Some(MarkerLine {
            outcome,
            coordinator_epoch,
        }) = &self.marker
        {
            text += &format!(" marker {outcome} coordinator-epoch {coordinator_epoch}");
        }
        text += &format!(
            " crc {:08x} {}",
            self.crc,
            if self.crc_fits { "valid" } else { "MISMATCH" }
        );
        if self.only_in_journal {
            text += " (only in the journal)";
        }
        for record in self.records.iter().flatten() {
            text += &record.text();
        }
        if let Some(problem) = &self.records_problem {
            text += &format!("\n  PROBLEM {problem}");
        }
        text
    }
}

/// Reads records until the end of the batch or the first error, and returns that error.
fn read_records(batch: &[u8], records: &mut Vec<RecordLine>) -> Option<String> {
    let mut reader = match RecordReader::new(batch, DecompressionLimits::WIDEST) {
        Ok(reader) => reader,
        Err(error) => return Some(error.to_string()),
    };
    loop {
        match reader.next_record() {
            Ok(Some(record)) => records.push(RecordLine::of(&record)),
            Ok(None) => return None,
            Err(error) => return Some(error.to_string()),
        }
    }
}

impl MarkerLine {
    fn of(batch: &[u8]) -> Option<Self> {
        marker::decode(batch).map(|marker| Self {
            outcome: match marker.outcome {
                TransactionOutcome::Abort => "ABORT",
                TransactionOutcome::Commit => "COMMIT",
            },
            coordinator_epoch: marker.coordinator_epoch.0,
        })
    }
}

impl RecordLine {
    fn of(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key.map(Bytes::of),
            value: record.value.map(Bytes::of),
            headers: record
                .headers
                .iter()
                .map(|(name, value)| (Bytes::of(name), value.map(Bytes::of)))
                .collect(),
        }
    }

    fn text(&self) -> String {
        let shown = |bytes: &Option<Bytes>| bytes.as_ref().map_or("null".into(), Bytes::text);
        let mut text = format!(
            "\n  offset {} timestamp {} key {} value {}",
            self.offset,
            self.timestamp,
            shown(&self.key),
            shown(&self.value)
        );
        for (name, value) in &self.headers {
            text += &format!(" header {}={}", name.text(), shown(value));
        }
        text
    }
}

impl Bytes {
    fn of(bytes: &[u8]) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Hex(bytes.iter().map(|byte| format!("{byte:02x}")).collect()),
        }
    }

    /// Formats the bytes on one line, truncated to `SHOWN_BYTES_MAX`.
    fn text(&self) -> String {
        let (open, content, close) = match self {
            Self::Text(text) => ("\"", text.escape_debug().to_string(), "\""),
            Self::Hex(digits) => ("x'", digits.clone(), "'"),
        };
        match content.char_indices().nth(SHOWN_BYTES_MAX) {
            None => format!("{open}{content}{close}"),
            Some((cut, _)) => format!("{open}{}{close}...", &content[..cut]),
        }
    }
}

impl NoBatchLine<'_> {
    fn text(&self) -> String {
        let Self {
            position,
            problem,
            reserved_bytes,
            ..
        } = self;
        match (problem, reserved_bytes) {
            (Some(problem), _) => format!("position {position} PROBLEM invalid batch: {problem}"),
            (None, reserved) => format!(
                "position {position} preallocated bytes {}",
                reserved.unwrap_or(0)
            ),
        }
    }
}
