//! What a broker's acknowledgement promises, judged by its configs.

/// Whether an ack waits for an fdatasync. `None` if the configs do not show it. `stands_alone` means
/// `acks=all` with one replica, which Corelog syncs and Kafka does not.
pub fn syncs_before_ack(
    config: impl Fn(&str) -> Option<String>,
    stands_alone: bool,
) -> Option<bool> {
    let is_on = |name| config(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let syncs_alone = stands_alone && is_on("flush.only.replica") && !is_on("write.caching");
    Some(config("flush.messages")? == "1" || syncs_alone)
}

/// Completes a sentence that begins with a side of a comparison.
pub fn promise(is_synced: bool) -> &'static str {
    if is_synced {
        "syncs before the ack, so a power loss takes nothing that it has acknowledged"
    } else {
        "does not sync before the ack, so a power loss on all replicas can take acknowledged writes"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_corelog_syncs_acks_all_on_one_replica_by_default() {
        let syncs = |configs: &[(&str, &str)], stands_alone| {
            let config = |name: &str| {
                Some(
                    configs
                        .iter()
                        .find(|(known, _)| *known == name)?
                        .1
                        .to_owned(),
                )
            };
            syncs_before_ack(config, stands_alone)
        };
        let (kafka, corelog) = (
            ("flush.messages", "9223372036854775807"),
            ("flush.only.replica", "true"),
        );
        assert_eq!(syncs(&[kafka], true), Some(false));
        assert_eq!(syncs(&[kafka, corelog], true), Some(true));
        assert_eq!(syncs(&[kafka, corelog], false), Some(false));
        assert_eq!(
            syncs(&[kafka, corelog, ("write.caching", "true")], true),
            Some(false)
        );
        assert_eq!(syncs(&[("flush.messages", "1")], false), Some(true));
        assert_eq!(syncs(&[], true), None);
    }
}
