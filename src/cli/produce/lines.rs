//! Reads input lines on a separate thread and turns them into records.

use std::io::{self, BufRead};
use std::sync::mpsc::{Receiver, RecvError, RecvTimeoutError, SendError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use super::line_reader::LineReader;

/// The most lines that may be read but not yet added to a batch. At this limit the reading thread blocks.
const PRODUCE_LINES_AHEAD_MAX: usize = 1024;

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

/// A line with its number in the input, counted from 1.
pub(super) type Line = (u64, io::Result<Vec<u8>>);

/// The input lines. A separate thread reads them, so that a record can be sent while the read of the next line blocks.
pub(super) struct Lines(Receiver<Line>);

impl Lines {
    pub(super) fn read(
        source: impl BufRead + Send + 'static,
        framing: Framing,
    ) -> io::Result<Self> {
        let (sender, lines) = sync_channel(PRODUCE_LINES_AHEAD_MAX);
        // Ignore a send error: it means that producing has failed and dropped the receiver, and the thread just exits.
        thread::Builder::new().spawn(move || drop(forward(source, &framing, &sender)))?;
        Ok(Self(lines))
    }

    /// Blocks for the next line. An error means the end of the input.
    pub(super) fn next(&self) -> Result<Line, RecvError> {
        self.0.recv()
    }

    pub(super) fn next_within(&self, wait: Duration) -> Result<Line, RecvTimeoutError> {
        self.0.recv_timeout(wait)
    }
}

/// Reads lines and passes those that become records to `sender`. Stops after the first read error.
fn forward(
    source: impl BufRead,
    framing: &Framing,
    sender: &SyncSender<Line>,
) -> Result<(), SendError<Line>> {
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
            (Framing::Text, Ok(line)) if line.is_empty() && number > 1 => continue,
            (Framing::KeyedText(separator), Ok(line))
                if line.trim_ascii().is_empty() && find(line, separator).is_none() => {}
            _ => {
                (first_unsent..number).try_for_each(|held| sender.send((held, Ok(Vec::new()))))?;
                let has_failed = line.is_err();
                sender.send((number, line))?;
                if has_failed {
                    break;
                }
            }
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
        std::iter::from_fn(|| lines.next().ok())
            .map(|(number, line)| (number, String::from_utf8(line.unwrap()).unwrap()))
            .collect()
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
