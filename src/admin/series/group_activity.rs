//! Remembers when each group was last in use, so that abandoned groups cannot displace live ones
//! from `/metrics`. Members alone do not tell: a consumer that assigns its own partitions is no
//! member, and the lag of a group matters most just after its last member has died.

use std::collections::HashMap;
use std::sync::Arc;

use corelog_base::metrics::ShardSample;

#[derive(Default)]
pub(super) struct GroupActivity {
    collection_count: u64,
    groups: HashMap<Arc<str>, Seen>,
}

struct Seen {
    offset_sum: i64,
    last_active: Option<u64>,
}

impl GroupActivity {
    /// Takes the latest sample of every shard, and forgets the groups that are in none of them.
    pub(super) fn observe(&mut self, samples: &[Arc<ShardSample>]) {
        self.collection_count += 1;
        let mut groups = HashMap::with_capacity(self.groups.len());
        for group in samples.iter().flat_map(|sample| &sample.groups) {
            let offsets = group
                .offsets
                .iter()
                .map(|(_, at)| at.offset.0 ^ at.finished_count);
            let offset_sum = offsets.fold(0, i64::wrapping_add);
            let before = self.groups.get(&group.id);
            let has_moved = before.is_some_and(|before| before.offset_sum != offset_sum);
            let last_active = if group.member_count > 0 || has_moved {
                Some(self.collection_count)
            } else {
                before.and_then(|before| before.last_active)
            };
            groups.insert(
                group.id.clone(),
                Seen {
                    offset_sum,
                    last_active,
                },
            );
        }
        self.groups = groups;
    }

    /// The number of the last collection in which the group had members or changed offsets.
    pub(super) fn last_active(&self, id: &str) -> Option<u64> {
        self.groups.get(id)?.last_active
    }
}
