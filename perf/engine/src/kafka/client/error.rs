pub use corelog_client::error::{ClientError, ErrorCode};
