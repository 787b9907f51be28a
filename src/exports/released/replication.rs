//! The released paths below `corelog::replication`.

pub mod divergence {
    pub use corelog_partition::recovery::divergence::{
        Verdict, contains, judge, truncation_offset as cut_at,
    };
}

pub mod gapless {
    pub use corelog_partition::replication::gapless::Gapless;
}

pub mod liveness {
    pub use corelog_partition::replication::liveness::{
        Heartbeat, Liveness, SILENT_HEARTBEAT_COUNT,
    };
}

pub mod probes {
    pub use corelog_partition::replication::probes::{Probed, Probes};
}

pub mod receipts {
    pub use corelog_partition::replication::receipts::Receipts;
}

pub mod receive_state {
    pub use corelog_partition::replication::receive_state::ReceiveState;
}

pub mod reports {
    pub use corelog_partition::replication::reports::Reports;
}

pub mod run_check {
    pub use corelog_partition::replication::run_check::{BadRun, RunCheck};
}

pub mod send_state {
    pub use corelog_partition::replication::send_state::{NeverSent, SendState};
}

pub mod window {
    pub use corelog_partition::replication::window::{
        InFlight, PriorityClass as Lane, WINDOW_BYTES_MAX, WINDOW_BYTES_MIN, Window,
    };
}
