//! Reads input lines on a separate thread and turns them into records.

use std::cell::RefCell;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Instant;

use super::line_reader::LineReader;

const READ_BYTES_MAX: usize = 128 * 1024;

/// One read can complete any number of lines, because empty ones are held back.
const BLOCK_LINES_MAX: usize = 16 * 1024;

/// The most blocks that wait for the producer. At this limit the reading thread blocks.
const BLOCKS_AHEAD_MAX: usize = 8;

/// Which bytes of the input belong to records.
#[derive(Clone, Debug)]
pub(super) enum Framing {
    /// All bytes except the line feeds.
    Raw,
    /// Text. Empty lines are records, except after the last line that has content.
    Text,
    /// Text with this key separator. Blank lines without the separator are skipped.
    KeyedText(String),
}

/// The lines that one read of the input has completed.
#[derive(Default)]
pub(super) struct Block {
    bytes: Vec<u8>,
    /// Each line's number in the input, counted from 1, and its end in `bytes`.
    ends: Vec<(u64, usize)>,
    /// The next line, if it cannot be read. No block follows then.
    failure: Option<(u64, io::Error)>,
}

impl Block {
    pub(super) fn lines(&self) -> impl Iterator<Item = (u64, Result<&[u8], &io::Error>)> {
        let mut start = 0;
        let lines = self.ends.iter().map(move |&(number, end)| {
            let range = std::mem::replace(&mut start, end)..end;
            (number, Ok(&self.bytes[range]))
        });
        let failure = self.failure.iter();
        lines.chain(failure.map(|(number, error)| (*number, Err(error))))
    }
}

/// The input lines. A separate thread reads them, so that a record can be sent while the read of the next line blocks.
pub(super) struct Lines(Receiver<Block>);

impl Lines {
    pub(super) fn read(source: impl Read + Send + 'static, framing: Framing) -> io::Result<Self> {
        let (sender, blocks) = sync_channel(BLOCKS_AHEAD_MAX);
        thread::Builder::new().spawn(move || {
            let outbox = Outbox {
                block: RefCell::default(),
                sender,
            };
            let source = Source {
                source,
                outbox: &outbox,
            };
            let source = BufReader::with_capacity(READ_BYTES_MAX, source);
            let failure = forward(source, &framing, &outbox).err();
            outbox.block.borrow_mut().failure = failure;
            let _producer_has_failed = outbox.send();
        })?;
        Ok(Self(blocks))
    }

    /// Waits for the next block. `Disconnected` means the end of the input.
    pub(super) fn next(&self, deadline: Option<Instant>) -> Result<Block, RecvTimeoutError> {
        match deadline {
            None => Ok(self.0.recv()?),
            Some(deadline) => {
                let wait = deadline.saturating_duration_since(Instant::now());
                self.0.recv_timeout(wait)
            }
        }
    }
}

struct Outbox {
    block: RefCell<Block>,
    sender: SyncSender<Block>,
}

impl Outbox {
    fn push(&self, number: u64, line: &[u8]) -> io::Result<()> {
        if self.block.borrow().ends.len() == BLOCK_LINES_MAX {
            self.send()?;
        }
        let block = &mut *self.block.borrow_mut();
        block.bytes.extend_from_slice(line);
        block.ends.push((number, block.bytes.len()));
        Ok(())
    }

    /// Fails if the producer has stopped.
    fn send(&self) -> io::Result<()> {
        let block = self.block.take();
        if block.ends.is_empty() && block.failure.is_none() {
            return Ok(());
        }
        let sent = self.sender.send(block);
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Sends the complete lines before each read, because that read may block.
struct Source<'a, R> {
    source: R,
    outbox: &'a Outbox,
}

impl<R: Read> Read for Source<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.outbox.send()?;
        self.source.read(buffer)
    }
}

/// Reads lines and passes those that become records to `outbox`. Stops at the first error, and returns it with the number of its line.
fn forward(
    source: impl BufRead,
    framing: &Framing,
    outbox: &Outbox,
) -> Result<(), (u64, io::Error)> {
    let mut reader = match framing {
        Framing::Raw => LineReader::raw(source),
        Framing::Text | Framing::KeyedText(_) => LineReader::text(source),
    };
    // Empty lines are held back until a later line shows that they are not the end of the input.
    let mut first_unsent = 1;
    for number in 1.. {
        let Some(line) = reader.next_line().transpose() else {
            break;
        };
        match (framing, &line) {
            (Framing::Text, Ok([])) if number > 1 => continue,
            (Framing::KeyedText(separator), Ok(line))
                if line.trim_ascii().is_empty() && find(line, separator).is_none() => {}
            _ => (first_unsent..number)
                .try_for_each(|held| outbox.push(held, &[]))
                .and_then(|()| outbox.push(number, line?))
                .map_err(|error| (number, error))?,
        }
        first_unsent = number + 1;
    }
    Ok(())
}

fn find(line: &[u8], separator: &str) -> Option<usize> {
    line.windows(separator.len())
        .position(|window| window == separator.as_bytes())
}

