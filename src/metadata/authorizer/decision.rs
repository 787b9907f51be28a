//! The rights of one client on one resource.
//!
//! The first rule that applies decides:
//! 1. If neither the node nor the cluster has an authorizer, and for a super user, everything is
//!    allowed.
//! 2. If no ACL of any principal applies to the resource, `allow.everyone.if.no.acl.found` decides.
//! 3. An ACL that denies the operation denies it.
//! 4. An ACL that allows the operation, or an operation that implies it, allows it.
//! 5. The operation is denied.

use std::net::IpAddr;

use super::host_pattern::HostPattern;
use crate::{
    Acl, AclPolicy, Acls, MetadataImage, Operation, PatternAcls, PatternType, Permission,
    ResourceType,
};
use corelog_base::config::AuthorizerConfig;
use corelog_base::model::Principal;

/// A resource to authorize an operation on. The resource need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    Cluster,
}

impl<'a> Resource<'a> {
    pub fn type_and_name(self) -> (ResourceType, &'a str) {
        match self {
            Self::Topic(name) => (ResourceType::Topic, name),
            Self::Group(name) => (ResourceType::Group, name),
            Self::TransactionalId(name) => (ResourceType::TransactionalId, name),
            Self::Cluster => (ResourceType::Cluster, Acl::CLUSTER_NAME),
        }
    }
}

/// A set of ACL operations, as a bit mask. An operation's bit position is its code in Kafka's `AclOperation`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights(u16);

impl Rights {
    pub const ALL: Self = Self(u16::MAX);
    pub const NONE: Self = Self(0);

    pub fn includes(self, operation: Operation) -> bool {
        self.0 & bit(operation) != 0
    }
}

fn bit(operation: Operation) -> u16 {
    1 << operation.code()
}

/// Whether `principal`, connected from `host`, may perform `operation` on `resource`.
pub fn allows(
    image: &MetadataImage,
    config: &AuthorizerConfig,
    principal: &Principal,
    host: IpAddr,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    let authorizer = Authorizer {
        acls: image.acls(),
        config,
        principal,
        host,
    };
    authorizer.rights_on(resource).includes(operation)
}

/// The inputs of all authorization decisions about one client.
#[derive(Clone, Copy)]
pub struct Authorizer<'a> {
    pub acls: &'a Acls,
    /// This node's configs. The cluster's [`AclPolicy`] can make them stricter.
    pub config: &'a AuthorizerConfig,
    pub principal: &'a Principal,
    pub host: IpAddr,
}

impl<'a> Authorizer<'a> {
    pub fn rights_on(&self, resource: Resource<'_>) -> Rights {
        let (resource_type, name) = resource.type_and_name();
        self.rights_on_names(resource_type, &[name])
    }

    /// The client's rights on a resource that has several names, such as a schema subject and its topic. The ACLs of all names apply, so a
    /// denial for one name holds for the others.
    pub fn rights_on_names(&self, resource_type: ResourceType, names: &[&str]) -> Rights {
        let cluster = match self.acls.policy() {
            AclPolicy::Enforced(config) => Some(config),
            AclPolicy::Undeclared | AclPolicy::Off => None,
        };
        let config = cluster
            .filter(|_| !self.config.is_enabled)
            .unwrap_or(self.config);
        let is_super_user = |user: &String| user == self.principal.as_str();
        if !self.acls.are_enforced(config) || config.super_users.iter().any(is_super_user) {
            return Rights::ALL;
        }
        let mut patterns = (names.iter())
            .flat_map(|name| self.acls.applying_to(resource_type, name))
            .peekable();
        let allows_without_acl = config.is_enabled
            && config.allows_without_acl
            && cluster.is_none_or(|cluster| cluster.allows_without_acl);
        if patterns.peek().is_none() && allows_without_acl {
            return Rights::ALL;
        }
        self.rights_from(patterns)
    }

    /// Whether the client may write to at least one topic name, existing or not. That is the only right that an idempotent producer needs (KIP-679).
    pub fn may_write_some_topic(&self) -> bool {
        let may_write = |name| {
            self.rights_on(Resource::Topic(name))
                .includes(Operation::Write)
        };
        let leaves_a_topic = |acl: &'a Acl| match acl.pattern_type {
            PatternType::Literal => may_write(&acl.name),
            // Ignore ACLs on literal names here: denying one literal name still leaves the other names with this prefix writable.
            PatternType::Prefixed => {
                let wildcard = self.acls.applying_to(ResourceType::Topic, "");
                let prefixes = self.acls.prefixes_of(ResourceType::Topic, &acl.name);
                self.rights_from(wildcard.chain(prefixes))
                    .includes(Operation::Write)
            }
        };
        // No ACL has an empty name, so the empty name stands for a topic to which only the wildcard applies.
        may_write("")
            || self.acls.iter().any(|acl| {
                acl.resource_type == ResourceType::Topic
                    && [self.principal.as_str(), Acl::EVERY_USER].contains(&acl.principal.as_str())
                    && leaves_a_topic(acl)
            })
    }

    fn rights_from(&self, patterns: impl Iterator<Item = &'a PatternAcls>) -> Rights {
        let (mut allowed, mut denied) = (0, 0);
        for pattern in patterns {
            let own = pattern.of_principal(self.principal.as_str());
            for acl in own.chain(pattern.of_principal(Acl::EVERY_USER)) {
                if !acl
                    .host
                    .parse()
                    .is_ok_and(|host: HostPattern| host.matches(self.host))
                {
                    continue;
                }
                let named = match acl.operation {
                    Operation::All => Rights::ALL.0,
                    operation => bit(operation),
                };
                match acl.permission {
                    Permission::Allow => {
                        allowed |= named | implied_by(acl.operation).map_or(0, bit)
                    }
                    Permission::Deny => denied |= named,
                }
            }
        }
        Rights(allowed & !denied)
    }
}

