//! The APIs that write, read and delete records.

pub mod delete_records;
pub mod fetch;
mod fetch_answers;
pub(crate) mod fetch_reply;
pub(crate) mod fetch_selection;
pub(crate) mod fetch_session;
pub mod fetch_session_cache;
mod fetch_watches;
mod held_fetches;
pub(crate) mod leader_hints;
pub mod list_offsets;
pub mod offset_for_leader_epoch;
pub mod produce;
mod produce_copies;
mod produce_reply;
pub(crate) mod produce_request;
pub(crate) mod read_client;
