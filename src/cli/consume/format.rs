//! Parses and applies the `--format` string of `corelog consume`.

use std::borrow::Cow;
use std::io::{self, Write};
use std::str::FromStr;

use corelog_base::record::records::Record;

use corelog_client::metadata::TopicPartition;

use super::super::escape::printable_bytes;

/// A parsed `--format` string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordFormat(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    Topic,
    Partition,
    Offset,
    TimestampMs,
    Key,
    Value,
    Headers,
}

impl FromStr for RecordFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut pieces = Vec::new();
        let mut plain = String::new();
        let mut letters = text.chars();
        while let Some(letter) = letters.next() {
            let piece = match letter {
                '\\' => {
                    plain.push(match letters.next() {
                        Some('n') => '\n',
                        Some('t') => '\t',
                        Some('0') => '\0',
                        Some('\\') => '\\',
                        other => return Err(unknown('\\', other)),
                    });
                    continue;
                }
                '%' => match letters.next() {
                    Some('t') => Piece::Topic,
                    Some('p') => Piece::Partition,
                    Some('o') => Piece::Offset,
                    Some('T') => Piece::TimestampMs,
                    Some('k') => Piece::Key,
                    Some('v' | 's') => Piece::Value,
                    Some('h') => Piece::Headers,
                    Some('%') => {
                        plain.push('%');
                        continue;
                    }
                    other => return Err(unknown('%', other)),
                },
                letter => {
                    plain.push(letter);
                    continue;
                }
            };
            if !plain.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
        }
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Self(pieces))
    }
}

fn unknown(mark: char, letter: Option<char>) -> String {
    match letter {
        Some(letter) => format!("unknown format specifier '{mark}{letter}'"),
        None => format!("the format ends with a lone '{mark}'"),
    }
}

/// How a record's fields are shown.
#[derive(Clone, Copy)]
pub(super) struct FieldStyle<'a> {
    /// The text for a null field.
    pub null: &'a str,
    /// A terminal gets control codes escaped. Any other reader gets the exact bytes.
    pub is_terminal: bool,
}

impl<'a> FieldStyle<'a> {
    fn show(self, field: Option<&'a [u8]>) -> Cow<'a, [u8]> {
        match field {
            None => self.null.as_bytes().into(),
            Some(bytes) if self.is_terminal => printable_bytes(bytes).into_bytes().into(),
            Some(bytes) => bytes.into(),
        }
    }
}

impl RecordFormat {
    pub(super) fn write(
        &self,
        style: FieldStyle<'_>,
        out: &mut impl Write,
        at: &TopicPartition,
        record: &Record<'_>,
    ) -> io::Result<()> {
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.write_all(text.as_bytes())?,
                Piece::Topic => out.write_all(&style.show(Some(at.topic.as_bytes())))?,
                Piece::Partition => write!(out, "{}", at.partition)?,
                Piece::Offset => write!(out, "{}", record.offset)?,
                Piece::TimestampMs => write!(out, "{}", record.timestamp)?,
                Piece::Key => out.write_all(&style.show(record.key))?,
                Piece::Value => out.write_all(&style.show(record.value))?,
                Piece::Headers => {
                    for (index, (name, value)) in record.headers.iter().enumerate() {
                        if index > 0 {
                            out.write_all(b",")?;
                        }
                        out.write_all(&style.show(Some(name)))?;
                        out.write_all(b"=")?;
                        out.write_all(&style.show(value))?;
                    }
                }
            }
        }
        out.write_all(b"\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::DecompressionLimits;
    use corelog_base::record::encode::BatchBuilder;
    use corelog_base::record::records::RecordReader;

    #[test]
    fn each_record_field_has_a_placeholder() {
        let headers = [("h", Some(&b"1"[..])), ("i", None)];
        let batch = BatchBuilder::new()
            .record_with_headers(TimestampMs(77), Some(b"key"), Some(b"value"), &headers)
            .build();
        let mut reader = RecordReader::new(&batch, DecompressionLimits::up_to(1024)).unwrap();
        let record = reader.next_record().unwrap().unwrap();
        let mut line = Vec::new();
        let format: RecordFormat = r"%t-%p@%o %T\t%k=%v [%h] 100%%".parse().unwrap();
        let at = TopicPartition::new("orders", 3);
        let style = FieldStyle {
            null: "NULL",
            is_terminal: false,
        };
        format.write(style, &mut line, &at, &record).unwrap();
        let expected = "orders-3@0 77\tkey=value [h=1,i=NULL] 100%\n";
        assert_eq!(String::from_utf8(line).unwrap(), expected);
    }

    #[test]
    fn an_unknown_placeholder_is_rejected() {
        for wrong in ["%x", "%", "\\q", "a\\"] {
            assert!(wrong.parse::<RecordFormat>().is_err(), "{wrong}");
        }
    }
}
