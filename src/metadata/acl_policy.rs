//! Whether and how ACLs apply in the whole cluster, derived from what the brokers declare.

use super::image::MetadataImage;
use corelog_base::config::AuthorizerConfig;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AclPolicy {
    /// No broker has declared anything. Brokers up to release 0.5.0 never do, so stored ACLs are
    /// the only sign of their authorizers. Such ACLs apply, without super users.
    #[default]
    Undeclared,
    /// No registered broker has an authorizer, and one has turned it off by name.
    Off,
    /// What all brokers with an authorizer allow.
    Enforced(AuthorizerConfig),
}

impl AclPolicy {
    /// The registered brokers decide. If none of them has declared anything, the broker that was
    /// removed last does, because replacing the brokers must not turn ACLs off.
    pub(super) fn derive(image: &MetadataImage) -> Self {
        let of_brokers = |are_registered: bool| {
            image
                .declarations()
                .filter(|(node, _)| image.nodes().broker(*node).is_some() == are_registered)
                .filter_map(|(_, configs)| AuthorizerConfig::from_declaration(configs))
                .fold(Self::Undeclared, Self::with)
        };
        match of_brokers(true) {
            Self::Undeclared => of_brokers(false),
            policy => policy,
        }
    }

    fn with(self, declared: AuthorizerConfig) -> Self {
        match self {
            Self::Enforced(mut common) => {
                if declared.is_enabled {
                    common.allows_without_acl &= declared.allows_without_acl;
                    (common.super_users).retain(|user| declared.super_users.contains(user));
                }
                Self::Enforced(common)
            }
            Self::Undeclared | Self::Off if declared.is_enabled => Self::Enforced(declared),
            Self::Undeclared | Self::Off => Self::Off,
        }
    }
}
