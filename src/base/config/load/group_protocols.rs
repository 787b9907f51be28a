//! Accepts the values of `group.coordinator.rebalance.protocols` that name a protocol which Corelog lacks.

use super::Given;
use crate::config::check::parse_list;
use crate::config::group_settings::PROTOCOLS;

impl Given {
    /// Kafka's default and many compose files list `streams`. No client can rely on it unnoticed,
    /// because the APIs of streams groups are not advertised.
    pub(super) fn drop_streams_protocol(&mut self) {
        let given = parse_list(self.settings.get(PROTOCOLS).unwrap_or_default());
        let (dropped, kept): (Vec<_>, Vec<_>) = given.partition(|name| *name == "streams");
        if !dropped.is_empty() {
            let kept = kept.join(",");
            self.settings.set(PROTOCOLS, &kept);
            self.warnings.push(format!(
                "ignoring streams in {PROTOCOLS}: streams groups are not supported, so Kafka \
                 Streams must use its default, group.protocol=classic"
            ));
        }
    }
}
