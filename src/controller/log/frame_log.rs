//! The files of the metadata log: atomic appends, snapshots and recovery.

use std::io;
use std::path::{Path, PathBuf};

use super::end_checkpoint::EndCheckpoint;
use super::frame::{self, FrameDefect};
use corelog_io::checksum_frame::{BrokenFrame, NumberedFrame};
use corelog_io::fs::File;
use corelog_io::os_error::Shortage;
use corelog_io::planted::Planted;
use corelog_io::{atomic_file, dir, fs};

/// Why the caller cannot use the contents of a valid frame.
pub type Unusable = Box<dyn std::error::Error + Send + Sync>;

/// The metadata log preallocates this many zero bytes after its end, so that a topic deletion can still be recorded on a full disk.
const METADATA_RESERVE_BYTES: u64 = 256 * 1024;

/// The files of the metadata log. They store an ordered sequence of batches, and each batch is written atomically.
///
/// ```text
///   metadata.snapshot   one frame that covers all batches up to S (initially absent: S = 0)
///   metadata.log        possibly frames that the snapshot already covers, then the frames after batch S, then zeros
///   metadata.end        the sequence number of the last promised batch
/// ```
///
/// A batch is "promised" (it may be acknowledged) once its frame is synced and its sequence number is then written to `metadata.end`.
/// Recovery follows these rules:
/// - An invalid frame that was promised is corruption, and an error.
/// - An invalid frame after the last promised batch is a torn write and is truncated. If a valid frame follows it, recovery fails instead,
///   because a crash cannot cause that.
/// - A log that ends before the last promised batch has lost data, which is an error.
/// - Valid frames after the last promised batch are kept. Their changes may have been applied, and no client was told that they failed.
///
/// The log writes zeros ahead of its end, so that an append overwrites allocated blocks. The append's sync then does not wait for the file
/// system journal. Small changes also still succeed on a full disk, even after a large change has failed.
///
/// A failed sync is never retried, because a second sync can report success for data that was lost. The log goes offline instead.
pub(super) struct FrameLog {
    directory: PathBuf,
    file: File,
    end: EndCheckpoint,
    /// The byte position in `metadata.log` at which the next frame is written.
    length_bytes: u64,
    /// The end of the preallocated zeros.
    reserved_bytes: u64,
    sequence: u64,
    /// The format version of new frames.
    version: u8,
    snapshot_interval_bytes: u64,
    snapshot_at_bytes: u64,
    offline: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    #[error("{path}: cannot {operation}: {source}", path = .path.display())]
    Io {
        path: PathBuf,
        operation: &'static str,
        source: io::Error,
    },
    #[error("{path} is missing: {reason}", path = .path.display())]
    Missing { path: PathBuf, reason: &'static str },
    #[error("{path}: the batch at position {position} is damaged: {defect}", path = .path.display())]
    Damaged {
        path: PathBuf,
        position: u64,
        defect: FrameDefect,
    },
    #[error(
        "{path}: the batch at position {position} is damaged, but an intact batch follows at \
         position {behind}: {defect}",
        path = .path.display()
    )]
    DamagedInside {
        path: PathBuf,
        position: u64,
        behind: u64,
        defect: FrameDefect,
    },
    #[error(
        "{path}: the file was truncated: it ends at position {position} with batch {found}, but \
         batch {promised} was acknowledged",
        path = .path.display()
    )]
    Shortened {
        path: PathBuf,
        position: u64,
        found: u64,
        promised: u64,
    },
    #[error("{path}: both copies of the last batch's sequence number are damaged", path = .path.display())]
    EndUnreadable { path: PathBuf },
    #[error("{path}: the batch at position {position} cannot be used: {reason}", path = .path.display())]
    Unfitting {
        path: PathBuf,
        position: u64,
        reason: Unusable,
    },
    #[error("{path}: its entries do not form a valid metadata image: {reason}", path = .path.display())]
    NoImage { path: PathBuf, reason: Unusable },
    #[error("{path}: an earlier write failed; no more writes are possible until a restart", path = .path.display())]
    Offline { path: PathBuf },
}

