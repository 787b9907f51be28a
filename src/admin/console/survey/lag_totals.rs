//! A group's lag in each of its topics, so that a page can add up the topics that its viewer sees.

use std::collections::BTreeMap;

use crate::viewer::Viewer;
use corelog_client::share::Totals;

/// The lag in one topic or in several. A value is `None` if it is unknown in any partition, because
/// a partial sum would hide lag, or if there is no committed offset.
#[derive(Clone, Copy, Debug, Default)]
pub struct LagTotal {
    pub records: Option<i64>,
    /// The age of the oldest unconsumed batch.
    pub seconds: Option<f64>,
    /// Only a share group has these counts.
    pub share: Totals,
}

/// Has an entry for each topic with a committed offset.
#[derive(Clone, Debug, Default)]
pub struct LagByTopic(pub(super) BTreeMap<String, LagTotal>);

impl LagByTopic {
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn visible_to(&self, viewer: &Viewer) -> LagTotal {
        self.total(|topic| viewer.sees_topic(topic))
    }

    pub(super) fn total(&self, is_counted: impl Fn(&str) -> bool) -> LagTotal {
        let add = |one: Option<i64>, other: Option<i64>| Some(one?.saturating_add(other?));
        let counted = self.0.iter().filter(|(topic, _)| is_counted(topic));
        let total = counted.map(|(_, lag)| *lag).reduce(|sum, lag| LagTotal {
            records: add(sum.records, lag.records),
            seconds: sum
                .seconds
                .zip(lag.seconds)
                .map(|(one, other)| one.max(other)),
            share: Totals {
                redeliveries: add(sum.share.redeliveries, lag.share.redeliveries),
                given_up: add(sum.share.given_up, lag.share.given_up),
            },
        });
        total.unwrap_or_default()
    }
}
