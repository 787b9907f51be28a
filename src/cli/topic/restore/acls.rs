//! Keeps a topic that is restored under another name as protected as its old name is.

use corelog_client::acls::{Acl, AclFilter, PatternFilter, PatternType, Permission, ResourceType};
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;

use crate::cli::migrate::survey;
use crate::cli::print_notice;

/// Gives `to` the ACLs that apply to `from`. Call it before the topic or its schemas exist.
pub(super) fn follow_renaming(
    cluster: &mut Cluster,
    from: &str,
    to: &str,
) -> Result<(), ClientError> {
    if from == to {
        return Ok(());
    }
    let applying_to = |name: &str| AclFilter {
        resource_type: Some(ResourceType::Topic),
        pattern: PatternFilter::Match,
        name: Some(name.to_owned()),
        ..AclFilter::default()
    };
    let (old, new) = (applying_to(from), applying_to(to));
    let mut acls = survey::acls(cluster)?;
    acls.retain(|acl| old.matches(acl) && !new.matches(acl));
    // Denials come first, so an interruption leaves no client with more rights than the end does.
    for permission in [Permission::Deny, Permission::Allow] {
        let originals = acls.iter().filter(|acl| acl.permission == permission);
        let renamed = Vec::from_iter(originals.map(|acl| Acl {
            pattern_type: PatternType::Literal,
            name: to.to_owned(),
            ..acl.clone()
        }));
        if !renamed.is_empty() {
            cluster
                .create_acls(&renamed)?
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
    }
    if !acls.is_empty() {
        print_notice(&format!("'{to}' gets the ACLs of '{from}'"));
    }
    Ok(())
}
