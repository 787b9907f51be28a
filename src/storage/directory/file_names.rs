//! The names of the files in a partition's directory that a listing recognizes besides the
//! segments.

use corelog_base::model::Offset;

pub const LOCAL_START_FILE: &str = "local-start.checkpoint";

/// Releases up to 0.3.0 would change segments without removing the table. The suffix makes them delete it when they start.
pub const SEGMENT_TABLE_FILE: &str = "segment-table.tmp";

const ROLL_SUFFIX: &str = ".roll";

/// Parses the offset in the name of a `.roll` file. `None` for any other file.
pub(crate) fn parse_roll_name(name: &str) -> Option<Offset> {
    let offset = Offset(name.strip_suffix(ROLL_SUFFIX)?.parse().ok()?);
    (roll_name(offset) == name).then_some(offset)
}

pub(crate) fn roll_name(offset: Offset) -> String {
    format!("{:020}{ROLL_SUFFIX}", offset.0)
}
