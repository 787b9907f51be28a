//! Removes large files gradually. A file system mounted with `discard` reports every block of a removed file to the device, and the device
//! stalls writes meanwhile: about 20 ms for a 16 MiB segment, and 140 ms for a few GB. Truncating the file in small steps frees the same
//! blocks without a stall.

use std::io;
use std::path::{Path, PathBuf};

use crate::context::ShardContext;
use corelog_base::config::is_deletion_rate_set;
use corelog_io::fs::File;
use corelog_io::{blocking, fs};
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;
use corelog_writer::{Background, PendingBytes};

/// How much of a file one truncation frees, before any speedup.
const REMOVAL_STEP_BYTES: u64 = 1024 * 1024;

/// The most files that one blocking call measures, so that other calls get their turn.
const FILES_PER_CALL_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Speed {
    /// `log.delete.bytes.per.second`.
    Fixed,
    /// As fast as the log directory's writes allow: see `Removals`.
    Adaptive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Truncated {
        freed_bytes: u64,
    },
    /// The file needs no further truncation. Removing it frees the rest.
    Last {
        freed_bytes: u64,
    },
}

/// Truncates a file step by step before its removal. A concurrent reader hits the end of the file, and looks for the records elsewhere. Does
/// nothing if the file is small, missing or hard-linked. Stops when disk space is short, so that the removal frees the rest at once.
pub(super) async fn shrink(
    path: PathBuf,
    speed: Speed,
    pending: &mut PendingBytes,
    context: &ShardContext,
) -> io::Result<()> {
    let log_dir = context.log_dirs().containing(&path);
    while log_dir.room() == Room::Free {
        let speedup = match speed {
            Speed::Fixed => 1,
            Speed::Adaptive => log_dir
                .removals()
                .adapt_speedup(context.clock().monotonic()),
        };
        let file = path.clone();
        let step =
            blocking::run(move || truncate_step(&file, speedup * REMOVAL_STEP_BYTES)).await?;
        let (Step::Truncated { freed_bytes } | Step::Last { freed_bytes }) = step;
        pending.release(freed_bytes);
        context
            .disk()
            .pace(Background::Deletion, freed_bytes / speedup)
            .await;
        if matches!(step, Step::Last { .. }) {
            break;
        }
    }
    Ok(())
}

/// Counts `files` as awaiting removal. Stops when disk space is short, to delay no removal.
pub(super) async fn measure(files: &[PathBuf], log_dir: &LogDir) -> PendingBytes {
    let mut pending = PendingBytes::new(log_dir);
    for slice in files.chunks(FILES_PER_CALL_MAX) {
        if log_dir.room() != Room::Free {
            break;
        }
        let slice = slice.to_vec();
        let sum = move || -> u64 {
            let found = slice.iter().filter_map(|path| fs::metadata(path).ok());
            let freed = found.filter(|file| file.is_file() && file.link_count() == 1);
            freed.map(|file| file.size_bytes()).sum()
        };
        pending.add(blocking::run(sum).await);
    }
    pending
}

/// The files that are named after an offset. The others are small, and say whose directory this is.
async fn segment_files(directory: PathBuf) -> io::Result<Vec<PathBuf>> {
    let list = move || -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if name
                .as_encoded_bytes()
                .first()
                .is_some_and(u8::is_ascii_digit)
            {
                files.push(entry.path());
            }
        }
        Ok(files)
    };
    blocking::run(list).await
}

fn speed_for_directories(context: &ShardContext) -> Speed {
    if is_deletion_rate_set(&context.config()) {
        Speed::Fixed
    } else {
        Speed::Adaptive
    }
}

/// Unlinks each file right after its truncation, because the last steps of all files add up.
async fn remove_segment_files(
    directory: PathBuf,
    mut pending: PendingBytes,
    context: &ShardContext,
) -> io::Result<()> {
    for path in segment_files(directory).await? {
        shrink(
            path.clone(),
            speed_for_directories(context),
            &mut pending,
            context,
        )
        .await?;
        blocking::run(move || fs::remove_file(path)).await?;
    }
    Ok(())
}

/// Recursively removes a directory that no longer belongs to a partition. Files that cannot be removed stay until the next startup.
pub async fn remove_directory(path: PathBuf, context: &ShardContext) {
    remove_directories(vec![path], context).await;
}

/// Like `remove_directory`, for one directory after another. All count as pending from the start.
pub async fn remove_directories(paths: Vec<PathBuf>, context: &ShardContext) {
    // Remove nothing in an offline log directory, where the directory's rename may not be synced. If a power loss restored the old name
    // without the topic id file, a recreated topic would adopt the directory.
    let is_online = |path: &Path| context.log_dirs().containing(path).failure().is_none();
    let mut measured = Vec::with_capacity(paths.len());
    for path in paths.into_iter().filter(|path| is_online(path)) {
        let files = segment_files(path.clone()).await.unwrap_or_default();
        let pending = measure(&files, context.log_dirs().containing(&path)).await;
        measured.push((path, pending));
    }
    for (path, pending) in measured.into_iter().filter(|(path, _)| is_online(path)) {
        let shown = path.display().to_string();
        if let Err(error) = remove_segment_files(path.clone(), pending, context).await {
            tracing::warn!(path = shown, %error, "cannot truncate a deleted partition's files");
        }
        if let Err(error) = blocking::run(move || fs::remove_dir_all(&path)).await {
            tracing::warn!(path = shown, %error, "cannot remove a deleted partition's files; they remain until the next start");
        }
    }
}

