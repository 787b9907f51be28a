//! The disk guard: decides which appends a log directory still accepts as its file system fills up.
//!
//! ```text
//!   disk usage  0 ......... log.dirs.high.watermark ......... log.dirs.reserve.watermark ......... 1
//!   `Room`      | Free      | Reserve: internal writes only   | Full: nothing is appended
//! ```
//!
//! Refused appends resume when the usage is `DISK_GUARD_HYSTERESIS_RATIO` below the watermark. Reads, deletions, retention and metadata
//! changes continue at every level, so that space can be freed. The metadata log has its own reserve, see `METADATA_RESERVE_BYTES`.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64};
use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_io::disk::FileSystemSpace;

/// The file system is measured again once the broker has allocated `1 / BUDGET_DIVISOR` of the space left below the next disk usage
/// watermark. So several brokers on one disk do not pass a watermark together unnoticed.
const BUDGET_DIVISOR: u64 = 8;
const BUDGET_BYTES_MIN: u64 = 256 * 1024;

/// How long a change of the disk guard level (`Room`) must last before partition leadership moves because of it. Within this time, all brokers
/// that share the disk notice the change, and unused preallocated space is released.
const ROOM_SETTLES_IN: Duration = Duration::from_secs(1);

/// How long the disk counts as full in leadership decisions after an allocation failed despite reported free space, as under a quota.
const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(30);

/// How far the usage must fall below a watermark before appends are accepted again.
const DISK_GUARD_HYSTERESIS_RATIO: f64 = 0.01;

/// The disk guard level: which appends the log directory still accepts. Ordered from the most free space to none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    Free,
    /// Only the broker's own writes are accepted, such as the records of internal topics and transaction markers.
    Reserve,
    Full,
}

/// `log.dirs.high.watermark` and `log.dirs.reserve.watermark`: disk usage thresholds, as fractions of the file system's size.
#[derive(Clone, Copy, Debug)]
pub struct DiskMarks {
    pub high: f64,
    pub reserve: f64,
}

impl Room {
    pub const ALL: [Self; 3] = [Self::Free, Self::Reserve, Self::Full];

    /// The inverse of `room as u64`. An unknown number gives `Full`.
    pub fn of_level(level: u64) -> Self {
        Self::ALL
            .into_iter()
            .find(|room| *room as u64 == level)
            .unwrap_or(Self::Full)
    }

    /// The disk guard level at disk usage `used_ratio`. `self` is the previous level, which matters because of the hysteresis.
    #[must_use]
    pub fn at(self, used_ratio: f64, marks: DiskMarks) -> Self {
        // Hysteresis: once a watermark is exceeded, the usage must fall `DISK_GUARD_HYSTERESIS_RATIO` below it to leave that level.
        let has_passed = |room: Self, mark: f64| {
            let leave = if self >= room {
                mark - DISK_GUARD_HYSTERESIS_RATIO
            } else {
                mark
            };
            used_ratio >= leave
        };
        if has_passed(Self::Full, marks.reserve) {
            Self::Full
        } else if has_passed(Self::Reserve, marks.high) {
            Self::Reserve
        } else {
            Self::Free
        }
    }

    /// The config whose watermark was exceeded.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Free | Self::Reserve => "log.dirs.high.watermark",
            Self::Full => "log.dirs.reserve.watermark",
        }
    }

    /// Whether a batch may be appended at this disk guard level. `is_own` says that the batch comes from the broker itself, as coordinator
    /// records and transaction markers do, and not from a producer.
    pub fn takes(self, is_own: bool) -> bool {
        match self {
            Self::Free => true,
            Self::Reserve => is_own,
            Self::Full => false,
        }
    }
}

/// The disk guard state of one file system, shared by all shards. Any shard may measure it. The fields need not be consistent with each other,
/// because the next measurement replaces them.
#[derive(Debug)]
pub struct DiskGuard {
    /// The current and the previous level, each as an index into `Room::ALL`.
    room: AtomicU8,
    room_before: AtomicU8,
    settled_at_ns: AtomicU64,
    refused_until_ns: AtomicU64,
    headroom_bytes: AtomicU64,
    /// The bytes that may still be allocated before the next measurement.
    budget_bytes: AtomicI64,
}

impl Default for DiskGuard {
    /// Nothing is limited before the first measurement.
    fn default() -> Self {
        Self {
            room: AtomicU8::new(Room::Free as u8),
            room_before: AtomicU8::new(Room::Free as u8),
            settled_at_ns: AtomicU64::new(0),
            refused_until_ns: AtomicU64::new(0),
            headroom_bytes: AtomicU64::new(u64::MAX),
            budget_bytes: AtomicI64::new(i64::MAX),
        }
    }
}

impl DiskGuard {
    /// The current disk guard level, which says which appends are accepted.
    pub fn room(&self) -> Room {
        Room::ALL[usize::from(self.room.load(Relaxed))]
    }

    /// Sets the disk guard level, and returns the previous level.
    pub fn set_room(&self, room: Room, now: Monotonic) -> Room {
        let before = self.room.swap(room as u8, Relaxed);
        if before != room as u8 {
            self.room_before.store(before, Relaxed);
            self.settled_at_ns
                .store((now + ROOM_SETTLES_IN).as_ns(), Relaxed);
        }
        Room::ALL[usize::from(before)]
    }

