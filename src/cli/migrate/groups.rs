//! Checks the protocols that groups use, and the features that enable other protocols.

use std::collections::BTreeMap;

use super::findings::{Area, Findings, Verdict};
use corelog_client::groups::ListedGroup;
use corelog_coordinator::group::GROUP_NAME_BYTES_MAX;

/// Corelog has these features, or they concern only the brokers.
const FEATURES_WITHOUT_LOSS: [&str; 6] = [
    "corelog.level",
    "eligible.leader.replicas.version",
    "group.version",
    "kraft.version",
    "metadata.version",
    "transaction.version",
];

pub(super) fn check_groups(groups: &[ListedGroup], findings: &mut Findings) {
    findings.checked(Area::Groups, groups.len());
    for ListedGroup {
        group, group_type, ..
    } in groups
    {
        findings.limit(
            Area::Groups,
            group,
            "bytes in the name",
            group.len(),
            GROUP_NAME_BYTES_MAX,
        );
        let protocol = group_type.to_ascii_lowercase();
        let remedy = match protocol.as_str() {
            "" | "classic" | "consumer" => continue,
            "streams" => "restart the members with group.protocol=classic",
            _ => "use a consumer group instead, or keep this application on Kafka",
        };
        let problem = format!("Corelog does not support the {protocol} group protocol");
        findings.add(Verdict::Refused, Area::Groups, group, &problem, remedy);
    }
}

pub(super) fn check_features(features: &BTreeMap<String, i16>, findings: &mut Findings) {
    findings.checked(Area::Features, features.len());
    for (name, &level) in features {
        if level > 0 && !FEATURES_WITHOUT_LOSS.contains(&name.as_str()) {
            findings.add(
                Verdict::Differs,
                Area::Features,
                &format!("{name}={level}"),
                "Corelog lacks these features",
                "keep clients from starting to use them; groups that already do are listed as refused",
            );
        }
    }
}