fn truncate_step(path: &Path, step_bytes: u64) -> io::Result<Step> {
    let nothing = Step::Last { freed_bytes: 0 };
    let file = match File::options().write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(nothing),
        opened => opened?,
    };
    let metadata = file.metadata()?;
    // Never truncate a hard-linked file: its other name still needs the bytes.
    if !metadata.is_file() || metadata.link_count() != 1 {
        return Ok(nothing);
    }
    let freed_bytes = metadata.size_bytes().min(step_bytes);
    if freed_bytes == metadata.size_bytes() {
        return Ok(Step::Last { freed_bytes });
    }
    file.set_len(metadata.size_bytes() - freed_bytes)?;
    Ok(Step::Truncated { freed_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::config::Overrides;
    use futures_lite::future;

    fn file(shard: &TestShard, name: &str, bytes: u64) -> PathBuf {
        let path = shard
            .parts
            .context
            .log_dir()
            .path()
            .join("deleted")
            .join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        File::create(&path).unwrap().set_len(bytes).unwrap();
        path
    }

    fn size(path: &Path) -> u64 {
        fs::metadata(path).unwrap().size_bytes()
    }

    #[test]
    fn a_large_file_is_truncated_until_one_step_is_left_unless_space_is_short() {
        TestShard::run(async |shard| {
            let context = &shard.parts.context;
            let large = file(&shard, "large", 3 * REMOVAL_STEP_BYTES + 5);
            let small = file(&shard, "small", REMOVAL_STEP_BYTES);
            let dir = large.parent().unwrap();
            let mut pending = PendingBytes::new(context.log_dir());
            shard.set_room(Room::Reserve);
            shrink(large.clone(), Speed::Fixed, &mut pending, context)
                .await
                .unwrap();
            assert_eq!(size(&large), 3 * REMOVAL_STEP_BYTES + 5);
            shard.set_room(Room::Free);
            for path in [large.clone(), small.clone(), dir.join("missing")] {
                shrink(path, Speed::Fixed, &mut pending, context)
                    .await
                    .unwrap();
            }
            assert_eq!((size(&large), size(&small)), (5, REMOVAL_STEP_BYTES));
        });
    }

    #[test]
    fn a_file_with_another_name_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (kept, deleted) = (dir.path().join("0.log"), dir.path().join("0.log.deleted"));
        File::create(&kept)
            .unwrap()
            .set_len(3 * REMOVAL_STEP_BYTES)
            .unwrap();
        std::fs::hard_link(&kept, &deleted).unwrap();
        assert_eq!(
            truncate_step(&deleted, REMOVAL_STEP_BYTES).unwrap(),
            Step::Last { freed_bytes: 0 }
        );
        assert_eq!(size(&kept), 3 * REMOVAL_STEP_BYTES);
    }

    fn set_rate(context: &ShardContext, rate: &str) {
        let node: Overrides = [("log.delete.bytes.per.second", rate)]
            .into_iter()
            .collect();
        let config = context.config().with_online(&Overrides::default(), &node);
        context.set_config(config.unwrap().into());
    }

    #[test]
    fn a_configured_rate_is_a_limit_even_if_it_equals_the_default() {
        TestShard::run(async |shard| {
            let context = &shard.parts.context;
            assert_eq!(speed_for_directories(context), Speed::Adaptive);
            set_rate(context, "419430400");
            assert_eq!(speed_for_directories(context), Speed::Fixed);
        });
    }

    #[test]
    fn all_directories_of_a_removal_count_as_pending_until_they_are_gone() {
        TestShard::run(async |shard| {
            let context = &shard.parts.context;
            let files =
                ["a/0.log", "b/0.log"].map(|name| file(&shard, name, 3 * REMOVAL_STEP_BYTES));
            let paths = files.map(|path| path.parent().unwrap().to_owned());
            let pending_bytes = || context.log_dir().removals().pending_bytes();
            let mut peak_bytes = 0;
            let watch = future::poll_fn(|_| {
                peak_bytes = pending_bytes().max(peak_bytes);
                std::task::Poll::Pending
            });
            future::or(remove_directories(paths.to_vec(), context), watch).await;
            assert!(peak_bytes > 3 * REMOVAL_STEP_BYTES);
            assert_eq!(pending_bytes(), 0);
            assert!(!paths.iter().any(fs::is_dir));
        });
    }
}
