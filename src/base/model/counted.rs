//! A number with its noun, for messages.

use std::fmt::Display;

/// Returns "1 partition" or "3 partitions". `noun` is the singular of a noun with a regular plural.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = match count.as_str() {
        "1" => "",
        _ if noun.ends_with("ch") => "es",
        _ => "s",
    };
    format!("{count} {noun}{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_of_one_has_the_singular() {
        assert_eq!(counted(0, "partition"), "0 partitions");
        assert_eq!(counted(1, "partition"), "1 partition");
        assert_eq!(counted(1, "batch"), "1 batch");
        assert_eq!(counted(11, "batch"), "11 batches");
    }
}
