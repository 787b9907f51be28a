use super::*;
use crate::atomic_file;
use crate::disk::{LogFile, OpenMode, read_marking_bad_sectors};
use crate::fs;
use crate::simulation::{DiskFaults, TestDisk, break_test_sector, run_alone};

const SECTOR: usize = SECTOR_BYTES as usize;

/// Writes `/d/file` and a small file beside it, and breaks these sectors of the first.
fn broken(disk: &TestDisk, size_bytes: usize, sectors: Range<usize>) -> (&'static Path, Vec<u8>) {
    let (path, mut bytes) = (Path::new("/d/file"), vec![7; size_bytes]);
    fs::create_dir_all("/d").unwrap();
    atomic_file::replace(path, &bytes).unwrap();
    atomic_file::replace(Path::new("/d/other"), b"intact").unwrap();
    for start in sectors.map(|sector| sector * SECTOR) {
        break_test_sector(disk, path, start as u64);
        bytes[start..size_bytes.min(start + SECTOR)].fill(MARK);
    }
    (path, bytes)
}

#[test]
fn only_the_bytes_of_a_bad_sector_are_marked() {
    run_alone(async |disk| {
        for (size_bytes, sector) in [(100, 0), (20_000, 0), (20_000, 9), (20_000, 39)] {
            let (path, expected) = broken(&disk, size_bytes, sector..sector + 1);
            assert!(atomic_file::read(path, 1 << 20).is_err());
            assert_eq!(read(path, 1 << 20).unwrap().unwrap(), expected);
            let mut part = vec![0; size_bytes - 3];
            open(path).unwrap().read_exact_at(&mut part, 3).unwrap();
            assert_eq!(part, expected[3..]);
            let direct = LogFile::open(path, OpenMode::ReadOnly).await.unwrap();
            let bytes = read_marking_bad_sectors(&direct, FilePosition(3), 1 << 20).await;
            assert_eq!(bytes.unwrap(), expected[3..]);
            let place = (path.to_owned(), FilePosition((sector * SECTOR) as u64));
            assert!(found().contains(&place));
        }
    });
}

#[test]
fn a_disk_that_reads_nothing_has_failed_and_has_no_bad_sectors() {
    run_alone(async |disk| {
        let (path, _) = broken(&disk, 40 * SECTOR, 0..40);
        break_test_sector(&disk, Path::new("/d/other"), 0);
        let file = File::options().write(true).open(path).unwrap();
        file.allocate(1 << 20).unwrap();
        assert!(read(path, 1 << 20).unwrap_err().is_disk_failure());
    });
}

#[test]
fn a_file_with_too_many_bad_sectors_fails_but_its_disk_does_not() {
    run_alone(async |disk| {
        let count = BAD_BYTES_MAX as usize / SECTOR;
        let (path, expected) = broken(&disk, 1 << 20, 0..count);
        assert_eq!(read(path, 1 << 20).unwrap().unwrap(), expected);
        broken(&disk, 1 << 20, 0..count + 1);
        let error = read(path, 1 << 20).unwrap_err();
        assert!(is_beyond_limit(&error) && !error.is_disk_failure());
    });
}

#[test]
fn a_read_that_fails_only_sometimes_marks_nothing() {
    run_alone(async |disk| {
        let (path, expected) = broken(&disk, 20_000, 0..0);
        disk.set_faults(DiskFaults {
            fails: 0.05,
            ..DiskFaults::default()
        });
        let reads = Vec::from_iter((0..200).filter_map(|_| read(path, 1 << 20).ok()?));
        assert!(reads.len() > 100 && reads.iter().all(|bytes| *bytes == expected));
    });
}

#[test]
fn a_write_or_a_new_length_inside_a_bad_sector_keeps_the_other_bytes() {
    run_alone(async |disk| {
        let writable = |path| open_with(File::options().write(true), path).unwrap();
        let (path, mut expected) = broken(&disk, 5_000, 9..10);
        writable(path).write_all_at(b"new", 4_700).unwrap();
        expected[4_700..4_703].copy_from_slice(b"new");
        assert_eq!(fs::read(path).unwrap(), expected);

        let (path, expected) = broken(&disk, 5_000, 9..10);
        writable(path).set_len(4_700).unwrap();
        assert_eq!(fs::read(path).unwrap(), expected[..4_700]);
    });
}

#[test]
fn a_new_length_of_a_log_file_writes_no_marks() {
    run_alone(async |disk| {
        let (path, _) = broken(&disk, 5_000, 9..10);
        let direct = LogFile::open(path, OpenMode::Existing).await.unwrap();
        assert!(direct.truncate(4_700).await.is_err());
        assert!(direct.allocate(0..16_384).await.is_err());
        assert!(fs::read(path).is_err(), "the sector was not written");
    });
}

#[test]
fn a_file_of_several_pages_is_beyond_the_limit_if_none_reads() {
    run_alone(async |disk| {
        for (size_bytes, bad_count) in [(4_096, 8), (12_288, 16)] {
            let (path, _) = broken(&disk, size_bytes, 0..bad_count);
            check_some_page_reads(path).unwrap();
        }
        let (path, _) = broken(&disk, 8_192, 0..16);
        assert!(is_beyond_limit(&check_some_page_reads(path).unwrap_err()));
    });
}
