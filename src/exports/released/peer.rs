//! The released paths below `corelog::peer`.

pub use corelog_peer::{
    DiskReport, DiskTrouble, Entry, Flow, Heartbeat, HeartbeatAck as Heard, HeartbeatAnswer, Hello,
    Identity, Inflow, LeaderReport, MemberProgress, Outflow, PeerEvent, PeerMessage, PeerNetwork,
    PeerTransport, Proposal, RaftKind, RaftMessage, Refusal, RefusalCounts, Sender, ShardStream,
    Snapshot, StreamEnd, Tag, TaggedFields, Target, UntilEnd, Verdict,
};

pub mod frame {
    pub use corelog_peer::frame::{
        FrameKind, HEADER_BYTES, Header, PIECE_BYTES, PROTOCOL_VERSION, header_of,
    };
}

pub mod replication_message {
    pub use corelog_peer::replication_message::{
        ArchivedCut, ArchivedFromFollower, ArchivedFromLeader, ArchivedPosition, ArchivedReport,
        ArchivedSpan, ArchivedTicket, Cut, CutResolver, Delivery, FollowerStatus, FromFollower,
        FromFollowerResolver, FromLeader, FromLeaderResolver, ITEMS_PER_MESSAGE_MAX, Position,
        PositionResolver, Report, ReportResolver, Span, SpanResolver, Ticket, TicketResolver,
        wants_receipt,
    };
}

pub mod transaction_message {
    pub use corelog_peer::transaction_message::{
        ArchivedMarkerResult, ArchivedRequest, ArchivedRequestNumber, ArchivedRequests,
        ArchivedResponse, ArchivedVerification, ArchivedVerify, ArchivedWriteMarkers,
        ITEM_BYTES_PER_MESSAGE_MAX, MarkerResult, MarkerResultResolver, PARTITIONS_PER_REQUEST_MAX,
        Request, RequestNumber, RequestNumberResolver, RequestResolver, Requests, RequestsResolver,
        Response, ResponseResolver, Responses, TRANSACTIONAL_ID_BYTES_MAX, Verification,
        VerificationResolver, Verify, VerifyResolver, WriteMarkers, WriteMarkersResolver,
        take_message,
    };
}
