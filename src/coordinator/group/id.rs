//! Identifiers of groups, members and generations.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// Defines a string id that a client chooses or is assigned. Such an id never becomes part of a file path.
macro_rules! name_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            pub fn new(name: &str) -> Self {
                Self(name.into())
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    };
}

name_type!(
    /// A consumer group's name (`group.id`).
    GroupId
);

name_type!(
    /// The id that the coordinator assigns to a member: the client id, or a static member's instance id, with a random suffix. Empty in
    /// a request if the member has no id yet.
    MemberId
);

name_type!(
    /// The id that a static member keeps across restarts (`group.instance.id`, KIP-345).
    InstanceId
);

impl GroupId {
    /// Returns the id as a shared string, without copying the text.
    pub fn shared(&self) -> Arc<str> {
        self.0.clone()
    }
}

impl MemberId {
    /// Whether the id is empty: the member has no id yet, or a commit comes from a client outside the group.
    pub fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }
}

/// A group's generation id. It starts at 1 and increases with each completed rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub i32);

impl Generation {
    /// The generation in a commit from a client that is not a member of the group.
    pub const NONE: Self = Self(-1);
    /// The generation of a group that has not completed its first rebalance.
    pub const BEFORE_FIRST: Self = Self(0);

    /// Wraps around to 1, so that a generation is never negative.
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(1))
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An epoch of the consumer protocol (KIP-848): a group epoch, an assignment epoch or a member epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberEpoch(pub i32);

impl MemberEpoch {
    /// In a request: the member joins or rejoins.
    pub const JOIN: Self = Self(0);
    /// In a request: the member leaves.
    pub const LEAVE: Self = Self(-1);
    /// A static member has left temporarily. Its partitions stay reserved until its session times out.
    pub const STATIC_LEAVE: Self = Self(-2);
    /// The epoch of a new group. It is above `JOIN`, so a member can take it before the first assignment.
    pub const FIRST: Self = Self(1);

    /// The next epoch. On overflow it wraps to 1, because 0 and negative epochs mean join and leave.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(1))
    }
}
