//! Holds the state that all peer connections of this node share: the node's identity, and the recipient of connection events.

use std::cell::{Ref, RefCell};
use std::net::IpAddr;

use super::hello::Identity;
use super::message::PeerMessage;
use super::refusal::Refusal;
use super::transport::PeerTransport;
use corelog_base::config::HostPort;

/// The node that sent a message.
#[derive(Clone, Debug)]
pub struct Sender {
    pub identity: Identity,
    pub source: IpAddr,
}

#[derive(Debug)]
pub enum PeerEvent<'a> {
    Message(&'a Sender, PeerMessage),
    /// A connection to this address has just closed. `Gone` or `Reached` usually follows.
    Disconnected(&'a HostPort),
    /// A connection to this address has closed, and no process listens there any more.
    Gone(&'a HostPort),
    /// The process with this incarnation id has accepted a connection at this address.
    Reached(&'a HostPort, u128),
    /// The node at this address has rejected this node's hello.
    Refused(&'a HostPort, Refusal),
}

pub(super) struct LocalEnd {
    identity: RefCell<Identity>,
    pub transport: PeerTransport,
    on_event: Box<dyn Fn(PeerEvent<'_>)>,
}

impl LocalEnd {
    pub fn new(
        identity: Identity,
        transport: PeerTransport,
        on_event: impl Fn(PeerEvent<'_>) + 'static,
    ) -> Self {
        Self {
            identity: RefCell::new(identity),
            transport,
            on_event: Box::new(on_event),
        }
    }

    pub fn identity(&self) -> Ref<'_, Identity> {
        self.identity.borrow()
    }

    pub fn set_identity(&self, identity: &Identity) {
        self.identity.borrow_mut().clone_from(identity);
    }

    pub fn emit(&self, event: PeerEvent<'_>) {
        (self.on_event)(event);
    }
}
