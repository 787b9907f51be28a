//! Takes from a run's verdict whether the cluster kept up with a load of `reproduce`.

use crate::results::report::{ReasonKind, Sustainability};

/// Why the rate cannot last. None if the cluster kept up.
///
/// Two reasons do not count. `reproduce` judges failed records itself. And all its loads have
/// `acks=all`, so replicas fall behind only because it kills their brokers.
pub fn shortfall(verdict: &Sustainability) -> Option<String> {
    let texts = verdict.reasons.iter().filter_map(|reason| {
        let counts = !matches!(
            reason.kind,
            ReasonKind::Errors | ReasonKind::ReplicationBehind
        );
        counts.then_some(reason.text.as_str())
    });
    Some(Vec::from_iter(texts).join("; ")).filter(|text| !text.is_empty())
}
