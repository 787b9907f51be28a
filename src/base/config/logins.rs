//! Whether clients must log in. If so, every other way into the node needs a login too.

use super::broker::BrokerConfig;
use super::listener::Listener;
use crate::model::ClientAuth;

impl BrokerConfig {
    /// Whether any client listener of this node asks for a login.
    pub fn asks_for_login(&self) -> bool {
        let mut listeners = self.listeners.iter();
        listeners.any(|listener| self.listener_asks_for_login(listener))
    }

    /// A required client certificate counts as a login.
    pub fn listener_asks_for_login(&self, listener: &Listener) -> bool {
        listener.protocol.uses_sasl()
            || (listener.protocol.uses_tls()
                && (self.tls_settings(&listener.name))
                    .is_ok_and(|tls| tls.client_auth == ClientAuth::Required))
    }
}
