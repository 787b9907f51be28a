//! Tests the journal overlay, through which the `corelog log` tools read segments as they would be after journal replay.

use std::io::{BufReader, Read};

use super::*;
use crate::journal::overlay::{JournalView, OverlaidFile};

fn open(data: &Data, view: &JournalView, base_offset: i64) -> OverlaidFile {
    let mut overlay = view.overlay(A, &data.dir_of(A)).unwrap();
    let overlay = overlay.take(Offset(base_offset));
    OverlaidFile::open(&data.segment(A, base_offset), overlay).unwrap()
}

/// Reads the file three bytes at a time, so that reads end inside entries.
fn text_of(file: OverlaidFile) -> String {
    let bytes = BufReader::with_capacity(3, file).bytes();
    let text: String = bytes.map(|byte| char::from(byte.unwrap())).collect();
    text.trim_end_matches('\0').to_owned()
}

#[test]
fn the_overlay_shows_what_replay_writes_and_changes_no_file() {
    for stored in [
        "",
        "a",
        "abcde",
        "ab\0\0\0\0\0\0\0\0",
        "aXcdefgh",
        "abcdefghij",
    ] {
        let mut data = Data::new();
        data.write(appending(A, 0, 0, "abcd"));
        data.write(appending(A, 0, 4, "efgh"));
        data.write(appending(A, 8, 0, "next"));
        fs::write(data.segment(A, 0), stored).unwrap();
        let view = JournalView::read(data.path()).unwrap();
        let first = open(&data, &view, 0);
        assert_eq!(first.size_bytes(), stored.len().max(8) as u64);
        assert_eq!(first.needs_journal(0..1), stored.is_empty());
        assert_eq!(first.needs_journal(7..8), !stored.contains('h'));
        let shown = [text_of(first), text_of(open(&data, &view, 8))];
        assert!(
            fs::read_to_string(data.segment(A, 0)).unwrap() == stored
                && !data.segment(A, 8).exists()
        );
        data.replay();
        assert_eq!(shown, [data.text(A, 0), data.text(A, 8)]);
    }
}

#[test]
fn the_overlay_ignores_a_block_that_a_running_broker_has_reused_since_the_scan() {
    let mut data = Data::new();
    data.write(appending(A, 0, 0, "ours"));
    let view = JournalView::read(data.path()).unwrap();
    fs::write(data.segment(A, 0), "ours").unwrap();
    for _ in 0..RING_BYTES_MIN / PAGE_BYTES as u64 {
        data.free_all();
        data.write(appending(B, 0, 0, "else"));
    }
    assert_eq!(text_of(open(&data, &view, 0)), "ours");
}
