//! The released paths below `corelog::protocol`.

pub mod api_versions {
    pub use corelog_base::protocol::api_versions::{response, unsupported};
}

pub mod fetch_response {
    pub use corelog_base::protocol::fetch_response::{
        AbortedTransaction, CurrentLeader, EpochEnd, FetchResponse, FetchResponseTooLarge,
        FetchedPartition, FetchedTopic, NodeEndpoint, Segment, encode, head_bytes_max,
    };
}

pub mod field {
    pub use corelog_base::protocol::field::{
        BOOL, FLOAT64, Field, INT8, INT16, INT32, INT64, Kind, QUOTA_ENTITY, UINT16, UUID, array,
        field, one,
    };
}

pub mod frame {
    pub use corelog_base::protocol::frame::{FrameError, Greeting, Next, SIZE_PREFIX_BYTES, next};
}

pub mod own_tags {
    pub use corelog_base::protocol::own_tags::{
        AWAITED_REPLICAS, EXPECTED_LOG_END, HOLDS_UP_REBALANCE, KEEP_REASSIGNMENTS_IN_PROGRESS,
        NODE_FAULTS, REMOTE_BYTES, RESERVED_BYTES, RESTORED_MANIFESTS,
    };
}

pub mod request {
    pub use corelog_base::protocol::request::{Request, RequestError};
}

pub mod request_shapes {
    pub use corelog_base::protocol::request_shapes::{REQUEST_SHAPES, RequestShape, shape_of};
}

pub mod response {
    pub use corelog_base::protocol::response::{ResponseError, encode};
}

pub mod shape {
    pub use corelog_base::protocol::shape::{
        REQUEST_ELEMENTS_MAX, ShapeError, skip_tagged_fields, walk, walk_fields,
    };
}

pub mod varint {
    pub use corelog_base::protocol::varint::{read, write};
}

pub mod versions {
    pub use corelog_base::protocol::versions::{SERVED, ServedApi, codec_version, served};
}
