//! Counts a removal's bytes in its log directory until they are freed.

use std::sync::atomic::Ordering::Relaxed;

use crate::log_dir::LogDir;

/// One removal's part of `Removals::pending_bytes`. Dropping it releases the rest.
pub struct PendingBytes {
    log_dir: LogDir,
    bytes: u64,
}

impl PendingBytes {
    pub fn new(log_dir: &LogDir) -> Self {
        Self {
            log_dir: log_dir.clone(),
            bytes: 0,
        }
    }

    pub fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.log_dir
            .removals()
            .pending_bytes
            .fetch_add(bytes, Relaxed);
    }

    pub fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.log_dir
            .removals()
            .pending_bytes
            .fetch_sub(bytes, Relaxed);
    }
}

impl Drop for PendingBytes {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}
