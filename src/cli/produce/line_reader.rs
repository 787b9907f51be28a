//! Splits input into lines, in the encodings and with the line ends that editors and shells write.

use std::io::{self, BufRead, Cursor, Read};

use corelog_base::config::{Utf16, split_byte_order_mark};

/// The longest line that `corelog produce` accepts, equal to a broker's default `socket.request.max.bytes`. A longer line fails the
/// command with an error that gives the line number.
const PRODUCE_LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

enum Mode {
    Raw,
    /// Text whose first line has not been read yet.
    Undetected,
    /// UTF-8 or any other encoding that extends ASCII. The bytes are not checked.
    Bytes,
    Utf16(Utf16),
    /// The whole input had no line feed and ended in a CR, so CR ends its lines.
    CarriageReturns,
}

pub(super) struct LineReader<R> {
    /// The bytes that were read to detect the mode, followed by the rest of the input.
    source: io::Chain<Cursor<Vec<u8>>, R>,
    mode: Mode,
    line: Vec<u8>,
}

impl<R: BufRead> LineReader<R> {
    pub(super) fn raw(source: R) -> Self {
        Self {
            source: Cursor::new(Vec::new()).chain(source),
            mode: Mode::Raw,
            line: Vec::new(),
        }
    }

    pub(super) fn text(source: R) -> Self {
        Self {
            mode: Mode::Undetected,
            ..Self::raw(source)
        }
    }

    /// The next line without its line end. None at the end of the input.
    pub(super) fn next_line(&mut self) -> io::Result<Option<&[u8]>> {
        if matches!(self.mode, Mode::Undetected) {
            self.detect()?;
        }
        let line = &mut self.line;
        match self.mode {
            Mode::CarriageReturns => read_through(&mut self.source, b'\r', line)?,
            Mode::Utf16(utf16) => *line = read_utf16_line(&mut self.source, utf16)?,
            Mode::Raw | Mode::Undetected | Mode::Bytes => {
                read_through(&mut self.source, b'\n', line)?
            }
        }
        if line.is_empty() {
            return Ok(None);
        }
        line.pop_if(|byte| *byte == b'\n');
        if !matches!(self.mode, Mode::Raw) {
            line.pop_if(|byte| *byte == b'\r');
        }
        Ok(Some(line))
    }

    /// Detects the text encoding and the line ending. Reads no further than the first line feed, so that a line typed on a terminal is sent at once.
    fn detect(&mut self) -> io::Result<()> {
        let (start, rest) = self.source.get_mut();
        read_through(rest, b'\n', &mut self.line)?;
        let (utf16, first) = split_byte_order_mark(&self.line);
        self.mode = match utf16 {
            Some(utf16) => Mode::Utf16(utf16),
            None if first.ends_with(b"\r") => Mode::CarriageReturns,
            None => Mode::Bytes,
        };
        *start = Cursor::new(first.to_vec());
        Ok(())
    }
}

fn too_long() -> io::Error {
    io::Error::other(format!("it has more than {PRODUCE_LINE_BYTES_MAX} bytes"))
}

/// Replaces `line` with the input up to and including the byte `end`, or to the end of the input.
fn read_through(source: &mut impl BufRead, end: u8, line: &mut Vec<u8>) -> io::Result<()> {
    line.clear();
    source
        .take(PRODUCE_LINE_BYTES_MAX as u64 + 1)
        .read_until(end, line)?;
    if line.len() > PRODUCE_LINE_BYTES_MAX && line.last() != Some(&end) {
        return Err(too_long());
    }
    Ok(())
}

/// Returns the line as UTF-8, with its line feed.
fn read_utf16_line(source: &mut impl BufRead, utf16: Utf16) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    while !line.ends_with(&utf16.line_feed()) && !source.fill_buf()?.is_empty() {
        if line.len() > PRODUCE_LINE_BYTES_MAX {
            return Err(too_long());
        }
        source.take(2).read_to_end(&mut line)?;
    }
    utf16.decode(&line).map(String::into_bytes).ok_or_else(|| {
        io::Error::other(
            "the input starts with a UTF-16 byte order mark but is not UTF-16; --raw sends the bytes unchanged",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads one byte at a time, as from a slow pipe.
    fn lines(input: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let mut reader = LineReader::text(io::BufReader::with_capacity(1, input));
        let mut next = || Ok(reader.next_line()?.map(<[u8]>::to_vec));
        std::iter::from_fn(|| next().transpose()).collect()
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same_lines() {
        // U+010A is included because one of its two UTF-16 bytes is 0x0A, which must not be taken for a line feed.
        let expected = ["k:\u{10a}ä🙂", "k:NULL"].map(str::as_bytes);
        let utf16 = |bytes_of: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let text = "\u{feff}k:\u{10a}ä🙂\r\nk:NULL\r\n";
            text.encode_utf16().flat_map(bytes_of).collect()
        };
        for input in [
            "k:\u{10a}ä🙂\nk:NULL".into(),
            "k:\u{10a}ä🙂\r\nk:NULL\r\n".into(),
            "k:\u{10a}ä🙂\r\nk:NULL\r".into(),
            "k:\u{10a}ä🙂\rk:NULL\r".into(),
            "\u{feff}k:\u{10a}ä🙂\r\nk:NULL\n".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(lines(&input).unwrap(), expected, "{input:?}");
        }
    }

    #[test]
    fn bytes_within_a_line_are_kept() {
        let expected: [&[u8]; 2] = [b"a\rb\xe4\r", b"\xef\xbb\xbfc"];
        assert_eq!(lines(b"a\rb\xe4\r\r\n\xef\xbb\xbfc\n").unwrap(), expected);
        assert!(lines("\u{feff}".as_bytes()).unwrap().is_empty());
    }

    #[test]
    fn broken_utf16_is_an_error_that_names_the_raw_flag() {
        for input in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert!(lines(input).unwrap_err().to_string().contains("--raw"));
        }
    }
}
