//! A group's lag in each of its topics, so that a page can add up the topics that its viewer sees.

use std::collections::BTreeMap;

use crate::viewer::Viewer;
use corelog_client::lag::{Lag, Lags};
use corelog_client::share::{ShareOffsets, Totals};

/// The lag in one topic or in several.
#[derive(Clone, Copy, Debug, Default)]
pub struct LagTotal {
    pub lag: Lag,
    /// Only a share group has these counts.
    pub share: Totals,
}

/// Has an entry for each topic that the group reads.
#[derive(Clone, Debug, Default)]
pub struct LagByTopic(BTreeMap<String, LagTotal>);

impl LagByTopic {
    pub(super) fn of(lags: &Lags, share: Option<&ShareOffsets>) -> Self {
        let topics = lags.by_topic().into_iter().map(|(topic, lag)| {
            let share = share.map(|offsets| offsets.of_topic(topic).totals());
            let share = share.unwrap_or_default();
            (topic.to_owned(), LagTotal { lag, share })
        });
        Self(topics.collect())
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn visible_to(&self, viewer: &Viewer) -> LagTotal {
        let add = |one: Option<i64>, other: Option<i64>| Some(one?.saturating_add(other?));
        let counted = self.0.iter().filter(|(topic, _)| viewer.sees_topic(topic));
        let total = counted.map(|(_, part)| *part).reduce(|sum, part| LagTotal {
            lag: sum.lag.plus(part.lag),
            share: Totals {
                redeliveries: add(sum.share.redeliveries, part.share.redeliveries),
                given_up: add(sum.share.given_up, part.share.given_up),
            },
        });
        total.unwrap_or_default()
    }
}
