//! One ACL, and the filters that select ACLs. The numbers and names are Kafka's (KIP-140, KIP-290).

use std::fmt;

/// Defines an enum whose variants have a number on the wire and a name in Kafka's tools. The order of the variants is part of the metadata
/// log's file format, so a new variant goes last.
macro_rules! coded_enum {
    ($name:ident { $($variant:ident = $code:literal,)* }) => {
        #[derive(
            Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord,
            rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
        )]
        pub enum $name {
            $($variant,)*
        }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            pub fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|value| value.code() == code)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self, f)
            }
        }
    };
}

coded_enum!(ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
});

coded_enum!(PatternType {
    Literal = 3,
    Prefixed = 4,
});

coded_enum!(Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
});

coded_enum!(Permission {
    Deny = 2,
    Allow = 3,
});

/// Allows or denies one operation on the resources that a pattern matches, for one principal from some hosts.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: String,
    /// The principal, as `TYPE:NAME`. `User:*` matches every user.
    pub principal: String,
    /// An IP address, a CIDR range or `*`.
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl {
    /// As a host or a literal name, matches every host or name.
    pub const WILDCARD: &str = "*";
    pub const EVERY_USER: &str = "User:*";
    /// The name of the only resource of type [`ResourceType::Cluster`].
    pub const CLUSTER_NAME: &str = "kafka-cluster";

    pub fn text_bytes(&self) -> usize {
        self.name.len() + self.principal.len() + self.host.len()
    }

    fn applies_to(&self, resource_name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == resource_name || self.name == Self::WILDCARD,
            PatternType::Prefixed => resource_name.starts_with(&self.name),
        }
    }
}

/// How a filter compares its name with the pattern of an ACL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of any type with exactly this name.
    #[default]
    Any,
    /// Every pattern that applies to the resource of this name, including prefixes and the wildcard.
    Match,
    /// Patterns of one type with exactly this name.
    Only(PatternType),
}

impl PatternFilter {
    pub fn code(self) -> i8 {
        match self {
            Self::Any => AclFilter::ANY_CODE,
            Self::Match => 2,
            Self::Only(pattern_type) => pattern_type.code(),
        }
    }

    pub fn from_code(code: i8) -> Option<Self> {
        let mut wide = [Self::Any, Self::Match].into_iter();
        wide.find(|filter| filter.code() == code)
            .or(PatternType::from_code(code).map(Self::Only))
    }
}

/// Selects ACLs. A field that is `None` matches every value. Principals, hosts and operations are compared without wildcards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// The number on the wire for an enum field that matches every value.
    pub const ANY_CODE: i8 = 1;

    pub fn matches(&self, acl: &Acl) -> bool {
        fn accepts<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == value)
        }
        let matches_pattern = match self.pattern {
            PatternFilter::Any => accepts(&self.name, &acl.name),
            PatternFilter::Match => self.name.as_ref().is_none_or(|name| acl.applies_to(name)),
            PatternFilter::Only(pattern_type) => {
                pattern_type == acl.pattern_type && accepts(&self.name, &acl.name)
            }
        };
        accepts(&self.resource_type, &acl.resource_type)
            && accepts(&self.operation, &acl.operation)
            && accepts(&self.permission, &acl.permission)
            && matches_pattern
            && accepts(&self.principal, &acl.principal)
            && accepts(&self.host, &acl.host)
    }
}
