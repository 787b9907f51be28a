//! Reads a text file in the encodings that editors and shells write.

use std::path::Path;
use std::{fs, io};

use corelog_base::config::{Latin1, decode_text};

pub fn read(path: &Path) -> io::Result<String> {
    decode_text(&fs::read(path)?, Latin1::File)
}
