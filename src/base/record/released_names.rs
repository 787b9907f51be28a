//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::record::decompressor::Decompressor;
use crate::record::records::RecordReader;
use crate::record::records::RecordsError;

impl<'a> Decompressor<'a> {
    #[doc(hidden)]
    pub fn inflated_bytes(&self) -> usize {
        self.decompressed_bytes()
    }
}

impl<'a> RecordReader<'a> {
    #[doc(hidden)]
    pub fn inflate_ahead(&mut self, work_bytes: usize) -> Result<bool, RecordsError> {
        self.decompress_ahead(work_bytes)
    }
}
