//! What a partition must hold after a start, given how the previous process ended.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Ending, Fate, Ledger, Marks, Place, ReadRecord, TopicRules, Value, ValueId};
use crate::committed::SYNCED_AFTER;

impl Ledger {
    /// Checks the full contents of a partition, read after a start and before any client writes again.
    pub fn inspect(
        &mut self,
        now: Duration,
        ending: Option<Ending>,
        place: Place,
        (start, end): (i64, i64),
        records: &[ReadRecord],
    ) {
        let at = self.where_is(place);
        let Some(topic) = self.topics.get(&place.topic) else {
            return;
        };
        let rules = topic.rules.clone();
        let Some(partition) = self.partition(place).cloned() else {
            return;
        };
        // A power loss, or a kill with `write.caching`, drops records only from the end of the log.
        for (&offset, id) in partition.known.range(end..) {
            let value = &self.values[id];
            let may_be_lost = match ending {
                Some(Ending::PowerLost { at }) => {
                    let is_synced = rules.syncs_acks_all
                        && value.is_acked_by_all
                        && !rules.may_cache(value.sent);
                    !rules.is_durable && !is_synced && value.known_since + SYNCED_AFTER > at
                }
                Some(Ending::Killed { at }) => {
                    rules.may_cache(value.sent) && value.known_since + SYNCED_AFTER > at
                }
                Some(Ending::Stopped) | None => false,
            };
            if !may_be_lost {
                let how = value.fate;
                let since = value.known_since;
                self.violation(format!(
                    "lost: value {id} ({how:?}, known since {since:?}) at {offset} of {at}, which ends at {end} after {ending:?}"
                ));
            }
        }
        for (offset, id) in partition.known.range(end..) {
            let value = self.values.get_mut(id).expect("it is known");
            value.fate = Fate::Lost;
            value.offset = None;
            value.is_acked_by_all = false;
            self.partition(place)
                .expect("it was there")
                .known
                .remove(offset);
        }
        let has_lost = match ending {
            Some(Ending::PowerLost { .. }) => !rules.is_durable,
            Some(Ending::Killed { at }) => rules.may_cache(at.saturating_sub(SYNCED_AFTER)),
            Some(Ending::Stopped) | None => false,
        } || partition.known.range(end..).next().is_some();
        if has_lost && let Some(it) = self.partition(place) {
            it.marks.high_watermark = it.marks.high_watermark.min(end);
        }
        if start < partition.delete_acked {
            self.violation(format!(
                "the log of {at} starts at {start}, although deletion up to {} was confirmed",
                partition.delete_acked
            ));
        }
        let before = self.marks(place);
        let marks = Marks {
            high_watermark: end,
            log_start: start,
        };
        self.read(now, place, start, records, before, marks);
        let present: BTreeMap<i64, &ReadRecord> =
            records.iter().map(|it| (it.offset, it)).collect();
        if !rules.is_compacted {
            if present.range(start..).count() as i64 != end - start {
                self.violation(format!(
                    "{at} has {} records from {start} to {end}",
                    present.len()
                ));
            }
            return;
        }
        self.check_compacted(now, place, &rules, start, &present);
    }

    /// Checks that each key has its newest value. A tombstone may be removed, but not too early, and never before the value that it deletes.
    fn check_compacted(
        &mut self,
        now: Duration,
        place: Place,
        rules: &TopicRules,
        start: i64,
        present: &BTreeMap<i64, &ReadRecord>,
    ) {
        let at = self.where_is(place);
        let known = self.partition(place).map(|it| it.known.clone());
        let known = known.unwrap_or_default();
        let mut newest: BTreeMap<Vec<u8>, (i64, ValueId)> = BTreeMap::new();
        for (&offset, &id) in known.range(start..) {
            if let Some(key) = &self.values[&id].key {
                newest.insert(key.clone(), (offset, id));
            }
        }
        for (key, (offset, id)) in newest {
            if present.contains_key(&offset) {
                continue;
            }
            let value = self.values[&id].clone();
            let key_text = String::from_utf8_lossy(&key).into_owned();
            let is_tombstone = value.len.is_none();
            let age = now.saturating_sub(value.sent);
            // An unacknowledged tombstone may have deleted the value, and then expired itself. It was sent later, or its batch arrived later.
            let has_arrived_later = |tombstone: &Value| {
                let mut later = known.range(offset + 1..).map(|(_, id)| &self.values[id]);
                let is_of_its_batch =
                    |it: &Value| (it.producer, it.sent) == (tombstone.producer, tombstone.sent);
                !is_of_its_batch(&value) && later.any(is_of_its_batch)
            };
            let may_be_deleted = self.values.iter().any(|(&other, it)| {
                let is_its = it.place == place && it.key.as_ref() == Some(&key);
                let is_open_tombstone = is_its && it.len.is_none() && it.fate == Fate::Unknown;
                is_open_tombstone && (other > id || has_arrived_later(it))
            });
            if may_be_deleted {
                continue;
            }
            if !is_tombstone {
                self.violation(format!(
                    "compaction: value {id}, the newest of key {key_text}, is gone from {offset} of {at}"
                ));
            } else if age < rules.delete_retention
                && rules.retention.is_none()
                && self.clock_jumped.is_none_or(|at| at < value.sent)
            {
                self.violation(format!(
                    "compaction: the tombstone {id} of key {key_text} is gone from {offset} of {at} after {age:?}"
                ));
            }
            let older = present
                .range(..offset)
                .find(|(_, it)| it.key.as_deref() == Some(&key));
            if let Some((older, _)) = older {
                self.violation(format!(
                    "compaction: the key {key_text} came back: {older} of {at} stands, the tombstone at {offset} does not"
                ));
            }
        }
    }
}
