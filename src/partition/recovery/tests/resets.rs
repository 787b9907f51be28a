//! What a reset to the state in the remote store sets aside.

use std::time::Duration;

use super::model_log::ModelLog;
use crate::recovery::facts::{Configs, Disk, Facts, Metadata, Stream};
use crate::recovery::removal::{Cause, plan};
use corelog_base::model::{NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_metadata::{Nodes, Partition};
use corelog_storage::local_start::LocalStart;

fn set_aside_from(local: &str, high_watermark: i64, remote: &str, is_found: bool) -> Option<i64> {
    let (mut local, remote) = (ModelLog::parse(local), ModelLog::parse(remote));
    local.high_watermark = Offset(high_watermark);
    let id = TopicPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(0),
    };
    let start = Box::new(LocalStart {
        epochs: remote.epochs.clone(),
        ..LocalStart::without_state(id, remote.start..remote.end())
    });
    let facts = Facts {
        me: NodeId(1),
        log: local.facts(None),
        damage: None,
        disk: Disk::Free,
        leads_in: None,
        stream: Stream::default(),
        configs: Configs {
            allows_unclean_election: false,
            unclean_recovery_timeout: Some(Duration::ZERO),
            min_in_sync_count: 1,
            is_compacted: false,
        },
        is_stopping: false,
    };
    let metadata = Metadata {
        state: &Partition::new(vec![NodeId(1), NodeId(2)]),
        nodes: &Nodes::example(),
        remote: None,
    };
    let removal = plan(Cause::Reset { start, is_found }, &facts, metadata);
    removal.set_aside_from.map(|offset| offset.0)
}

#[test]
fn a_reset_deletes_only_stored_deleted_and_uncommitted_records() {
    for (local, high_watermark, remote, is_found, expected) in [
        ("001", 3, "00111", true, None),
        ("001", 3, "00111", false, Some(0)),
        ("001", 3, "--111", false, Some(2)),
        ("001", 3, "---11", false, None),
        ("0000", 2, "00111", true, None),
        ("0000", 3, "00111", true, Some(2)),
        // The store does not contradict the later records, so they may be committed.
        ("00111", 2, "001", true, Some(3)),
    ] {
        let found = set_aside_from(local, high_watermark, remote, is_found);
        assert_eq!(found, expected, "{local} to {remote}");
    }
}