/// How a text line is split into a key and a value.
#[derive(Clone, Debug, Default)]
pub(super) struct LineFormat {
    pub(super) key_separator: Option<String>,
    pub(super) null_marker: Option<String>,
}

/// Key and value of a record.
pub(super) type KeyAndValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

impl LineFormat {
    /// Splits the line at the first key separator.
    pub(super) fn split<'a>(&self, line: &'a [u8]) -> Result<KeyAndValue<'a>, String> {
        let (key, value) = match &self.key_separator {
            None => (None, line),
            Some(separator) => {
                let at = find(line, separator)
                    .ok_or_else(|| format!("has no key separator '{separator}'"))?;
                (Some(&line[..at]), &line[at + separator.len()..])
            }
        };
        let is_null = self
            .null_marker
            .as_ref()
            .is_some_and(|marker| marker.as_bytes() == value);
        Ok((key, (!is_null).then_some(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator_and_the_null_marker_gives_a_null_value() {
        let format = LineFormat {
            key_separator: Some("::".to_owned()),
            null_marker: Some("NULL".to_owned()),
        };
        let split = |line: &'static str| format.split(line.as_bytes());
        assert_eq!(split("k::v::w"), Ok((Some(&b"k"[..]), Some(&b"v::w"[..]))));
        assert_eq!(split("::"), Ok((Some(&b""[..]), Some(&b""[..]))));
        assert_eq!(split("k::NULL"), Ok((Some(&b"k"[..]), None)));
        assert!(split("k:v").is_err());
        let plain = LineFormat::default().split(b"NULL");
        assert_eq!(plain, Ok((None, Some(&b"NULL"[..]))));
    }

    fn read(input: &[u8], framing: Framing) -> Vec<(u64, String)> {
        let lines = Lines::read(io::Cursor::new(input.to_vec()), framing).unwrap();
        let blocks = std::iter::from_fn(|| lines.next(None).ok());
        blocks.flat_map(|block| numbered(&block)).collect()
    }

    fn numbered(block: &Block) -> Vec<(u64, String)> {
        let text = |line: &[u8]| String::from_utf8(line.to_vec()).unwrap();
        let lines = block.lines();
        lines
            .map(|(number, line)| (number, line.map_or_else(|error| error.to_string(), text)))
            .collect()
    }

    #[test]
    fn complete_lines_arrive_while_the_rest_of_the_input_is_outstanding() {
        let (source, mut input) = io::pipe().unwrap();
        let lines = Lines::read(source, Framing::Text).unwrap();
        io::Write::write_all(&mut input, b"a\nb").unwrap();
        assert_eq!(numbered(&lines.next(None).unwrap()), [(1, "a".to_owned())]);
        io::Write::write_all(&mut input, b"c\n").unwrap();
        assert_eq!(numbered(&lines.next(None).unwrap()), [(2, "bc".to_owned())]);
    }

    #[test]
    fn lines_keep_their_order_and_numbers_across_reads_and_blocks() {
        let mut expected = vec![String::new(); 2 * BLOCK_LINES_MAX];
        expected.push("x".repeat(3 * READ_BYTES_MAX));
        expected.extend((0..READ_BYTES_MAX).map(|number| number.to_string()));
        let lines = read(expected.join("\r\n").as_bytes(), Framing::Text);
        assert!(lines.into_iter().eq((1..).zip(expected)));
    }

    #[test]
    fn an_unreadable_line_follows_the_lines_before_it_and_ends_the_input() {
        let lines = read(b"\xff\xfea\0\n\0\n\0\0\xd8\n\0b\0", Framing::Text);
        assert_eq!(lines[..2], [(1, "a".to_owned()), (2, String::new())]);
        assert!(matches!(&lines[2..], [(3, error)] if error.contains("not UTF-16")));
    }

    fn texts(input: &[u8], framing: Framing) -> Vec<String> {
        read(input, framing)
            .into_iter()
            .map(|(_, text)| text)
            .collect()
    }

    #[test]
    fn empty_lines_are_records_except_at_the_end() {
        assert_eq!(texts(b"a\n\nb", Framing::Text), ["a", "", "b"]);
        assert_eq!(
            texts(b"a\r\n\r\n\r\nb\r\n\r\n\r\n", Framing::Text),
            ["a", "", "", "b"]
        );
        assert_eq!(texts(b"a\n \n", Framing::Text), ["a", " "]);
        assert_eq!(
            texts(b"\n", Framing::Text),
            [""],
            "an echo of the empty string is a record"
        );
    }

    #[test]
    fn blank_lines_between_keyed_records_are_skipped_and_still_counted() {
        let keyed = |separator: &str| Framing::KeyedText(separator.to_owned());
        assert_eq!(
            read(b"\na:1\n\nb:2\n \r\n", keyed(":")),
            [(2, "a:1".to_owned()), (4, "b:2".to_owned())]
        );
        assert_eq!(texts(b"\t\n\n", keyed("\t")), ["\t"]);
    }

    #[test]
    fn raw_input_loses_only_its_line_feeds() {
        assert_eq!(
            texts("\u{feff}a\r\n\n".as_bytes(), Framing::Raw),
            ["\u{feff}a\r", ""]
        );
    }
}