    /// Records a measurement of the file system's usage. Returns the previous disk guard level and the new one.
    pub fn on_measured(
        &self,
        space: FileSystemSpace,
        marks: DiskMarks,
        now: Monotonic,
    ) -> (Room, Room) {
        let room = self.room().at(space.used_ratio(), marks);
        let left_below = |mark: f64| {
            ((space.total_bytes() as f64 * mark) as u64).saturating_sub(space.used_bytes)
        };
        let (headroom_bytes, to_next_mark_bytes) = match room {
            Room::Free => (left_below(marks.high), left_below(marks.high)),
            Room::Reserve | Room::Full => (0, left_below(marks.reserve)),
        };
        let budget_bytes = (to_next_mark_bytes / BUDGET_DIVISOR).max(BUDGET_BYTES_MIN);
        self.headroom_bytes.store(headroom_bytes, Relaxed);
        self.budget_bytes.store(budget_bytes as i64, Relaxed);
        (self.set_room(room, now), room)
    }

    /// The space left below `log.dirs.high.watermark`, above which produce requests are refused, as last measured.
    pub fn headroom_bytes(&self) -> u64 {
        self.headroom_bytes.load(Relaxed)
    }

    /// Whether `bytes` may be allocated without measuring the file system first.
    pub fn budget_covers(&self, bytes: u64) -> bool {
        self.budget_bytes.load(Relaxed) >= bytes as i64
    }

    /// Deducts `bytes` from what may be allocated until the next measurement. Call this before allocating them.
    pub fn charge(&self, bytes: u64) {
        self.budget_bytes.fetch_sub(bytes as i64, Relaxed);
    }

    /// Call this when an allocation for a batch has failed, after measuring the file system again. If the disk still seems to have space, it
    /// counts as full in leadership decisions for `REFUSAL_COUNTS_FOR`.
    pub fn on_refused(&self, now: Monotonic) {
        if self.room() == Room::Free {
            self.refused_until_ns
                .store((now + REFUSAL_COUNTS_FOR).as_ns(), Relaxed);
        }
    }

    /// The disk guard level that decides whether this broker gives up leadership. A change to a fuller disk counts only after `ROOM_SETTLES_IN`.
    pub fn room_to_keep_leading(&self, now: Monotonic) -> Room {
        let [before, room] = self.recent_rooms(now);
        before.min(room)
    }

    /// The disk guard level that decides whether this broker is offered leadership. A change to an emptier disk counts only after `ROOM_SETTLES_IN`.
    pub fn room_to_begin_leading(&self, now: Monotonic) -> Room {
        let [before, room] = self.recent_rooms(now);
        before.max(room)
    }

    fn recent_rooms(&self, now: Monotonic) -> [Room; 2] {
        if now.as_ns() < self.refused_until_ns.load(Relaxed) {
            [Room::Full; 2]
        } else if now.as_ns() < self.settled_at_ns.load(Relaxed) {
            let before = Room::ALL[usize::from(self.room_before.load(Relaxed))];
            [before, self.room()]
        } else {
            [self.room(); 2]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKS: DiskMarks = DiskMarks {
        high: 0.95,
        reserve: 0.99,
    };

    fn along(used: &[f64]) -> Vec<Room> {
        let mut room = Room::Free;
        let rooms = used.iter().map(|used| {
            room = room.at(*used, MARKS);
            room
        });
        rooms.collect()
    }

    #[test]
    fn the_high_watermark_stops_produce_and_the_reserve_watermark_stops_internal_topics() {
        use Room::{Free, Full, Reserve};
        let rooms = along(&[0.5, 0.949, 0.95, 0.989, 0.99, 1.0]);
        assert_eq!(rooms, [Free, Free, Reserve, Reserve, Full, Full]);
        let takes = Room::ALL.map(|room| (room.takes(false), room.takes(true)));
        assert_eq!(takes, [(true, true), (false, true), (false, false)]);
    }

    #[test]
    fn a_level_is_left_only_when_usage_is_well_below_its_watermark() {
        use Room::{Free, Full, Reserve};
        let rooms = along(&[0.95, 0.945, 0.941, 0.939, 0.945]);
        assert_eq!(rooms, [Reserve, Reserve, Reserve, Free, Free]);
        let rooms = along(&[0.99, 0.985, 0.979, 0.945, 0.93]);
        assert_eq!(rooms, [Full, Full, Reserve, Reserve, Free]);
    }

    #[test]
    fn a_watermark_of_one_refuses_nothing_until_the_disk_is_full() {
        let off = DiskMarks {
            high: 1.0,
            reserve: 1.0,
        };
        assert_eq!(Room::Free.at(0.9999, off), Room::Free);
        assert_eq!(Room::Free.at(1.0, off), Room::Full);
    }

    #[test]
    fn brokers_on_one_disk_never_see_room_at_each_other_that_they_lack_themselves() {
        let at = |ms| Monotonic::ZERO + Duration::from_millis(ms);
        let (early, late) = (DiskGuard::default(), DiskGuard::default());
        for ms in (0..8_000).step_by(100) {
            match ms {
                1_000 => _ = early.set_room(Room::Reserve, at(ms)),
                1_800 => _ = late.set_room(Room::Reserve, at(ms)),
                5_000 => _ = early.set_room(Room::Free, at(ms)),
                5_800 => _ = late.set_room(Room::Free, at(ms)),
                _ => {}
            }
            for (leader, follower) in [(&early, &late), (&late, &early)] {
                let own = leader.room_to_keep_leading(at(ms));
                assert!(own <= follower.room_to_begin_leading(at(ms)), "{ms}");
                assert!(ms != 4_000 || own == Room::Reserve);
            }
        }
    }

    #[test]
    fn a_refusal_that_the_file_system_does_not_explain_counts_for_leadership_for_a_while() {
        let guard = DiskGuard::default();
        guard.on_refused(Monotonic::ZERO);
        assert_eq!(guard.room(), Room::Free);
        assert_eq!(guard.room_to_keep_leading(Monotonic::ZERO), Room::Full);
        let later = Monotonic::ZERO + REFUSAL_COUNTS_FOR;
        assert_eq!(guard.room_to_begin_leading(later), Room::Free);
    }
}