/// The operation that an ACL allowing `operation` also allows. Denials imply nothing: denying Read does not deny Describe.
fn implied_by(operation: Operation) -> Option<Operation> {
    match operation {
        Operation::Read | Operation::Write | Operation::Delete | Operation::Alter => {
            Some(Operation::Describe)
        }
        Operation::AlterConfigs => Some(Operation::DescribeConfigs),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, SecurityRecord};

    /// Each ACL is `PERMISSION USER HOST OPERATION TOPIC`. A topic that ends in `-` is a prefix.
    fn image_with(acls: &[&str]) -> MetadataImage {
        let records = acls.iter().map(|text| {
            let words: Vec<_> = text.split(' ').collect();
            let operation = Operation::ALL
                .iter()
                .find(|operation| operation.to_string() == words[3]);
            let acl = Acl {
                resource_type: ResourceType::Topic,
                pattern_type: PatternType::ALL[usize::from(words[4].ends_with('-'))],
                name: words[4].into(),
                principal: format!("User:{}", words[1]),
                host: words[2].into(),
                operation: *operation.unwrap(),
                permission: Permission::ALL[usize::from(words[0] == "allow")],
            };
            SecurityRecord::AclAdded(acl).into()
        });
        let image = MetadataImage::new(ClusterId::from_bits(1));
        image.apply(&records.collect::<Vec<_>>()).unwrap()
    }

    fn ask<T>(
        user: &str,
        acls: &[&str],
        allows_without_acl: bool,
        question: impl Fn(Authorizer<'_>) -> T,
    ) -> T {
        question(Authorizer {
            acls: image_with(acls).acls(),
            config: &AuthorizerConfig {
                is_enabled: true,
                super_users: vec!["User:root".into()],
                allows_without_acl,
            },
            principal: &Principal::user(user),
            host: "10.0.0.1".parse().unwrap(),
        })
    }

    fn rights(user: &str, acls: &[&str], allows_without_acl: bool) -> Rights {
        ask(user, acls, allows_without_acl, |authorizer| {
            authorizer.rights_on(Resource::Topic("a-b"))
        })
    }

    #[test]
    fn a_denial_beats_a_grant_and_only_grants_imply_operations() {
        use Operation::*;
        let cases: &[(&[&str], &[Operation])] = &[
            (&[], &[]),
            (&["allow ann * Read a-b"], &[Read, Describe]),
            (
                &["allow * * AlterConfigs *"],
                &[AlterConfigs, DescribeConfigs],
            ),
            (&["allow ann 10.0.0.0/8 Create a-"], &[Create]),
            (
                &[
                    "allow ann 10.0.0.2 Read a-b",
                    "allow ann localhost Read a-b",
                ],
                &[],
            ),
            (
                &[
                    "allow bob * Read a-b",
                    "allow ann * Read a",
                    "allow ann * Read a-b-",
                ],
                &[],
            ),
            (&["allow ann * Read a-b", "deny * * Read a-"], &[Describe]),
            (
                &["allow ann * Write a-b", "deny ann * Describe *"],
                &[Write],
            ),
            (&["allow ann * Read a-b", "deny ann 10.0.0.1 All *"], &[]),
        ];
        for (acls, expected) in cases {
            let expected = expected.iter().copied().map(bit).sum();
            assert_eq!(rights("ann", acls, false), Rights(expected), "{acls:?}");
        }
        assert_eq!(rights("ann", &["allow ann * All a-"], false), Rights::ALL);
        assert_eq!(rights("root", &["deny * * All *"], false), Rights::ALL);
    }

    #[test]
    fn allow_everyone_covers_only_resources_without_any_acl() {
        assert_eq!(
            rights("ann", &["allow bob * Read other"], true),
            Rights::ALL
        );
        for acl in [
            "allow bob * Read a-b",
            "deny bob * Read a-",
            "allow bob * Read *",
        ] {
            assert_eq!(rights("ann", &[acl], true), Rights::NONE);
        }
    }

    #[test]
    fn writing_some_topic_needs_a_grant_that_no_denial_covers() {
        let cases: &[(&[&str], bool)] = &[
            (&["allow ann * Read a", "allow bob * Write a"], false),
            (&["allow ann * Write a"], true),
            (&["allow * * All *", "deny ann * Write a-"], true),
            (&["allow ann * Write a-b", "deny ann * Write a-"], false),
            (&["allow ann * Write a-b-", "deny ann * Write a-"], false),
            (&["allow ann * Write a-", "deny ann * Write a-b"], true),
            (&["allow ann * Write a-", "deny ann * All *"], false),
        ];
        for (acls, expected) in cases {
            let may = ask("ann", acls, false, |authorizer| {
                authorizer.may_write_some_topic()
            });
            assert_eq!(may, *expected, "{acls:?}");
        }
    }
}
