//! Downloads a data object piece by piece, and checks each batch.

use bytes::{Buf, Bytes};

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, Marker};
use corelog_base::record::header::CrcCheck;
use corelog_base::record::{RecordBatchHeader, marker};

use super::Rebuild;
use crate::error::StoreError;
use crate::format::{Damage, SegmentIndexBuilder};
use crate::key::Key;
use crate::store::Store;

/// The size of one ranged read. A shard checks that many bytes without yielding.
const DOWNLOAD_BYTES: u64 = 2 << 20;

impl Rebuild<'_> {
    /// Downloads and checks the batches that `builder` does not have yet, and adds them. `size_bytes` is the size of the segment's data object.
    /// An uploaded segment has no gaps in its offsets, so a gap counts as damage.
    pub(crate) async fn add_batches(
        self,
        builder: &mut SegmentIndexBuilder,
        size_bytes: u64,
        mut visit: impl FnMut(&RecordBatchHeader, Option<Marker>),
    ) -> Result<(), StoreError> {
        let object = builder.data();
        let mut download = Download {
            store: self.store,
            key: self.location.key(object),
            next: builder.span().size_bytes,
            size_bytes,
            unread: Bytes::new(),
        };
        let (mut kept, mut epoch) = (Vec::new(), LeaderEpoch::UNKNOWN);
        while builder.span().size_bytes < size_bytes {
            let position = FilePosition(builder.span().size_bytes);
            let damaged = || self.damage(object, Damage::Batch { position });
            kept.clear();
            download
                .take(RECORD_BATCH_HEADER_BYTES, |piece| {
                    kept.extend_from_slice(piece)
                })
                .await?;
            let header = RecordBatchHeader::parse(&kept).map_err(|_| damaged())?;
            // Check the base offset and the leader epoch separately, because the CRC covers neither.
            let is_next = header.base_offset == builder.span().end
                && header.next_offset() > header.base_offset;
            if !is_next || header.leader_epoch < epoch {
                return Err(damaged());
            }
            let (mut crc, may_be_marker) = (CrcCheck::default(), marker::may_be_marker(&header));
            crc.add(&kept);
            let add = |piece: &[u8]| {
                crc.add(piece);
                if may_be_marker {
                    kept.extend_from_slice(piece);
                }
            };
            download
                .take(header.size_bytes() - RECORD_BATCH_HEADER_BYTES, add)
                .await?;
            if !crc.fits(&header) {
                return Err(damaged());
            }
            epoch = header.leader_epoch;
            builder.add(&header);
            visit(
                &header,
                may_be_marker.then(|| marker::decode(&kept)).flatten(),
            );
        }
        Ok(())
    }
}

struct Download<'a> {
    store: &'a Store,
    key: Key,
    /// The position in the object at which the next read starts.
    next: u64,
    size_bytes: u64,
    unread: Bytes,
}

impl Download<'_> {
    /// Passes the next `wanted_bytes` to `visit`, in pieces. Stops early at the object's end.
    async fn take(
        &mut self,
        mut wanted_bytes: usize,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(), StoreError> {
        loop {
            let taken_bytes = wanted_bytes.min(self.unread.len());
            visit(&self.unread[..taken_bytes]);
            self.unread.advance(taken_bytes);
            wanted_bytes -= taken_bytes;
            if wanted_bytes == 0 || self.next == self.size_bytes {
                return Ok(());
            }
            let end = self.size_bytes.min(self.next + DOWNLOAD_BYTES);
            self.unread = self.store.get_range(&self.key, self.next..end).await?;
            self.next = end;
        }
    }
}
