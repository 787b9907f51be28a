//! What all nodes have shown so far, and the rules that each new view is held to.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog::controller::ClusterView;
use corelog::metadata::{DirectoryId, ImageVersion, MetadataImage};
use corelog::model::NodeId;

#[derive(Default)]
pub struct Watcher {
    leaders: BTreeMap<u64, NodeId>,
    images: BTreeMap<ImageVersion, Arc<MetadataImage>>,
    /// Over restarts.
    last_views: BTreeMap<DirectoryId, Arc<ClusterView>>,
}

impl Watcher {
    pub fn term_count(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// The directory was set back on purpose.
    pub fn forget(&mut self, directory: DirectoryId) {
        self.last_views.remove(&directory);
    }

    pub fn see(&mut self, view: &Arc<ClusterView>) -> Result<(), String> {
        let (node, term, version) = (view.node, view.term, view.image.version());
        if self
            .images
            .values()
            .next()
            .is_some_and(|it| it.cluster_id() != view.image.cluster_id())
        {
            return Err(format!("a second cluster is formed at node {node}"));
        }
        if let Some(leader) = view.leader
            && *self.leaders.entry(term).or_insert(leader) != leader
        {
            return Err(format!("two controllers lead in term {term}"));
        }
        if let Some(last) = self.last_views.insert(view.directory, view.clone()) {
            if version < last.image.version() || term < last.term {
                return Err(format!(
                    "version or term go back at node {node}, to {version:?} and {term}"
                ));
            }
            if term == last.term && last.vote != 0 && view.vote != last.vote {
                return Err(format!(
                    "a vote is taken back by node {node} in term {term}"
                ));
            }
            if Arc::ptr_eq(&last.image, &view.image) {
                return Ok(());
            }
        }
        if *self
            .images
            .entry(version)
            .or_insert_with(|| view.image.clone())
            != view.image
        {
            return Err(format!(
                "images differ at {version:?}: node {node} has another one"
            ));
        }
        self.images
            .range(..version)
            .next_back()
            .map_or(Ok(()), |(_, before)| check_leaders(before, &view.image))
    }
}

/// A leader epoch belongs to one life of one broker, which is not fenced.
fn check_leaders(before: &MetadataImage, after: &MetadataImage) -> Result<(), String> {
    for (id, partition) in after.topics().flat_map(|it| it.partitions_from(0)) {
        let Some(leader) = partition.leader else {
            continue;
        };
        if !after.nodes().serves(leader) {
            return Err(format!("a fenced broker leads {id}"));
        }
        let has_returned = before.nodes().broker(leader) != after.nodes().broker(leader);
        if has_returned
            && before
                .partition(id)
                .is_some_and(|it| it.leader_epoch >= partition.leader_epoch)
        {
            return Err(format!("a leader epoch outlives its broker at {id}"));
        }
    }
    Ok(())
}
