//! `ByteRun`: a contiguous range (run) of a segment's bytes in memory. It refers to one or more buffer slices (pieces) without copying them.

use std::ops::{Deref, Range};

use bytes::Bytes;
use smallvec::SmallVec;

use corelog_base::model::FilePosition;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::chunk::ChunkSlice;

#[derive(Clone, Debug)]
pub struct ByteRun {
    start: FilePosition,
    end: FilePosition,
    pieces: SmallVec<Piece, 2>,
    buffer_bytes: usize,
}

/// A slice of a chunk becomes `Bytes` only when it leaves the run, because that allocates.
#[derive(Clone, Debug)]
pub enum Piece {
    Chunk(ChunkSlice),
    Bytes(Bytes),
}

impl Piece {
    fn narrow(self, range: Range<usize>) -> Self {
        match self {
            _ if range == (0..self.len()) => self,
            Self::Chunk(slice) => Self::Chunk(slice.narrow(range)),
            Self::Bytes(bytes) => Self::Bytes(bytes.slice(range)),
        }
    }

    #[inline]
    fn into_bytes(self) -> Bytes {
        match self {
            Self::Chunk(slice) => slice.into(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

impl Deref for Piece {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Chunk(slice) => slice,
            Self::Bytes(bytes) => bytes,
        }
    }
}

impl From<ChunkSlice> for Piece {
    fn from(slice: ChunkSlice) -> Self {
        Self::Chunk(slice)
    }
}

impl From<Bytes> for Piece {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl ByteRun {
    #[inline]
    pub fn starting_at(start: FilePosition) -> Self {
        Self {
            start,
            end: start,
            pieces: SmallVec::new(),
            buffer_bytes: 0,
        }
    }

    /// Appends `piece` to the end of the run.
    pub fn push(&mut self, piece: Bytes) {
        let buffer_bytes = piece.len();
        self.push_part(piece, buffer_bytes);
    }

    /// Like `push`, for a piece that keeps a buffer of `buffer_bytes` alive.
    pub fn push_part(&mut self, piece: impl Into<Piece>, buffer_bytes: usize) {
        let piece = piece.into();
        self.end = self.end.plus(piece.len() as u64);
        if !piece.is_empty() {
            self.pieces.push(piece);
            self.buffer_bytes += buffer_bytes;
        }
    }

    /// An upper bound on the memory of the buffers that these bytes keep alive. Taking a sub-range does not lower the bound.
    #[inline]
    pub fn buffer_bytes(&self) -> usize {
        self.buffer_bytes
    }

    /// Wraps the last piece in an owner object made by `wrap`, which is dropped with the last reference to that piece. A caller can use this to
    /// release a memory reservation.
    pub fn wrap_last_piece<T: AsRef<[u8]> + Send + 'static>(
        &mut self,
        wrap: impl FnOnce(Piece) -> T,
    ) {
        if let Some(last) = self.pieces.pop() {
            self.pieces.push(Bytes::from_owner(wrap(last)).into());
        }
    }

    pub fn start(&self) -> FilePosition {
        self.start
    }

    pub fn end(&self) -> FilePosition {
        self.end
    }

    pub fn len(&self) -> usize {
        (self.end.0 - self.start.0) as usize
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a cursor at the start of the run.
    pub fn cursor(&self) -> RunCursor<'_> {
        RunCursor {
            run: self,
            piece: 0,
            piece_start: self.start,
        }
    }

    /// The header of the batch at the start, if it is complete and well-formed.
    pub fn first_header(&self) -> Option<RecordBatchHeader> {
        let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
        let is_whole = self.cursor().copy_at(self.start(), &mut bytes);
        is_whole
            .then(|| RecordBatchHeader::from_array(&bytes))?
            .ok()
    }

    pub fn piece_count(&self) -> usize {
        self.pieces.len()
    }

    /// Appends the bytes of another run, even if they are not adjacent in the log.
    pub fn append(&mut self, other: Self) {
        self.end = self.end.plus(other.len() as u64);
        self.buffer_bytes += other.buffer_bytes;
        self.pieces.extend(other.pieces);
    }

    /// Narrows the bytes to the file positions from `start` to `end`, which must both lie within them.
    pub fn into_range(self, start: FilePosition, end: FilePosition) -> Self {
        assert!(
            self.start <= start && start <= end && end <= self.end,
            "{start}..{end} is not in the run"
        );
        let mut skip = (start.0 - self.start.0) as usize;
        let mut take = (end.0 - start.0) as usize;
        let mut pieces = SmallVec::new();
        for piece in self.pieces {
            let front = skip.min(piece.len());
            let len_bytes = take.min(piece.len() - front);
            (skip, take) = (skip - front, take - len_bytes);
            if len_bytes > 0 {
                pieces.push(piece.narrow(front..front + len_bytes));
            }
        }
        Self {
            start,
            end,
            buffer_bytes: if pieces.is_empty() {
                0
            } else {
                self.buffer_bytes
            },
            pieces,
        }
    }

    /// Removes and returns the first `size_bytes`. The run must be at least that long.
    pub fn split_to(&mut self, size_bytes: usize) -> Self {
        let (start, at, end) = (self.start, self.start.plus(size_bytes as u64), self.end);
        if at == end {
            return std::mem::replace(self, Self::starting_at(end));
        }
        let rest = self.clone().into_range(at, end);
        std::mem::replace(self, rest).into_range(start, at)
    }

    #[inline]
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        self.pieces.into_iter().map(Piece::into_bytes)
    }

    pub fn slices(&self) -> impl Iterator<Item = &[u8]> {
        self.pieces.iter().map(Piece::deref)
    }

    /// Returns the bytes as one buffer. Copies them only if the run has more than one piece.
    pub fn to_contiguous(&self) -> Bytes {
        match self.pieces.as_slice() {
            [only] => only.clone().into_bytes(),
            _ => self.to_vec().into(),
        }
    }

    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        self.slices()
            .for_each(|slice| bytes.extend_from_slice(slice));
        bytes
    }
}

