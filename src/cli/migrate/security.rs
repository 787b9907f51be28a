//! Checks ACLs, SCRAM users and quotas.

use std::collections::{BTreeMap, BTreeSet};

use super::findings::{Area, Findings, Verdict};
use corelog_api::check_quota;
use corelog_client::acls::{Acl, Operation, ResourceType};
use corelog_client::quotas::{QuotaEntity, QuotaValues};
use corelog_client::users::UserCredential;
use corelog_controller::{
    ACL_BYTES_MAX, ACLS_MAX, ACLS_TEXT_BYTES_MAX, ENTRY_BYTES_MAX, QUOTA_ENTITIES_MAX,
    SCRAM_USERS_MAX,
};
use corelog_metadata::authorizer::{HostPattern, InvalidHost};
use corelog_sasl::scram;

const RUN_SCRIPT: &str = "run the output of `corelog migrate script` before the clients move";

pub(super) fn describe_acl(acl: &Acl) -> String {
    let Acl {
        resource_type,
        pattern_type,
        name,
        principal,
        host,
        operation,
        permission,
    } = acl;
    format!(
        "{permission} {principal} from {host} to {operation} {resource_type} {name} ({pattern_type})"
    )
}

pub(super) fn describe_entity(entity: &QuotaEntity) -> String {
    let parts = entity
        .iter()
        .map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(" ")
}

pub(super) fn check_acls(acls: &[Acl], findings: &mut Findings) {
    findings.checked(Area::Acls, acls.len());
    findings.limit(Area::Acls, "cluster", "ACLs", acls.len(), ACLS_MAX);
    let text_bytes = acls.iter().map(Acl::text_bytes).sum();
    findings.limit(
        Area::Acls,
        "cluster",
        "bytes in all ACLs",
        text_bytes,
        ACLS_TEXT_BYTES_MAX,
    );
    if !acls.is_empty() {
        let problem = "`corelog mirror` and MirrorMaker copy only some ACLs";
        findings.add(Verdict::Differs, Area::Acls, "cluster", problem, RUN_SCRIPT);
    }
    for acl in acls {
        let subject = describe_acl(acl);
        findings.limit(
            Area::Acls,
            &subject,
            "bytes in one ACL",
            acl.text_bytes(),
            ACL_BYTES_MAX,
        );
        let mut add = |verdict, problem: &str, remedy: &str| {
            findings.add(verdict, Area::Acls, &subject, problem, remedy)
        };
        if let Err(error) = acl.host.parse::<HostPattern>() {
            let verdict = if error == InvalidHost::Range {
                Verdict::Refused
            } else {
                Verdict::Differs
            };
            add(
                verdict,
                &error.to_string(),
                "replace the host with an address or a range",
            );
        }
        if !acl.principal.starts_with("User:") {
            let problem =
                "every principal in Corelog has the type User, so these ACLs match no client";
            add(
                Verdict::Differs,
                problem,
                "add an ACL for each user instead",
            );
        }
        if matches!(
            acl.resource_type,
            ResourceType::DelegationToken | ResourceType::User
        ) || acl.operation == Operation::TwoPhaseCommit
        {
            add(
                Verdict::Differs,
                "no API of Corelog uses these ACLs",
                "leave them out",
            );
        }
        if acl.operation == Operation::ClusterAction {
            let problem =
                "ClusterAction grants no access to topics, and Corelog's brokers need no ACLs";
            add(
                Verdict::Differs,
                problem,
                "grant Read on the topics if a client relies on it",
            );
        }
    }
}

pub(super) fn check_users(credentials: &[UserCredential], findings: &mut Findings) {
    let users: BTreeSet<&str> = credentials
        .iter()
        .map(|credential| credential.user.as_str())
        .collect();
    findings.checked(Area::Users, users.len());
    findings.limit(
        Area::Users,
        "cluster",
        "SCRAM users",
        users.len(),
        SCRAM_USERS_MAX,
    );
    let name_bytes_max = ENTRY_BYTES_MAX - scram::new_salt().len();
    for user in users {
        findings.limit(
            Area::Users,
            user,
            "bytes in the name",
            user.len(),
            name_bytes_max,
        );
        let problem = "SCRAM credentials cannot be read or mirrored";
        findings.add(
            Verdict::Differs,
            Area::Users,
            user,
            problem,
            "create each user with `corelog user create`",
        );
    }
}

pub(super) fn check_quotas(quotas: &BTreeMap<QuotaEntity, QuotaValues>, findings: &mut Findings) {
    findings.checked(Area::Quotas, quotas.len());
    findings.limit(
        Area::Quotas,
        "cluster",
        "quota entities",
        quotas.len(),
        QUOTA_ENTITIES_MAX,
    );
    for (entity, values) in quotas {
        let subject = describe_entity(entity);
        let name_bytes = entity.values().flatten().map(String::len).sum();
        findings.limit(
            Area::Quotas,
            &subject,
            "bytes in the names",
            name_bytes,
            ENTRY_BYTES_MAX,
        );
        for (key, &value) in values {
            match check_quota(entity, key, value) {
                Ok(()) => findings.add(
                    Verdict::Differs,
                    Area::Quotas,
                    &subject,
                    "quotas are not mirrored",
                    RUN_SCRIPT,
                ),
                Err(problem) => {
                    let remedy = "replace it with a quota that Corelog supports, or delete it";
                    findings.add(Verdict::Refused, Area::Quotas, &subject, &problem, remedy);
                }
            }
        }
    }
}
