//! Splits input into lines, in the encodings and with the line ends that editors and shells write.

use std::io::{self, BufRead, Cursor, Read};

/// The longest line that `corelog produce` accepts, equal to a broker's default `socket.request.max.bytes`. A longer line fails the
/// command with an error that gives the line number.
const PRODUCE_LINE_BYTES_MAX: usize = 100 * 1024 * 1024;

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
const UTF16_LE_BOM: &[u8] = b"\xff\xfe";
const UTF16_BE_BOM: &[u8] = b"\xfe\xff";

enum Mode {
    Raw,
    /// Text whose first line has not been read yet.
    Undetected,
    /// UTF-8 or any other encoding that extends ASCII. The bytes are not checked.
    Bytes,
    Utf16(fn([u8; 2]) -> u16),
    /// The whole input had no line feed and ended in a CR, so CR ends its lines.
    CarriageReturns,
}

pub(super) struct LineReader<R> {
    /// The bytes that were read to detect the mode, followed by the rest of the input.
    source: io::Chain<Cursor<Vec<u8>>, R>,
    mode: Mode,
}

impl<R: BufRead> LineReader<R> {
    pub(super) fn raw(source: R) -> Self {
        Self {
            source: Cursor::new(Vec::new()).chain(source),
            mode: Mode::Raw,
        }
    }

    pub(super) fn text(source: R) -> Self {
        Self {
            mode: Mode::Undetected,
            ..Self::raw(source)
        }
    }

    /// The next line without its line end. None at the end of the input.
    pub(super) fn next_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = match self.mode {
            Mode::Undetected => {
                self.detect()?;
                return self.next_line();
            }
            Mode::Raw | Mode::Bytes => read_through(&mut self.source, b'\n')?,
            Mode::CarriageReturns => read_through(&mut self.source, b'\r')?,
            Mode::Utf16(unit_of) => read_utf16_line(&mut self.source, unit_of)?,
        };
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
        let mut first = read_through(rest, b'\n')?;
        let bom = [UTF8_BOM, UTF16_LE_BOM, UTF16_BE_BOM]
            .into_iter()
            .find(|bom| first.starts_with(bom))
            .unwrap_or_default();
        self.mode = match bom {
            UTF16_LE_BOM => Mode::Utf16(u16::from_le_bytes),
            UTF16_BE_BOM => Mode::Utf16(u16::from_be_bytes),
            _ if first.ends_with(b"\r") => Mode::CarriageReturns,
            _ => Mode::Bytes,
        };
        first.drain(..bom.len());
        *start = Cursor::new(first);
        Ok(())
    }
}

fn too_long() -> io::Error {
    io::Error::other(format!("it has more than {PRODUCE_LINE_BYTES_MAX} bytes"))
}

/// Reads up to and including the byte `end`, or to the end of the input.
fn read_through(source: &mut impl BufRead, end: u8) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    source
        .take(PRODUCE_LINE_BYTES_MAX as u64 + 1)
        .read_until(end, &mut line)?;
    if line.len() > PRODUCE_LINE_BYTES_MAX && line.last() != Some(&end) {
        return Err(too_long());
    }
    Ok(line)
}

/// Returns the line as UTF-8, with its line feed.
fn read_utf16_line(source: &mut impl BufRead, unit_of: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let invalid = || {
        io::Error::other(
            "the input starts with a UTF-16 byte order mark but is not UTF-16; --raw sends the bytes unchanged",
        )
    };
    let mut units = Vec::new();
    while units.last() != Some(&u16::from(b'\n')) && !source.fill_buf()?.is_empty() {
        if units.len() * 2 > PRODUCE_LINE_BYTES_MAX {
            return Err(too_long());
        }
        let mut unit = [0; 2];
        match source.read_exact(&mut unit) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(invalid()),
            read => read?,
        }
        units.push(unit_of(unit));
    }
    let line = String::from_utf16(&units).map_err(|_| invalid())?;
    Ok(line.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads one byte at a time, as from a slow pipe.
    fn lines(input: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let mut reader = LineReader::text(io::BufReader::with_capacity(1, input));
        std::iter::from_fn(|| reader.next_line().transpose()).collect()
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
        assert!(lines(UTF8_BOM).unwrap().is_empty());
    }

    #[test]
    fn broken_utf16_is_an_error_that_names_the_raw_flag() {
        for input in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert!(lines(input).unwrap_err().to_string().contains("--raw"));
        }
    }
}
