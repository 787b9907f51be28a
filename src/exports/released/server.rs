//! The released paths below `corelog::server`.

pub mod accept {
    pub use corelog_server::accept::Server;
}

pub mod admission {
    pub use corelog_server::admission::{Admission, Admitted};
}

pub mod connection {
    pub use corelog_server::connection::{ConnectionEnd, serve};
}

pub mod connection_rules {
    pub use corelog_server::connection_rules::{ConnectionRules, RulesError};
}

pub mod frame_receiver {
    pub use corelog_server::frame_receiver::{FrameReceiver, Frames, ReceiveError, Received};
}

pub mod handshake {
    pub use corelog_server::handshake::run;
}

pub mod in_flight {
    pub use corelog_server::in_flight::{ConnectionQuota, Permit, ShardQuota, Unfinished};
}

pub mod login {
    pub use corelog_server::login::Login;
}

pub mod pace {
    pub use corelog_server::pace::{Pace, WAKE_UP_BYTES_MAX};
}

pub mod pending_logins {
    pub use corelog_server::pending_logins::{Pending, PendingLogins, SMALL_FRAME_BYTES_MAX};
}

pub mod per_ip {
    pub use corelog_server::per_ip::{ConnectionsPerIp, CountedConnection, UnresolvedOverride};
}

pub mod response_order {
    pub use corelog_server::response_order::{Completed, Dispatched, ResponseOrder};
}

pub mod roster {
    pub use corelog_server::roster::{
        ConnectionActivity as Presence, Entry, OpenConnections as Roster, Sending, SweepLimits,
        Swept,
    };
}
