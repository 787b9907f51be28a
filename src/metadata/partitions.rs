//! The partitions of one topic, stored so that two versions of the topic share most of them.

use std::iter::FlatMap;
use std::ops::Index;
use std::sync::Arc;
use std::{fmt, slice};

use super::partition::Partition;

/// Partitions are stored in copy-on-write arrays ("chunks") of this length. Changing a partition copies its chunk and one pointer per chunk.
const CHUNK_PARTITIONS: usize = 64;

type Chunk = Arc<Vec<Partition>>;

pub type Iter<'a> =
    FlatMap<slice::Iter<'a, Chunk>, &'a [Partition], fn(&'a Chunk) -> &'a [Partition]>;

/// A list that is indexed by partition number. Every chunk but the last is full, and no chunk is empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Partitions {
    chunks: Vec<Chunk>,
}

impl Partitions {
    pub fn len(&self) -> usize {
        self.chunks.last().map_or(0, |last| {
            (self.chunks.len() - 1) * CHUNK_PARTITIONS + last.len()
        })
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn get(&self, index: usize) -> Option<&Partition> {
        self.chunks
            .get(index / CHUNK_PARTITIONS)?
            .get(index % CHUNK_PARTITIONS)
    }

    pub fn first(&self) -> Option<&Partition> {
        self.get(0)
    }

    pub fn iter(&self) -> Iter<'_> {
        self.chunks.iter().flat_map(|chunk| chunk.as_slice())
    }

    pub(super) fn get_mut(&mut self, index: usize) -> Option<&mut Partition> {
        let chunk = self.chunks.get_mut(index / CHUNK_PARTITIONS)?;
        Arc::make_mut(chunk).get_mut(index % CHUNK_PARTITIONS)
    }

    /// The partitions that may differ from those in `other`, each with its index. Skips the chunks (arrays of partitions) that both lists share.
    pub(super) fn unshared_with<'a>(
        &'a self,
        other: Option<&'a Self>,
    ) -> impl Iterator<Item = (usize, &'a Partition)> {
        let is_shared = move |number: usize, chunk: &Chunk| {
            let others = other.and_then(|other| other.chunks.get(number));
            others.is_some_and(|others| Arc::ptr_eq(others, chunk))
        };
        let chunks = self.chunks.iter().enumerate();
        chunks
            .filter(move |(number, chunk)| !is_shared(*number, chunk))
            .flat_map(|(number, chunk)| (number * CHUNK_PARTITIONS..).zip(chunk.iter()))
    }
}

impl Extend<Partition> for Partitions {
    fn extend<I: IntoIterator<Item = Partition>>(&mut self, partitions: I) {
        let mut partitions = partitions.into_iter().peekable();
        while partitions.peek().is_some() {
            let unfinished = self.chunks.pop_if(|last| last.len() < CHUNK_PARTITIONS);
            let mut chunk = unfinished.map(Arc::unwrap_or_clone).unwrap_or_default();
            chunk.extend(partitions.by_ref().take(CHUNK_PARTITIONS - chunk.len()));
            chunk.shrink_to_fit();
            self.chunks.push(Arc::new(chunk));
        }
    }
}

impl FromIterator<Partition> for Partitions {
    fn from_iter<I: IntoIterator<Item = Partition>>(partitions: I) -> Self {
        let mut all = Self::default();
        all.extend(partitions);
        all
    }
}

impl<'a> IntoIterator for &'a Partitions {
    type Item = &'a Partition;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl Index<usize> for Partitions {
    type Output = Partition;

    fn index(&self, index: usize) -> &Partition {
        &self.chunks[index / CHUNK_PARTITIONS][index % CHUNK_PARTITIONS]
    }
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::NodeId;

    fn numbered(number: usize) -> Partition {
        Partition::new(vec![NodeId(number as i32)])
    }

    #[test]
    fn a_list_that_grew_in_steps_equals_one_that_was_built_at_once() {
        let mut grown = Partitions::default();
        for count in [0, 1, 63, 64, 65, 200] {
            grown.extend((grown.len()..count).map(numbered));
            assert_eq!(grown, (0..count).map(numbered).collect());
            assert_eq!(
                (grown.len(), grown.iter().count(), grown.get(count)),
                (count, count, None)
            );
            assert!((0..count).all(|index| grown[index] == numbered(index)));
        }
    }

    #[test]
    fn a_change_unshares_only_its_own_chunk() {
        let before: Partitions = (0..10_000).map(numbered).collect();
        let mut after = before.clone();
        after.get_mut(130).unwrap().partition_epoch += 1;
        let unshared = after.unshared_with(Some(&before)).map(|(index, _)| index);
        assert!(unshared.eq(128..192));
        assert_eq!(before[130], numbered(130));
    }
}
