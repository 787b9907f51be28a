//! Defines the hello, the first frame of a connection. It identifies the sender and the intended recipient.

use std::net::IpAddr;

use super::refusal::Refusal;
use crate::config::HostPort;
use crate::metadata::{ClusterId, DirectoryId, Member, MetadataImage, Registration, Seat};
use crate::model::{BrokerEpoch, NodeId};

/// The longest name of a host (RFC 1035).
const HOST_BYTES_MAX: usize = 255;

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Hello {
    pub from: Identity,
    pub target: Target,
}

/// What a hello is answered: the incarnation of who listens there.
pub type Verdict = Result<u128, Refusal>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Target {
    Raft,
    Shard(u16),
}

/// One process.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Identity {
    /// `None`: its directory is empty.
    pub cluster: Option<ClusterId>,
    pub node: NodeId,
    pub directory: DirectoryId,
    /// Drawn at each start.
    pub incarnation: u128,
    /// The last one that its directory knew of at the start; 0 if none.
    pub last_epoch: BrokerEpoch,
    /// `None` until it has registered.
    pub epoch: Option<BrokerEpoch>,
    /// Of its peer listener.
    pub address: HostPort,
    pub may_vote: bool,
}

impl Identity {
    /// The process that is registered as this broker.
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
        })
    }

    pub fn as_member(&self, seat: Seat) -> Member {
        Member {
            node: self.node,
            directory: self.directory,
            address: self.address.clone(),
            may_vote: self.may_vote,
            seat,
        }
    }

    /// Whether its directory has served in a later life than it remembers: it may have forgotten votes and entries too.
    pub fn is_older_copy(&self, broker: &Registration) -> bool {
        broker.directory == self.directory
            && broker.incarnation != self.incarnation
            && broker.served_epoch > self.last_epoch
    }

    /// Whether the image describes this process.
    pub fn is(&self, member: &Member) -> bool {
        self.as_member(member.seat) == *member
    }
}

impl Hello {
    /// What the node `me` says to it, where it came from `source`.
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
            (None, Target::Shard(shard)) => Err(Refusal::Shard(shard)),
            _ => Ok(me.incarnation),
        }
    }
}
