//! Chooses the log directory of a new replica.
//!
//! Each directory has a weight, from its free space. A topic's replicas spread over the directories in proportion to the weights, because
//! its partitions usually have equal loads. Among the directories that are below their share of the topic, the one with the fewest replicas
//! for its weight wins.

use super::table::LogDirIndex;

/// The weight of the directory with the most free space. Weights are this coarse so that disks with similar free space get exactly equal shares.
const WEIGHT_MAX: u64 = 8;

/// A candidate log directory for a new replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    pub index: LogDirIndex,
    /// The free space until the disk reaches `log.dirs.high.watermark`.
    pub room_bytes: u64,
    pub topic_count: u64,
    pub replica_count: u64,
}

pub(super) fn choose(choices: &[Choice]) -> Option<LogDirIndex> {
    let most_bytes = choices.iter().map(|choice| choice.room_bytes).max()?;
    let weight = |choice: &Choice| {
        let share = choice.room_bytes as f64 / most_bytes.max(1) as f64;
        ((share * WEIGHT_MAX as f64).round() as u64).max(1)
    };
    let total_weight: u64 = choices.iter().map(weight).sum();
    let topic_count = 1 + choices.iter().map(|choice| choice.topic_count).sum::<u64>();
    let is_below_share =
        |choice: &&Choice| choice.topic_count * total_weight < topic_count * weight(choice);
    let load = |choice: &Choice| (choice.replica_count + 1) as f64 / weight(choice) as f64;
    let open = choices.iter().filter(is_below_share);
    Some(open.min_by(|a, b| load(a).total_cmp(&load(b)))?.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places topics with these partition counts. Returns each directory's number of replicas: of the last topic, and of all topics.
    fn place(room: &[u64], topics: &[u64]) -> (Vec<u64>, Vec<u64>) {
        let choice = |(position, room_bytes): (usize, &u64)| Choice {
            index: LogDirIndex::new(position),
            room_bytes: *room_bytes,
            topic_count: 0,
            replica_count: 0,
        };
        let mut choices: Vec<_> = room.iter().enumerate().map(choice).collect();
        for partition_count in topics {
            choices.iter_mut().for_each(|choice| choice.topic_count = 0);
            for _ in 0..*partition_count {
                let chosen = choose(&choices).unwrap().position();
                choices[chosen].topic_count += 1;
                choices[chosen].replica_count += 1;
            }
        }
        choices
            .iter()
            .map(|at| (at.topic_count, at.replica_count))
            .unzip()
    }

    #[test]
    fn disks_of_nearly_equal_room_get_equal_shares_of_each_topic() {
        let (of_topic, _) = place(&[1000, 990, 1010, 975], &[50, 1, 1, 3, 16]);
        assert_eq!(of_topic, [4, 4, 4, 4]);
    }

    #[test]
    fn a_disk_with_twice_the_room_gets_twice_the_replicas_also_of_topics_with_one_partition() {
        assert_eq!(place(&[2000, 1000], &[30]).1, [20, 10]);
        assert_eq!(place(&[2000, 1000], &[1; 30]).1, [20, 10]);
    }
}
