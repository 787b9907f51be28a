//! Reads the files of a report's directory. A directory in `results/` keeps most of them in an archive.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use corelog_perf_engine::input::text_file;

const ARCHIVE: &str = "runs.tar.xz";

/// Reads the file at `path`. If it is missing, reads it from the tar archive in one of its parent directories.
pub fn read(path: &Path) -> io::Result<String> {
    let archive_of =
        |directory: &Path| Some((archive(directory)?, path.strip_prefix(directory).ok()?));
    match path.ancestors().skip(1).find_map(archive_of) {
        Some((archive, member)) if !path.exists() => tar(&archive, "-xJOf", Some(member)),
        _ => text_file::read(path),
    }
}

/// The paths that the archive's members would have if it were unpacked. Empty without an archive.
pub fn archived(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let Some(archive) = archive(directory) else {
        return Ok(Vec::new());
    };
    let names = tar(&archive, "-tJf", None)?;
    Ok(names.lines().map(|name| directory.join(name)).collect())
}

/// The entries of a directory, sorted.
pub fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = if directory.as_os_str().is_empty() {
        Path::new(".")
    } else {
        directory
    };
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn archive(directory: &Path) -> Option<PathBuf> {
    Some(directory.join(ARCHIVE)).filter(|archive| archive.is_file())
}

fn tar(archive: &Path, action: &str, member: Option<&Path>) -> io::Result<String> {
    let failed = |reason: &dyn std::fmt::Display| {
        io::Error::other(format!("cannot read {}: {reason}", archive.display()))
    };
    let output = Command::new("tar")
        .args([action, "-", "--"])
        .args(member)
        .stdin(Stdio::from(fs::File::open(archive)?))
        .output()
        .map_err(|error| failed(&format!("tar: {error}")))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(failed(&said.lines().next().unwrap_or("tar failed")));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}
