//! A peer's connection whose hello named a shard.

use super::refusal::RefusalCounts;
use super::stream::{StreamEnd, read_frame, write_verdict};
use crate::io::descriptors::DescriptorPlace;
use crate::io::net::Accepted;

/// On its way to that shard's executor, with the hello read and not answered.
pub struct ShardStream {
    socket: Accepted,
    _place: DescriptorPlace,
    incarnation: u128,
    refusals: RefusalCounts,
}

impl ShardStream {
    pub(super) fn new(
        socket: Accepted,
        place: DescriptorPlace,
        incarnation: u128,
        refusals: RefusalCounts,
    ) -> Self {
        Self {
            socket,
            _place: place,
            incarnation,
            refusals,
        }
    }

    /// Answers the hello from the executor that calls. Partitions are not replicated, so this version of the protocol has no frame that may
    /// follow: completes when the peer closes, falls silent or sends one.
    pub async fn serve(self) {
        let source = self.socket.peer_addr().ip();
        let (mut reader, mut writer) = self.socket.into_connection().split();
        if write_verdict(&mut writer, Ok(self.incarnation))
            .await
            .is_ok()
            && let Err(StreamEnd::Refused(refusal)) = read_frame(&mut reader, &[]).await
        {
            self.refusals.note(source, &refusal);
        }
    }
}
