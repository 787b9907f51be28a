//! Writes whole lines to a descriptor that may be full, closed or non-blocking.

use std::os::fd::AsFd;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, Result};

/// Writes to the descriptor directly: a blocked write must not hold the lock of `std::io::Stderr`.
pub(super) struct Output<F> {
    file: F,
    /// True if the last write failed in the middle of a line, as on a disk that has just filled up. The next line then starts with a line feed.
    is_mid_line: bool,
}

impl<F: AsFd> Output<F> {
    pub(super) fn new(file: F) -> Self {
        Self {
            file,
            is_mid_line: false,
        }
    }

    /// Writes one line. Blocks for as long as the process at the other end of the descriptor does not read.
    pub(super) fn write_line(&mut self, line: &[u8]) -> Result<()> {
        if self.is_mid_line {
            self.write_all(b"\n")?;
        }
        self.write_all(line)
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            match rustix::io::write(&self.file, bytes) {
                Ok(0) => return Err(Errno::IO),
                Ok(written_bytes) => {
                    bytes = &bytes[written_bytes..];
                    self.is_mid_line = !bytes.is_empty();
                }
                Err(Errno::INTR) => {}
                // The parent process made the descriptor non-blocking.
                Err(Errno::AGAIN) => {
                    match poll(&mut [PollFd::new(&self.file, PollFlags::OUT)], None) {
                        Ok(_) | Err(Errno::INTR) => {}
                        Err(error) => return Err(error),
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read};
    use std::thread;

    use super::*;

    /// More than a pipe holds.
    const LONG_LINE_BYTES: usize = 4 << 20;

    #[test]
    fn a_non_blocking_descriptor_loses_nothing() {
        let (mut reader, writer) = io::pipe().unwrap();
        rustix::io::ioctl_fionbio(&writer, true).unwrap();
        let read = thread::spawn(move || io::copy(&mut reader, &mut io::sink()).unwrap());
        let written = Output::new(writer).write_line(&vec![b'x'; LONG_LINE_BYTES]);
        assert_eq!(written, Ok(()));
        assert_eq!(read.join().unwrap(), LONG_LINE_BYTES as u64);
    }

    #[test]
    fn the_line_after_a_partial_write_starts_on_a_new_line() {
        let (mut reader, writer) = io::pipe().unwrap();
        let mut output = Output::new(writer);
        thread::spawn(move || reader.read_exact(&mut [0]).unwrap());
        let written = output.write_line(&vec![b'x'; LONG_LINE_BYTES]);
        assert_eq!(written, Err(Errno::PIPE));

        let (mut reader, writer) = io::pipe().unwrap();
        output.file = writer;
        output.write_line(b"one\n").unwrap();
        output.write_line(b"two\n").unwrap();
        let mut text = [0; 9];
        reader.read_exact(&mut text).unwrap();
        assert_eq!(&text, b"\none\ntwo\n");
    }
}