/// The suffix of metadata files while they are being written, before the rename. All Corelog versions use this suffix.
pub(super) const UNFINISHED_SUFFIX: &str = ".new";

/// The maximum size of a snapshot file, because a frame's length field has 32 bits.
const SNAPSHOT_BYTES_MAX: u64 = NumberedFrame::HEAD_BYTES as u64 + u32::MAX as u64;

const LOG: &str = "metadata.log";
const SNAPSHOT: &str = "metadata.snapshot";
const END: &str = "metadata.end";

impl FrameLog {
    /// Creates a log with one batch. `directory` must exist and be empty.
    pub(super) fn create(directory: &Path, body: &[u8]) -> Result<(), MetadataLogError> {
        let path = directory.join(LOG);
        let first = frame::encode(frame::FRAME_VERSION, 1, body);
        atomic_file::replace_through(&path, UNFINISHED_SUFFIX, &first)
            .map_err(io_error(&path, "create it"))?;
        let end_path = directory.join(END);
        EndCheckpoint::create(&end_path, 1).map_err(io_error(&end_path, "create it"))?;
        dir::sync_dir(directory).map_err(io_error(directory, "sync it"))
    }

    /// Opens the log and passes the snapshot and every later frame to `take`. Truncates a torn write at the end. Fails on any damage that a
    /// crash cannot explain.
    pub(super) fn open(
        directory: &Path,
        snapshot_interval_bytes: u64,
        mut take: impl FnMut(NumberedFrame<'_>) -> Result<(), Unusable>,
    ) -> Result<Self, MetadataLogError> {
        let path = directory.join(LOG);
        let (end, promised) = open_end(directory)?;
        let snapshot = load_snapshot(directory, &mut take)?;
        let file =
            File::options()
                .read(true)
                .write(true)
                .open(&path)
                .map_err(|source| match source.kind() {
                    io::ErrorKind::NotFound => MetadataLogError::Missing {
                        path: path.clone(),
                        reason: "this file holds the metadata log",
                    },
                    _ => io_error(&path, "open it")(source),
                })?;
        let bytes = fs::read(&path).map_err(io_error(&path, "read it"))?;
        let replayed = replay(&path, &bytes, snapshot, promised, take)?;
        let mut log = Self {
            directory: directory.into(),
            file,
            end,
            length_bytes: replayed.length_bytes,
            reserved_bytes: bytes.len() as u64,
            sequence: replayed.sequence,
            version: frame::FRAME_VERSION,
            snapshot_interval_bytes,
            snapshot_at_bytes: snapshot_interval_bytes,
            offline: false,
        };
        let (whole, tail) = bytes.split_at(replayed.length_bytes as usize);
        log.settle(!is_zero(tail), promised, &whole[replayed.unpromised_from..])?;
        Ok(log)
    }

    /// Appends a batch, and returns once it is synced and its sequence number is in `metadata.end`. After an error the batch counts as not
    /// written. It can reappear after a restart only if a sync or the write of `metadata.end` failed.
    pub fn append(&mut self, body: &[u8]) -> Result<(), MetadataLogError> {
        let path = self.path();
        if self.offline {
            return Err(MetadataLogError::Offline { path });
        }
        let bytes = frame::encode(self.version, self.sequence + 1, body);
        self.reserve(bytes.len() as u64);
        if let Err(source) = self.file.write_all_at(&bytes, self.length_bytes) {
            // A full disk is not a permanent failure. Erase the partial frame, and a smaller change may still succeed.
            self.offline = self.erase_partial_frame().is_err();
            return Err(io_error(&path, "append to it")(source));
        }
        let synced = self.file.sync_data().map_err(io_error(&path, "sync it"));
        let promised = synced.and_then(|()| {
            let end_path = self.directory.join(END);
            self.end
                .write(self.sequence + 1)
                .map_err(io_error(&end_path, "write it"))
        });
        self.offline = promised.is_err();
        promised?;
        self.sequence += 1;
        self.length_bytes += bytes.len() as u64;
        self.reserved_bytes = self.reserved_bytes.max(self.length_bytes);
        Ok(())
    }

    /// Overwrites everything after the last complete frame with zeros. The preallocated blocks are kept, because on a full disk they are the
    /// only space for a small change, such as a topic deletion that frees space. If the overwrite itself needs space, as on a copy-on-write file
    /// system, the file is truncated instead. A crash during this function leaves a torn write, which recovery erases.
    fn erase_partial_frame(&mut self) -> io::Result<()> {
        let zeros = vec![0; (self.reserved_bytes - self.length_bytes) as usize];
        match self.file.write_all_at(&zeros, self.length_bytes) {
            Err(error) if Shortage::of(&error) == Some(Shortage::Space) => {
                self.reserved_bytes = self.length_bytes;
            }
            written => written?,
        }
        self.file.set_len(self.reserved_bytes)
    }

    /// Replaces the log with a snapshot if the log has grown too long. A failure loses nothing: the log keeps growing, and the next attempt
    /// follows after another `snapshot_interval_bytes`.
    pub fn compact_if_long(&mut self, snapshot: impl FnOnce() -> Vec<u8>) {
        if self.offline || self.length_bytes < self.snapshot_at_bytes {
            return;
        }
        match self.compact(&snapshot()) {
            Ok(()) => self.snapshot_at_bytes = self.snapshot_interval_bytes,
            Err(error) => {
                tracing::warn!(%error, "cannot create a metadata snapshot");
                self.snapshot_at_bytes = self.length_bytes + self.snapshot_interval_bytes;
            }
        }
    }

    /// Writes the snapshot and empties the log. The order matters: the snapshot must be durable under its final name before the log is
    /// emptied.
    fn compact(&mut self, body: &[u8]) -> Result<(), MetadataLogError> {
        let snapshot_path = self.directory.join(SNAPSHOT);
        let bytes = frame::encode(self.version, self.sequence, body);
        atomic_file::replace_through(&snapshot_path, UNFINISHED_SUFFIX, &bytes)
            .map_err(io_error(&snapshot_path, "replace it"))?;
        let path = self.path();
        // Empty the log by zeroing it, not by truncating it to 0, so that no crash or I/O error leaves it without its preallocated blocks.
        let before = (self.length_bytes, self.reserved_bytes);
        (self.length_bytes, self.reserved_bytes) = (0, before.1.min(METADATA_RESERVE_BYTES));
        if let Err(source) = self.erase_partial_frame() {
            // Take the log offline. It may have been emptied despite the error, and an append at the old end would then leave a hole.
            (self.length_bytes, self.reserved_bytes) = before;
            self.offline = !Planted::MetadataBehindHole.is_here();
            return Err(io_error(&path, "empty it")(source));
        }
        self.reserve(0);
        if let Err(source) = self.file.sync_data() {
            self.offline = true;
            return Err(io_error(&path, "sync it")(source));
        }
        Ok(())
    }

    /// Finishes recovery: erases a torn write, and records the last replayed frame in `metadata.end`. `unpromised` holds the valid frames after
    /// number `promised`, the old value of `metadata.end`. They are rewritten before the sync: if an earlier sync failed, the kernel has marked
    /// their pages clean, and this sync would report success for bytes that are only in the page cache.
    fn settle(
        &mut self,
        is_unfinished: bool,
        promised: u64,
        unpromised: &[u8],
    ) -> Result<(), MetadataLogError> {
        let path = self.path();
        if is_unfinished {
            tracing::warn!(
                file = %path.display(),
                position = self.length_bytes,
                cut_bytes = self.reserved_bytes - self.length_bytes,
                "truncating an incomplete write at the end of the metadata log"
            );
            self.erase_partial_frame()
                .map_err(io_error(&path, "truncate it"))?;
        }
        if is_unfinished || self.sequence > promised {
            let position = self.length_bytes - unpromised.len() as u64;
            self.file
                .write_all_at(unpromised, position)
                .map_err(io_error(&path, "rewrite its end"))?;
            self.file.sync_data().map_err(io_error(&path, "sync it"))?;
            let end_path = self.directory.join(END);
            self.end
                .write(self.sequence)
                .map_err(io_error(&end_path, "write it"))?;
        }
        Ok(())
    }

    /// Preallocates more zeros if a frame of `frame_bytes` would leave too few. On a full disk the log gets fewer zeros or none, which is
    /// not an error.
    fn reserve(&mut self, frame_bytes: u64) {
        if self.length_bytes + frame_bytes + METADATA_RESERVE_BYTES / 2 <= self.reserved_bytes {
            return;
        }
        let wanted_bytes = self.length_bytes + frame_bytes + METADATA_RESERVE_BYTES;
        let zeros = vec![0; (wanted_bytes - self.reserved_bytes) as usize];
        if self.file.write_all_at(&zeros, self.reserved_bytes).is_ok() {
            self.reserved_bytes = wanted_bytes;
        }
    }

    pub fn set_version(&mut self, version: u8) {
        self.version = version;
    }

    pub fn path(&self) -> PathBuf {
        self.directory.join(LOG)
    }

    pub fn is_offline(&self) -> bool {
        self.offline
    }
}

struct Replayed {
    sequence: u64,
    length_bytes: u64,
    /// The byte position just after the last acknowledged frame, whose sequence number is stored in `metadata.end`.
    unpromised_from: usize,
}

fn replay(
    path: &Path,
    bytes: &[u8],
    snapshot_sequence: u64,
    promised: u64,
    mut take: impl FnMut(NumberedFrame<'_>) -> Result<(), Unusable>,
) -> Result<Replayed, MetadataLogError> {
    let mut sequence = snapshot_sequence;
    let mut position = 0;
    let mut previous = None;
    let mut unpromised_from = 0;
    while position < bytes.len() {
        let rest = &bytes[position..];
        let next = match decode_in_order(rest, previous, snapshot_sequence) {
            Ok(next) => next,
            // Not corruption: power was lost while the log was being emptied after a snapshot. The snapshot covers every acknowledged batch, and
            // these bytes are left over from the old log.
            Err(_)
                if promised <= snapshot_sequence
                    && previous.is_some_and(|it| it < snapshot_sequence) =>
            {
                break;
            }
            Err(defect) => {
                let number = previous.unwrap_or(sequence) + 1;
                check_unfinished(path, rest, position as u64, number, promised, defect)?;
                break;
            }
        };
        if next.sequence > snapshot_sequence {
            let unfitting = |reason| MetadataLogError::Unfitting {
                path: path.into(),
                position: position as u64,
                reason,
            };
            take(next).map_err(unfitting)?;
            sequence = next.sequence;
        }
        previous = Some(next.sequence);
        position += next.size_bytes();
        if next.sequence <= promised {
            unpromised_from = position;
        }
    }
    // If the last valid frame is older than the snapshot, all frames are left over from an interrupted emptying of the log. Treat the log as
    // empty, even if the file ends with a complete frame.
    if promised <= snapshot_sequence && previous.is_some_and(|last| last < snapshot_sequence) {
        (position, unpromised_from) = (0, 0);
    }
    let shortened = || MetadataLogError::Shortened {
        path: path.into(),
        position: position as u64,
        found: sequence,
        promised,
    };
    if sequence < promised.max(1) {
        return Err(shortened());
    }
    Ok(Replayed {
        sequence,
        length_bytes: position as u64,
        unpromised_from,
    })
}

/// Decodes the next frame, whose sequence number must follow `previous`. The first frame may have any number up to `snapshot_sequence + 1`.
fn decode_in_order(
    bytes: &[u8],
    previous: Option<u64>,
    snapshot_sequence: u64,
) -> Result<NumberedFrame<'_>, FrameDefect> {
    let next = NumberedFrame::decode(bytes)?;
    let expected = previous.map_or(snapshot_sequence + 1, |previous| previous + 1);
    let fits = match previous {
        Some(_) => next.sequence == expected,
        None => (1..=expected).contains(&next.sequence),
    };
    if fits {
        Ok(next)
    } else {
        Err(FrameDefect::Sequence {
            expected,
            found: next.sequence,
        })
    }
}

/// Checks that an invalid frame is either preallocated zeros or a torn last write. `number` is the sequence number expected at this
/// position.
fn check_unfinished(
    path: &Path,
    bytes: &[u8],
    position: u64,
    number: u64,
    promised: u64,
    defect: FrameDefect,
) -> Result<(), MetadataLogError> {
    // Zeros are a valid end after the last acknowledged frame, number `promised`. An all-zero log is valid too: it was emptied after a snapshot,
    // and the caller checks that the snapshot covers that frame.
    if is_zero(bytes) && (number > promised || position == 0) {
        return Ok(());
    }
    let whole = matches!(defect, FrameDefect::Sequence { .. });
    if number <= promised || whole {
        return Err(MetadataLogError::Damaged {
            path: path.into(),
            position,
            defect,
        });
    }
    match frame::find_later_frame(bytes, number) {
        Some(distance) => {
            let behind = position + distance as u64;
            Err(MetadataLogError::DamagedInside {
                path: path.into(),
                position,
                behind,
                defect,
            })
        }
        None => Ok(()),
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    const ZEROS: [u8; 1024] = [0; 1024];
    let mut parts = bytes.chunks(ZEROS.len());
    parts.all(|part| *part == ZEROS[..part.len()])
}

fn open_end(directory: &Path) -> Result<(EndCheckpoint, u64), MetadataLogError> {
    let path = directory.join(END);
    let (end, promised) = EndCheckpoint::open(&path).map_err(|source| match source.kind() {
        io::ErrorKind::NotFound => MetadataLogError::Missing {
            path: path.clone(),
            reason: "this file records where the metadata log ends",
        },
        _ => io_error(&path, "read it")(source),
    })?;
    let promised = promised.ok_or(MetadataLogError::EndUnreadable { path })?;
    Ok((end, promised))
}

/// Passes the snapshot to `take` and returns the sequence number of the last batch that it covers, or 0 if there is no snapshot.
fn load_snapshot(
    directory: &Path,
    take: impl FnOnce(NumberedFrame<'_>) -> Result<(), Unusable>,
) -> Result<u64, MetadataLogError> {
    let path = directory.join(SNAPSHOT);
    let bytes = atomic_file::read(&path, SNAPSHOT_BYTES_MAX);
    let Some(bytes) = bytes.map_err(io_error(&path, "read it"))? else {
        return Ok(0);
    };
    let damaged = |position, defect| MetadataLogError::Damaged {
        path: path.clone(),
        position,
        defect,
    };
    let snapshot = NumberedFrame::decode(&bytes).map_err(|defect| damaged(0, defect.into()))?;
    if snapshot.size_bytes() != bytes.len() {
        let defect = FrameDefect::Broken(BrokenFrame::Short {
            needed: snapshot.size_bytes(),
            present: bytes.len(),
        });
        return Err(damaged(snapshot.size_bytes() as u64, defect));
    }
    take(snapshot).map_err(|reason| MetadataLogError::Unfitting {
        path: path.clone(),
        position: 0,
        reason,
    })?;
    Ok(snapshot.sequence)
}

fn io_error<E: Into<io::Error>>(
    path: &Path,
    operation: &'static str,
) -> impl FnOnce(E) -> MetadataLogError + use<E> {
    let path = path.to_owned();
    move |error| MetadataLogError::Io {
        path,
        operation,
        source: error.into(),
    }
}

#[cfg(test)]
mod tests;
