//! Defines the hello, the first frame of a connection. It identifies the sender and the intended recipient.
//!
//! ```text
//!  0      4        6        8     10     16
//! | mark | oldest | newest | pin | zero | Hello (rkyv) ...
//! ```
//!
//! The first 16 bytes announce the cluster levels (metadata versions) that the sender supports, little-endian.
//! A hello without them is still read: 0.5.0 sends it to a shard, and 0.1.1 must get its refusal.
//! `mark` begins with the byte 0xff. Such a hello never does: it starts with a host name or an
//! `Option` tag.

use std::net::IpAddr;

use super::refusal::Refusal;
use corelog_base::config::HostPort;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::archive;
use corelog_metadata::{
    ClusterId, DirectoryId, LevelSupport, Member, MetadataImage, QuorumRole, Registration,
};

/// The longest host name (RFC 1035).
const HOST_BYTES_MAX: usize = 255;

const ANNOUNCEMENT_MARK: [u8; 4] = *b"\xffLVL";

/// The size of the prefix that announces the cluster levels. It is a multiple of the alignment of the archived `Hello` that follows.
const ANNOUNCEMENT_BYTES: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Hello {
    pub from: Identity,
    pub target: Target,
}

/// The response to a hello: the incarnation id of the accepting node, or its reason for rejecting the connection.
pub type Verdict = Result<u128, Refusal>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Target {
    Raft,
    /// A follower's replication connection to the shard with this index.
    Shard(u16),
    /// A connection for transaction requests to the shard with this index.
    Transactions(u16),
}

/// Identifies one running process of a node.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Identity {
    /// The id of the node's cluster. `None` if the node's data directory is empty.
    pub cluster: Option<ClusterId>,
    pub node: NodeId,
    pub directory: DirectoryId,
    /// A random id that changes at each start.
    pub incarnation: u128,
    /// The last broker epoch stored in the data directory at startup, or 0 if there was none.
    pub last_epoch: BrokerEpoch,
    /// The current broker epoch. `None` until the broker has registered.
    pub epoch: Option<BrokerEpoch>,
    /// The address of the node's peer listener.
    pub address: HostPort,
    pub may_vote: bool,
    /// The cluster levels that the node supports. Only the controller reads them.
    #[rkyv(with = rkyv::with::Skip)]
    pub levels: LevelSupport,
}

impl Identity {
    /// The identity of the process that is registered as broker `node` in `image`.
    pub fn of_broker(node: NodeId, image: &MetadataImage) -> Option<Self> {
        let (member, broker) = (image.nodes().member(node)?, image.nodes().broker(node)?);
        Some(Self {
            cluster: Some(image.cluster_id()),
            node,
            directory: broker.directory,
            incarnation: broker.incarnation,
            last_epoch: broker.epoch,
            epoch: Some(broker.epoch),
            address: member.address.clone(),
            may_vote: member.may_vote,
            levels: LevelSupport::of_this_release(None),
        })
    }

    pub fn as_member(&self, role: QuorumRole) -> Member {
        Member {
            node: self.node,
            directory: self.directory,
            address: self.address.clone(),
            may_vote: self.may_vote,
            role,
        }
    }

    /// Whether this node's data directory is outdated, for example restored from a backup: the registration shows that it has served in a later
    /// broker epoch than the one that it stores. The node may then have lost Raft votes and entries too.
    pub fn has_outdated_directory(&self, broker: &Registration) -> bool {
        broker.directory == self.directory
            && broker.incarnation != self.incarnation
            && broker.served_epoch > self.last_epoch
    }

    /// Whether `member`, a node's entry in the Raft quorum according to the metadata image, describes this process.
    pub fn is(&self, member: &Member) -> bool {
        self.as_member(member.role) == *member
    }
}

impl Hello {
    pub fn encode(&self) -> Vec<u8> {
        let levels = self.from.levels;
        let mut bytes = ANNOUNCEMENT_MARK.to_vec();
        bytes.extend(
            [levels.oldest, levels.newest, levels.pin]
                .into_iter()
                .flat_map(u16::to_le_bytes),
        );
        bytes.resize(ANNOUNCEMENT_BYTES, 0);
        bytes.extend_from_slice(&archive::encode(self));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        let mut hello: Self = archive::decode(bytes).map_err(Refusal::body)?;
        if let Some(announcement) = bytes.first_chunk::<ANNOUNCEMENT_BYTES>()
            && announcement.starts_with(&ANNOUNCEMENT_MARK)
        {
            let number = |at: usize| u16::from_le_bytes([announcement[at], announcement[at + 1]]);
            hello.from.levels = LevelSupport {
                oldest: number(4),
                newest: number(6),
                pin: number(8),
            };
        }
        Ok(hello)
    }

    /// Decides whether the node `me` accepts this hello, which arrived from the address `source`.
    pub fn judge(&self, me: &Identity, source: IpAddr) -> Verdict {
        let Identity {
            node,
            cluster,
            ref address,
            ..
        } = self.from;
        let is_address =
            address.host.len() <= HOST_BYTES_MAX && HostPort::parse(&address.to_string()).is_ok();
        if node.0 < 0 || !is_address || address.is_wildcard() {
            return Err(Refusal::body("the handshake has no node id"));
        }
        if address.is_loopback() && !source.to_canonical().is_loopback() {
            return Err(Refusal::Loopback {
                node,
                address: address.clone(),
            });
        }
        match (cluster.zip(me.cluster), self.target) {
            (Some((its, expected)), _) if its != expected => Err(Refusal::OtherCluster {
                node,
                its,
                expected,
            }),
            (None, Target::Shard(shard) | Target::Transactions(shard)) => {
                Err(Refusal::Shard(shard))
            }
            _ => Ok(me.incarnation),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(host: &str, levels: LevelSupport) -> Hello {
        let from = Identity {
            cluster: Some(ClusterId::from_bits(u128::MAX)),
            node: NodeId(2),
            directory: DirectoryId(3),
            incarnation: 4,
            last_epoch: BrokerEpoch(5),
            epoch: Some(BrokerEpoch(6)),
            address: HostPort {
                host: host.into(),
                port: 7,
            },
            may_vote: true,
            levels,
        };
        Hello {
            from,
            target: Target::Raft,
        }
    }

    #[test]
    fn a_hello_is_read_with_and_without_its_levels() {
        // Test both layouts: rkyv stores a short host name inline, and a long one before the struct.
        for host in ["a", "a-long-name.example"] {
            let new = hello(host, LevelSupport::of_this_release(Some(9)));
            let old = hello(host, LevelSupport::default());
            assert_eq!(Hello::decode(&new.encode()).unwrap(), new);
            assert_eq!(archive::decode::<Hello>(&new.encode()).unwrap(), old);
            assert_eq!(Hello::decode(&archive::encode(&old)).unwrap(), old);
        }
    }
}
