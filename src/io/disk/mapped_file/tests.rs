use super::MappedFile;
use crate::disk::test_directory;
use crate::executor::block_on;

const SIZE_BYTES: u64 = 1 << 20;

#[test]
fn a_store_is_in_the_file_at_once_and_preparing_changes_nothing() {
    block_on(async {
        let directory = test_directory();
        let path = directory.path().join("mapped");
        std::fs::write(&path, b"earlier").unwrap();
        let file = MappedFile::create(&path, SIZE_BYTES).unwrap();
        assert!(!file.is_ready(4096..4099));
        file.store(4096..4099, |out| out.copy_from_slice(b"abc"))
            .unwrap();
        file.prepare(0..SIZE_BYTES).await.unwrap();
        let mut expected = vec![0; SIZE_BYTES as usize];
        expected[4096..4099].copy_from_slice(b"abc");
        assert!(std::fs::read(&path).unwrap() == expected);
    });
}

#[test]
fn pages_that_were_written_back_are_ready_again_once_they_are_prepared() {
    block_on(async {
        let directory = test_directory();
        let file = MappedFile::create(&directory.path().join("mapped"), SIZE_BYTES).unwrap();
        file.prepare(0..SIZE_BYTES).await.unwrap();
        file.sync(0..SIZE_BYTES).await.unwrap();
        let super::Handle::Real(mapping, _) = &file.handle else {
            panic!("the file is real");
        };
        assert_eq!(file.is_ready(0..8192), !mapping.counts_dirty_pages);
        // Retry, because a syncfs in a concurrent test may write the pages to disk, after which they are no longer ready.
        let mut attempts = 0..100;
        while !file.is_ready(0..8192) {
            attempts.next().expect("prepared pages are ready");
            file.prepare(0..8192).await.unwrap();
        }
    });
}

#[test]
fn a_bus_error_fails_the_store_and_all_later_ones() {
    block_on(async {
        let directory = test_directory();
        let path = directory.path().join("mapped");
        let store = |file: &MappedFile| file.store(8192..9000, |out| out.fill(7));
        let stored = MappedFile::create(&path, SIZE_BYTES).unwrap();
        let prepared = MappedFile::create(&path, SIZE_BYTES).unwrap();
        store(&stored).unwrap();
        let truncated = std::fs::File::create(&path).unwrap();
        assert!(store(&stored).unwrap_err().is_device_error());
        assert!(prepared.prepare(8192..9000).await.is_err());
        truncated.set_len(SIZE_BYTES).unwrap();
        assert!(store(&stored).is_err() && store(&prepared).is_err());
        assert!(stored.sync(0..4096).await.is_err());
    });
}

#[test]
fn evicted_pages_are_read_together_and_not_one_for_each_fault() {
    let directory = test_directory();
    let path = directory.path().join("mapped");
    std::fs::write(&path, vec![1; SIZE_BYTES as usize]).unwrap();
    let file = std::fs::File::open(&path).unwrap();
    file.sync_all().unwrap();
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    let mapping = super::Mapping::open(&path, SIZE_BYTES as usize).unwrap();
    let reading_fault_count = || {
        let process = procfs::process::Process::myself().unwrap();
        let thread_id = std::fs::read_link("/proc/thread-self").unwrap();
        let thread_id = thread_id
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .parse()
            .unwrap();
        process
            .task_from_tid(thread_id)
            .unwrap()
            .stat()
            .unwrap()
            .majflt
    };
    let count_before = reading_fault_count();
    mapping.touch(0..SIZE_BYTES / 2).unwrap();
    assert!(reading_fault_count() - count_before < 32, "of 128 pages");
}
