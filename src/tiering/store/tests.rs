use std::time::Duration;

use futures_lite::future::block_on;

use super::simulated::{SimulatedStore, StoreFaults, StorePermission};
use super::*;

fn directory_store(root: &std::path::Path) -> Store {
    let resources = StoreResources {
        thread_count: 2,
        ..StoreResources::OF_TOOL
    };
    let threads = Threads::start(&StoreAddress::Directory(root.into()), resources).unwrap();
    let sizes = Sizes {
        part_bytes: 16 * 1024,
        upload_parts_max: 3,
        page_segments_max: 3,
        listing_objects_max: 4,
    };
    Store::new("file:///".into(), Backend::Threads(threads), sizes, 2)
}

fn on_both_stores(test: impl AsyncFn(Store)) {
    let directory = tempfile::tempdir().unwrap();
    block_on(test(directory_store(&directory.path().join("new/store"))));
    block_on(test(SimulatedStore::new(1).connect()));
}

async fn all_keys(store: &Store, folder: &str) -> Vec<Key> {
    let (mut keys, mut after) = (Vec::new(), None);
    loop {
        let listing = store.list(&Key::new(folder), after.as_ref()).await.unwrap();
        keys.extend(listing.objects.into_iter().map(|object| object.key));
        after = listing.next;
        if after.is_none() {
            return keys;
        }
    }
}

fn pattern(size_bytes: usize) -> Bytes {
    (0..size_bytes).map(|at| (at % 251) as u8).collect()
}

#[test]
fn an_upload_of_any_size_is_read_back_and_leaves_nothing_else() {
    on_both_stores(async |store| {
        for size_bytes in [0, 1, 16 * 1024, 16 * 1024 + 1, 64 * 1024, 100_000] {
            let (key, bytes) = (Key::new("a/b/data"), pattern(size_bytes));
            let mut upload = store.upload(key.clone());
            for piece in bytes.chunks(7_000) {
                upload.write(bytes.slice_ref(piece)).await.unwrap();
            }
            upload.finish().await.unwrap();
            assert_eq!(store.get(&key).await.unwrap(), bytes);
            assert_eq!(store.size_of(&key).await, Ok(size_bytes as u64));
            assert_eq!(all_keys(&store, "").await, [key]);
        }
    });
}

#[test]
fn a_missing_or_short_object_is_named_in_the_error() {
    on_both_stores(async |store| {
        let key = Key::new("a/short");
        store.put(&key, pattern(10)).await.unwrap();
        assert_eq!(store.get_range(&key, 2..5).await.unwrap(), [2, 3, 4][..]);
        for range in [5..11, 20..30] {
            let error = store.get_range(&key, range).await.unwrap_err();
            assert!(
                error.is_damage() && error.to_string().contains("a/short"),
                "{error}"
            );
        }
        store.delete(&key).await.unwrap();
        store.delete(&key).await.unwrap();
        assert!(store.size_of(&key).await.unwrap_err().is_not_found());
        let error = store.get(&key).await.unwrap_err();
        assert!(
            error.is_not_found() && error.to_string().contains("a/short"),
            "{error}"
        );
    });
}

#[test]
fn listings_are_ordered_complete_and_stay_in_their_folder() {
    on_both_stores(async |store| {
        assert_eq!(all_keys(&store, "t").await, []);
        let mut keys = Vec::new();
        for folder in ["t/1", "t/10", "t/1-", "t/2/deep"] {
            keys.extend((0..9).map(|name| Key::new(folder).join(name)));
        }
        for key in keys.iter().chain([&Key::new("t2/other")]) {
            store.put(key, "x").await.unwrap();
        }
        keys.sort();
        assert_eq!(all_keys(&store, "t").await, keys);
        assert_eq!(all_keys(&store, "t/1").await.len(), 9);
        assert_eq!(
            store.folders(&Key::default()).await.unwrap(),
            [Key::new("t"), Key::new("t2")]
        );
        store.copy(&keys[0], &Key::new("u/copy")).await.unwrap();
        assert_eq!(store.get(&Key::new("u/copy")).await.unwrap(), "x");
    });
}

#[test]
fn the_upload_of_a_killed_process_is_listed_and_can_be_deleted() {
    on_both_stores(async |store| {
        let key = Key::new("a/data");
        let mut upload = store.upload(key.clone());
        upload.write(pattern(20_000)).await.unwrap();
        std::mem::forget(upload);
        let left = all_keys(&store, "a").await;
        assert_eq!(
            left.iter().map(Key::upload_target).collect::<Vec<_>>(),
            [Some(key)]
        );
        store.delete(&left[0]).await.unwrap();
        assert_eq!(store.folders(&Key::default()).await.unwrap(), []);
    });
}

#[test]
fn a_directory_that_disappears_is_an_outage_and_is_not_recreated() {
    let directory = tempfile::tempdir().unwrap();
    let (root, moved) = (
        directory.path().join("store"),
        directory.path().join("moved"),
    );
    let (store, key) = (directory_store(&root), Key::new("a/b"));
    block_on(async {
        store.put(&key, "x").await.unwrap();
        std::fs::rename(&root, &moved).unwrap();
        assert!(!store.get(&key).await.unwrap_err().is_not_found());
        assert!(store.put(&key, "y").await.is_err());
        assert!(store.delete(&key).await.is_err());
        assert!(store.list(&Key::new("a"), None).await.is_err());
        std::fs::rename(&moved, &root).unwrap();
        assert_eq!(store.get(&key).await.unwrap(), "x");
    });
}

#[test]
fn the_check_of_a_store_finds_each_missing_permission_and_leaves_nothing_that_it_may_delete() {
    for missing in StorePermission::ALL {
        let simulated = SimulatedStore::new(1);
        simulated.set_faults(StoreFaults {
            missing_permission: Some(missing),
            ..StoreFaults::default()
        });
        let error = block_on(simulated.connect().check_requests(&Key::new("a"))).unwrap_err();
        assert!(matches!(error.failure, Failure::Denied(_)), "{error}");
        assert_eq!(
            simulated.keys().is_empty(),
            missing != StorePermission::Delete
        );
    }
}

#[test]
fn a_failed_simulated_write_lands_never_at_once_or_late() {
    corelog_io::simulation::run_alone(async |_| {
        let calm = StoreFaults {
            delay_max: Duration::from_millis(50),
            ..StoreFaults::default()
        };
        for (faults, counts) in [
            (
                StoreFaults {
                    error_share: 1.0,
                    ..calm
                },
                (0, 0),
            ),
            (
                StoreFaults {
                    hang_share: 1.0,
                    ..calm
                },
                (0, 0),
            ),
            (
                StoreFaults {
                    lost_answer_share: 1.0,
                    ..calm
                },
                (1, 1),
            ),
            (
                StoreFaults {
                    late_share: 1.0,
                    ..calm
                },
                (0, 1),
            ),
        ] {
            let simulated = SimulatedStore::new(1);
            simulated.set_faults(faults);
            assert!(simulated.connect().put(&Key::new("a"), "x").await.is_err());
            let at_once = simulated.keys().len();
            simulated.land_late_changes();
            assert_eq!((at_once, simulated.keys().len()), counts);
        }
    });
}