/// A cursor that only moves forward through a run, so that a series of reads visits each piece once.
pub struct RunCursor<'a> {
    run: &'a ByteRun,
    piece: usize,
    piece_start: FilePosition,
}

impl<'a> RunCursor<'a> {
    /// Moves to the piece that holds `position`. The cursor must not have passed that piece.
    fn seek(&mut self, position: FilePosition) {
        assert!(
            self.piece_start <= position,
            "{position} lies before {} in a run",
            self.piece_start
        );
        while let Some(piece) = self.run.pieces.get(self.piece) {
            let end = self.piece_start.plus(piece.len() as u64);
            if position < end {
                break;
            }
            (self.piece, self.piece_start) = (self.piece + 1, end);
        }
    }

    /// Copies `out.len()` bytes from `position` on; false if the run does not hold them all.
    pub fn copy_at(&mut self, position: FilePosition, out: &mut [u8]) -> bool {
        let end = position.plus(out.len() as u64);
        if position < self.run.start || end > self.run.end {
            return false;
        }
        let mut filled = 0;
        for part in self.pieces(position, end) {
            out[filled..filled + part.len()].copy_from_slice(part);
            filled += part.len();
        }
        true
    }

    /// The bytes from `start` to `end`, piece by piece; both must lie in the run.
    pub fn pieces(
        &mut self,
        start: FilePosition,
        end: FilePosition,
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        assert!(
            self.run.start <= start && start <= end && end <= self.run.end,
            "{start}..{end} is not in the run"
        );
        self.seek(start);
        let mut skip = (start.0 - self.piece_start.0) as usize;
        let mut left = (end.0 - start.0) as usize;
        let pieces = self.run.pieces[self.piece..].iter();
        pieces.map_while(move |piece| {
            let part = &piece[skip..][..left.min(piece.len() - skip)];
            skip = 0;
            left -= part.len();
            (!part.is_empty()).then_some(part)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slicing_and_copying_cross_piece_boundaries() {
        let mut run = ByteRun::starting_at(FilePosition(100));
        for piece in ["abc", "", "defg", "h"] {
            run.push(Bytes::from_static(piece.as_bytes()));
        }
        let mut out = [0; 4];
        let mut cursor = run.cursor();
        assert!(!cursor.copy_at(FilePosition(99), &mut out));
        assert!(cursor.copy_at(FilePosition(102), &mut out));
        assert_eq!(&out, b"cdef");
        assert!(!cursor.copy_at(FilePosition(105), &mut out));
        let pieces: Vec<_> = cursor
            .pieces(FilePosition(102), FilePosition(105))
            .collect();
        assert_eq!(pieces, [&b"c"[..], b"de"]);
        assert!(cursor.copy_at(FilePosition(104), &mut out));
        assert_eq!(&out, b"efgh");
        assert_eq!(
            cursor.pieces(FilePosition(108), FilePosition(108)).count(),
            0
        );
        let narrowed = run.into_range(FilePosition(101), FilePosition(107));
        assert_eq!(
            (narrowed.start(), narrowed.end()),
            (FilePosition(101), FilePosition(107))
        );
        assert_eq!(narrowed.to_vec(), b"bcdefg");
    }

    #[test]
    #[should_panic(expected = "lies before")]
    fn a_cursor_passes_each_piece_once() {
        let mut run = ByteRun::starting_at(FilePosition(0));
        run.push(Bytes::from_static(b"abc"));
        run.push(Bytes::from_static(b"defg"));
        let mut cursor = run.cursor();
        assert!(cursor.copy_at(FilePosition(4), &mut [0; 2]));
        cursor.copy_at(FilePosition(2), &mut [0; 2]);
    }
}
