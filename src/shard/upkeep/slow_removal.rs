//! Removes large files gradually. A file system mounted with `discard` reports every block of a removed file to the device, and the device
//! stalls writes meanwhile: about 20 ms for a 16 MiB segment, and 140 ms for a few GB. Truncating the file in small steps frees the same
//! blocks without a stall.

use std::io;
use std::path::{Path, PathBuf};

use crate::context::ShardContext;
use corelog_io::fs::File;
use corelog_io::{blocking, fs};
use corelog_writer::Background;
use corelog_writer::disk_guard::Room;

/// How much of a file one truncation frees.
const REMOVAL_STEP_BYTES: u64 = 1024 * 1024;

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
pub(super) async fn shrink(path: PathBuf, context: &ShardContext) -> io::Result<()> {
    let log_dir = context.log_dirs().containing(&path);
    while log_dir.room() == Room::Free {
        let file = path.clone();
        let step = blocking::run(move || truncate_step(&file)).await?;
        let (Step::Truncated { freed_bytes } | Step::Last { freed_bytes }) = step;
        context.disk().pace(Background::Deletion, freed_bytes).await;
        if matches!(step, Step::Last { .. }) {
            break;
        }
    }
    Ok(())
}

/// Calls `shrink` for each file of a directory that is about to be removed.
async fn shrink_all(directory: PathBuf, context: &ShardContext) -> io::Result<()> {
    let list = move || -> io::Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&directory)?;
        entries.map(|entry| Ok(entry?.path())).collect()
    };
    for path in blocking::run(list).await? {
        shrink(path, context).await?;
    }
    Ok(())
}

/// Recursively removes a directory that no longer belongs to a partition. Files that cannot be removed stay until the next startup.
pub async fn remove_directory(path: PathBuf, context: &ShardContext) {
    if context.log_dirs().containing(&path).failure().is_some() {
        // Remove nothing in an offline log directory, where the directory's rename may not be synced. If a power loss restored the old name
        // without the topic id file, a recreated topic would adopt the directory.
        return;
    }
    let shown = path.display().to_string();
    if let Err(error) = shrink_all(path.clone(), context).await {
        tracing::warn!(path = shown, %error, "cannot truncate a deleted partition's files");
    }
    if let Err(error) = blocking::run(move || fs::remove_dir_all(&path)).await {
        tracing::warn!(path = shown, %error, "cannot remove a deleted partition's files; they remain until the next start");
    }
}

fn truncate_step(path: &Path) -> io::Result<Step> {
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
    let freed_bytes = metadata.size_bytes().min(REMOVAL_STEP_BYTES);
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
            shard.set_room(Room::Reserve);
            shrink(large.clone(), context).await.unwrap();
            assert_eq!(size(&large), 3 * REMOVAL_STEP_BYTES + 5);
            shard.set_room(Room::Free);
            shrink_all(dir.to_owned(), context).await.unwrap();
            assert_eq!((size(&large), size(&small)), (5, REMOVAL_STEP_BYTES));
            shrink(dir.join("missing"), context).await.unwrap();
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
            truncate_step(&deleted).unwrap(),
            Step::Last { freed_bytes: 0 }
        );
        assert_eq!(size(&kept), 3 * REMOVAL_STEP_BYTES);
    }
}
