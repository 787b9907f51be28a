//! One member of a classic group, with its protocols and pending requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::id::{InstanceId, MemberId};
use super::request::{JoinProtocol, JoinRequest};
use super::timers::Alarm;

/// One member of a classic group, with its pending requests. The member owns all its bytes, so it keeps no receive buffer alive.
#[derive(Debug)]
pub struct Member<T> {
    pub id: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocols: Protocols,
    pub assignment: Bytes,
    /// The member has not completed its first rebalance. It may not know its member id yet, so it cannot send heartbeats while it waits.
    pub is_new: bool,
    pub joining: Option<T>,
    pub syncing: Option<T>,
    pub session: Alarm,
}

impl<T> Member<T> {
    /// The estimated memory overhead of a member, in addition to its variable-length data.
    pub const FIXED_BYTES: usize = 512;

    pub fn new(id: MemberId, request: &JoinRequest) -> Self {
        Self {
            id,
            instance: request.instance.clone(),
            client_id: request.client_id.as_str().into(),
            client_host: request.client_host.as_str().into(),
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            protocols: Protocols::new(&request.protocols),
            assignment: Bytes::new(),
            is_new: true,
            joining: None,
            syncing: None,
            session: Alarm::default(),
        }
    }

    pub fn session_timeout(&self) -> Duration {
        millis(self.session_timeout_ms)
    }

    /// Whether the member has a pending JoinGroup or SyncGroup. Such a member need not send heartbeats.
    pub fn is_waiting(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// The estimated memory use of the member: its data plus `FIXED_BYTES`.
    pub fn bytes(&self) -> usize {
        let instance = self
            .instance
            .as_ref()
            .map_or(0, |instance| 3 * instance.as_str().len());
        Self::FIXED_BYTES
            + 3 * self.id.as_str().len()
            + instance
            + self.client_id.len()
            + self.client_host.len()
            + self.protocols.bytes()
            + self.assignment.len()
    }
}

/// Converts a timeout from a request. A negative timeout becomes zero.
pub fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// A member's protocols (assignors), each with its metadata, in order of preference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocols {
    list: Vec<(Arc<str>, Bytes)>,
}

impl Protocols {
    pub fn new(protocols: &[JoinProtocol]) -> Self {
        let own = |protocol: &JoinProtocol| {
            let metadata = Bytes::copy_from_slice(&protocol.metadata);
            (protocol.name.as_str().into(), metadata)
        };
        Self {
            list: protocols.iter().map(own).collect(),
        }
    }

    /// The protocols of a member that is loaded from the log, which stores only the metadata for the chosen protocol.
    pub fn chosen(name: &str, metadata: &[u8]) -> Self {
        Self {
            list: vec![(name.into(), Bytes::copy_from_slice(metadata))],
        }
    }

    /// Whether `protocols` has the same names and metadata, in the same order.
    pub fn same_as(&self, protocols: &[JoinProtocol]) -> bool {
        let same = |((name, metadata), other): (&(Arc<str>, Bytes), &JoinProtocol)| {
            **name == *other.name && *metadata == other.metadata
        };
        self.list.len() == protocols.len() && self.list.iter().zip(protocols).all(same)
    }

    /// Iterates over the protocol names, each with its metadata.
    pub fn iter(&self) -> impl Iterator<Item = &(Arc<str>, Bytes)> {
        self.list.iter()
    }

    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.list.iter().map(|(name, _)| name)
    }

    /// The member's metadata for the protocol `name`. Empty if the member does not support that protocol.
    pub fn metadata(&self, name: &str) -> Bytes {
        let found = self.list.iter().find(|(own, _)| **own == *name);
        found
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    /// The estimated memory use of the protocols.
    pub fn bytes(&self) -> usize {
        let each = self.list.iter();
        each.map(|(name, metadata)| protocol_bytes(name, metadata))
            .sum()
    }

    /// The estimated memory needed to store the protocols of a request.
    pub fn bytes_wanted(protocols: &[JoinProtocol]) -> usize {
        let each = protocols.iter();
        each.map(|protocol| protocol_bytes(&protocol.name, &protocol.metadata))
            .sum()
    }
}

fn protocol_bytes(name: &str, metadata: &[u8]) -> usize {
    96 + name.len() + metadata.len()
}
